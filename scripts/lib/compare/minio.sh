# Sourced by scripts/compare: four nodes of MinIO.
# shellcheck shell=bash disable=SC2154

start_minio() {
    local node drives=() base=$((PORT_BASE + 400)) secret
    say "MinIO: four nodes; erasure coding 2+2"
    require_ports $((base + 1)) $((base + 2)) $((base + 3)) $((base + 4))
    secret=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    for node in 1 2 3 4; do drives+=("http://$MINIO_HOST:$((base + node))$WORK/minio/drive-$node"); done
    for node in 1 2 3 4; do
        # MINIO_CI_CD allows drives on the root file system. The scanner would run during the turns of other systems.
        start "minio-$node" env -i HOME="$WORK/minio" MINIO_ROOT_USER=bench MINIO_ROOT_PASSWORD="$secret" \
            MINIO_UPDATE=off MINIO_CALLHOME_ENABLE=off MINIO_BROWSER=off MINIO_STORAGE_CLASS_STANDARD=EC:2 \
            MINIO_CI_CD=1 MINIO_SCANNER_SPEED=slowest \
            "$(command -v minio)" server --address "$MINIO_HOST:$((base + node))" "${drives[@]}"
    done
    # A write succeeds with three nodes, so wait for all four.
    for node in 1 2 3 4; do
        until_it minio curl -fsS --max-time 5 "http://$MINIO_HOST:$((base + node))/minio/health/cluster"
    done
    register minio url="http://$MINIO_HOST:$((base + 1))" secret="$secret"
}
