# Sourced by scripts/compare: a master, four chunkservers and a mount of MooseFS, in namespaces of their own. Its chunkservers take
# no loopback address, and whoever looks into a mount whose servers are gone hangs.
# shellcheck shell=bash disable=SC2154

start_moosefs() {
    say "MooseFS: a master, four chunkservers, a mount; goal 2"
    start moosefs unshare --net --mount --pid --fork --kill-child --mount-proc \
        bash "$PARTS/moosefs-inside.sh" "$WORK/moosefs"
    MOOSEFS=
    until_it moosefs test -e "$WORK/moosefs/ready"
    MOOSEFS=$(pgrep -P "${STARTED[-1]}")
    register moosefs pid="$MOOSEFS"
}
