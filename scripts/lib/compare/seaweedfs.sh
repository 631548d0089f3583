# Sourced by scripts/compare: a master, four volume servers and a filer of SeaweedFS.
# shellcheck shell=bash disable=SC2154

start_seaweedfs() {
    local server port=$((PORT_BASE + 500)) grpc=$((PORT_BASE + 510)) folder=$WORK/seaweedfs private=()
    local master=127.0.0.1:$port.$grpc filer=http://127.0.0.1:$((port + 5))
    say "SeaweedFS: a master, four volume servers, a filer; two copies"
    for server in 0 1 2 3 4 5; do require_ports $((port + server)) $((grpc + server)); done
    mkdir -p "$folder"/{master,filer,volume-{1,2,3,4}}
    # Newer releases report usage by default, and older ones refuse the option.
    [[ $(weed master -h 2>&1) != *-telemetry* ]] || private=(-telemetry=false)
    start seaweedfs-master weed master -ip=127.0.0.1 -port="$port" -port.grpc="$grpc" -mdir="$folder/master" \
        -defaultReplication=001 -volumeSizeLimitMB=1024 "${private[@]}"
    for server in 1 2 3 4; do
        start "seaweedfs-$server" weed volume -ip=127.0.0.1 -port=$((port + server)) -port.grpc=$((grpc + server)) \
            -dir="$folder/volume-$server" -max=20 -master="$master"
    done
    start seaweedfs-filer weed filer -ip=127.0.0.1 -port=$((port + 5)) -port.grpc=$((grpc + 5)) -master="$master" \
        -defaultStoreDir="$folder/filer" -defaultReplicaPlacement=001
    until_it seaweedfs curl -fsS --max-time 20 -T "$PARTS/requests.lua" "$filer/ready?fsync=true"
    register seaweedfs url="$filer"
}
