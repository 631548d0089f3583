# Sourced by scripts/compare: a master, four volume servers and a filer of SeaweedFS.
# shellcheck shell=bash disable=SC2034,SC2154

start_seaweedfs() {
    local server
    say "SeaweedFS: a master, four volume servers, a filer; two copies"
    start seaweedfs-master weed master -ip=127.0.0.1 -port=24100 -port.grpc=24200 -mdir="$WORK" -defaultReplication=001 \
        -volumeSizeLimitMB=1024 -telemetry=false
    for server in 1 2 3 4; do
        mkdir "$WORK/weed-$server"
        start "seaweedfs-$server" weed volume -ip=127.0.0.1 -port=$((24100 + server)) -port.grpc=$((24200 + server)) \
            -dir="$WORK/weed-$server" -max=20 -master=127.0.0.1:24100.24200
    done
    mkdir "$WORK/filer"
    start seaweedfs-filer weed filer -ip=127.0.0.1 -port=24109 -port.grpc=24209 -master=127.0.0.1:24100.24200 \
        -defaultStoreDir="$WORK/filer" -defaultReplicaPlacement=001
    answers http://127.0.0.1:24109/ seaweedfs
    until_it seaweedfs curl -fsS -T "$REQUESTS" "http://127.0.0.1:24109/ready?fsync=true"
    URLS[seaweedfs]=http://127.0.0.1:24109
}
