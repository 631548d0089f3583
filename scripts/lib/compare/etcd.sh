# Sourced by scripts/compare: three nodes of etcd.
# shellcheck shell=bash disable=SC2034,SC2154

start_etcd() {
    local members='' node client peer status
    say "etcd: three nodes"
    for node in 1 2 3; do members+="n$node=http://127.0.0.1:$((24000 + node)),"; done
    for node in 1 2 3; do
        client=http://127.0.0.1:$((24010 + node)) peer=http://127.0.0.1:$((24000 + node))
        start "etcd-$node" etcd --name "n$node" --data-dir "$WORK/etcd-$node" --initial-cluster "${members%,}" \
            --listen-client-urls "$client" --advertise-client-urls "$client" \
            --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer"
    done
    answers http://127.0.0.1:24011/health etcd
    # At its leader, as ours.
    for node in 1 2 3; do
        client=http://127.0.0.1:$((24010 + node))
        status=$(curl -fsS -d '{}' "$client/v3/maintenance/status")
        if jq -e '.leader == .header.member_id' <<<"$status" >/dev/null; then
            URLS[etcd]=$client
        fi
    done
}
