# One image for every kind of process. docs/operate/install.md says how it is started.
FROM rust:1.92-bookworm AS toolchain
RUN apt-get update \
    && apt-get install --yes --no-install-recommends libclang-dev python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /ringmaster

# The workspace without its code: the manifests, and an empty file for each target's root, which Cargo needs to load them.
FROM toolchain AS manifests
COPY . .
RUN find . -type f ! -name Cargo.toml ! -name Cargo.lock ! -name lib.rs ! -name main.rs \
        ! -regex './\(benches\|tests\)/[^/]*\.rs' -delete \
    && find . -name '*.rs' -exec truncate --size 0 {} + \
    && find . -type d -empty -delete

FROM toolchain AS build
# RocksDB takes minutes to compile. Its layer depends on the manifests only, so it stays cached when code changes.
COPY --from=manifests /ringmaster ./
COPY scripts/rocksdb scripts/
COPY scripts/lib/env.sh scripts/lib/
RUN scripts/rocksdb

COPY docs/openapi.json docs/
COPY src src
# The commit that `ringmaster --version` prints.
ARG RINGMASTER_COMMIT
RUN --mount=type=cache,target=/ringmaster/target \
    cargo build --release --locked && strip -o /usr/local/bin/ringmaster target/release/ringmaster

FROM debian:bookworm-slim
# The CA certificates verify an identity provider, and clusters that the command line calls over HTTPS.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
RUN groupadd --gid 7400 ringmaster \
    && useradd --uid 7400 --gid 7400 --home-dir /var/lib/ringmaster --no-create-home --shell /usr/sbin/nologin ringmaster \
    && install -d -o ringmaster -g ringmaster -m 700 /var/lib/ringmaster
COPY --from=build /usr/local/bin/ringmaster /usr/local/bin/
# As a number, since Kubernetes has to see that it is not root.
USER 7400:7400
VOLUME /var/lib/ringmaster
# Users, and S3.
EXPOSE 7400 7401
# For `ringmaster` called in the container.
ENV RINGMASTER_URL=http://127.0.0.1:7400
# There is neither curl nor wget here.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/7500 && printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3 && grep -q '\"ok\"' <&3"]
# A drive of one's own. It listens for the world outside of the container, which is what `docker run --publish` lets in.
CMD ["env", "RINGMASTER__INSECURE=true", "RINGMASTER__NODE__LISTEN=0.0.0.0:7400", "RINGMASTER__NODE__ADVERTISE=http://127.0.0.1:7400", "RINGMASTER__S3__LISTEN=0.0.0.0:7401", "ringmaster", "serve", "/var/lib/ringmaster/drive"]
