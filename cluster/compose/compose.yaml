# Three directory nodes and three file servers on one machine, for evaluation.
# `docker compose up --build --wait` in this folder starts the cluster. See docs/operate/install.md.
name: ringmaster

x-node: &node
  image: ringmaster
  pull_policy: never # use the locally built image
  restart: unless-stopped
  depends_on:
    secrets: {condition: service_completed_successfully}
  # Requests in flight are finished first.
  stop_grace_period: 2m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: 65536}

x-directory: &directory
  <<: *node
  command: [ringmaster, directory, --config, /etc/ringmaster/directory.toml]

x-fileserver: &fileserver
  <<: *node
  command: [ringmaster, fileserver, --config, /etc/ringmaster/fileserver.toml]

services:
  # Generates the cluster secret once, and a join token for each file server. File servers cannot read the secret.
  secrets:
    image: ringmaster
    build: ../..
    pull_policy: build
    user: root
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["secret:/run/secret", "tokens:/run/tokens"]
    command:
      - bash
      - -euc
      - |
        umask 077
        if [ ! -s /run/secret/cluster.secret ]; then
          od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' >/run/secret/new
          mv /run/secret/new /run/secret/cluster.secret
        fi
        for server in fileserver-1 fileserver-2 fileserver-3; do
          rm -f /run/tokens/$$server
          ringmaster join-token --secret-file /run/secret/cluster.secret --out /run/tokens/$$server
        done
        chown -R ringmaster: /run/secret /run/tokens

  directory-1:
    <<: *directory
    environment:
      RINGMASTER__NODE__ID: "1"
      RINGMASTER__NODE__ADVERTISE: http://127.0.0.1:7410
      RINGMASTER__NODE__PEER_ADVERTISE: https://directory-1:7402
    ports: ["127.0.0.1:7410:7400", "127.0.0.1:7411:7401"]
    volumes: ["./directory.toml:/etc/ringmaster/directory.toml:ro", "secret:/run/secret", "directory-1:/var/lib/ringmaster"]

  directory-2:
    <<: *directory
    environment:
      RINGMASTER__NODE__ID: "2"
      RINGMASTER__NODE__ADVERTISE: http://127.0.0.1:7420
      RINGMASTER__NODE__PEER_ADVERTISE: https://directory-2:7402
    ports: ["127.0.0.1:7420:7400", "127.0.0.1:7421:7401"]
    volumes: ["./directory.toml:/etc/ringmaster/directory.toml:ro", "secret:/run/secret", "directory-2:/var/lib/ringmaster"]

  directory-3:
    <<: *directory
    environment:
      RINGMASTER__NODE__ID: "3"
      RINGMASTER__NODE__ADVERTISE: http://127.0.0.1:7430
      RINGMASTER__NODE__PEER_ADVERTISE: https://directory-3:7402
    ports: ["127.0.0.1:7430:7400", "127.0.0.1:7431:7401"]
    volumes: ["./directory.toml:/etc/ringmaster/directory.toml:ro", "secret:/run/secret", "directory-3:/var/lib/ringmaster"]

  fileserver-1:
    <<: *fileserver
    environment:
      RINGMASTER__SERVER__ADVERTISE: https://fileserver-1:7403
      RINGMASTER__SERVER__MACHINE: fileserver-1
      RINGMASTER__CLUSTER__JOIN_TOKEN_FILE: /run/tokens/fileserver-1
    volumes: ["./fileserver.toml:/etc/ringmaster/fileserver.toml:ro", "tokens:/run/tokens:ro", "fileserver-1:/var/lib/ringmaster"]

  fileserver-2:
    <<: *fileserver
    environment:
      RINGMASTER__SERVER__ADVERTISE: https://fileserver-2:7403
      RINGMASTER__SERVER__MACHINE: fileserver-2
      RINGMASTER__CLUSTER__JOIN_TOKEN_FILE: /run/tokens/fileserver-2
    volumes: ["./fileserver.toml:/etc/ringmaster/fileserver.toml:ro", "tokens:/run/tokens:ro", "fileserver-2:/var/lib/ringmaster"]

  fileserver-3:
    <<: *fileserver
    environment:
      RINGMASTER__SERVER__ADVERTISE: https://fileserver-3:7403
      RINGMASTER__SERVER__MACHINE: fileserver-3
      RINGMASTER__CLUSTER__JOIN_TOKEN_FILE: /run/tokens/fileserver-3
    volumes: ["./fileserver.toml:/etc/ringmaster/fileserver.toml:ro", "tokens:/run/tokens:ro", "fileserver-3:/var/lib/ringmaster"]

volumes:
  secret:
  tokens:
  directory-1:
  directory-2:
  directory-3:
  fileserver-1:
  fileserver-2:
  fileserver-3:
