# Sourced by the scripts beside this folder: where things are, and how they speak. Not a program.
# shellcheck shell=bash

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)
export ROOT

# The folder of the local cluster: its data, logs and secret. Absolute, since scripts change directory and since the
# nodes take a path in a configuration as relative to that file.
LOCAL_CLUSTER=$(realpath -m -- "$ROOT/cluster/local")
CLUSTER_DIR=$(realpath -m -- "${RINGMASTER_CLUSTER_DIR:-$LOCAL_CLUSTER}")
# A script that calls another one means the same cluster.
export RINGMASTER_CLUSTER_DIR=$CLUSTER_DIR

# One target directory for the quickstart, the tests and the local cluster, so that RocksDB, which takes minutes, is
# compiled once. A build cache outside the working copy is used where there is one.
if [ -z "${CARGO_TARGET_DIR:-}" ]; then
    BUILD_CACHE=${RINGMASTER_BUILD_CACHE:-$HOME/.cache/ringmaster/target}
    if [ -d "$BUILD_CACHE" ]; then
        CARGO_TARGET_DIR=$BUILD_CACHE
    else
        CARGO_TARGET_DIR=$ROOT/target
    fi
fi
# Cargo is always called in $ROOT.
case $CARGO_TARGET_DIR in /*) ;; *) CARGO_TARGET_DIR=$ROOT/$CARGO_TARGET_DIR ;; esac
export CARGO_TARGET_DIR

# The binary that the scripts run. RINGMASTER_BIN names an existing one, and `build` then does nothing.
if [ -n "${RINGMASTER_BIN:-}" ]; then
    RINGMASTER_BIN=$(realpath -m -- "$RINGMASTER_BIN")
    export RINGMASTER_BIN
fi
# use_profile PROFILE: selects the Cargo profile that `build` uses, and with it $RINGMASTER.
use_profile() {
    BUILD_PROFILE=$1
    RINGMASTER=${RINGMASTER_BIN:-$CARGO_TARGET_DIR/$BUILD_PROFILE/ringmaster}
}
use_profile release

# The local cluster runs the profile that builds fastest, unless RINGMASTER_BUILD_PROFILE names another. A working copy that has only
# a release binary uses that one.
use_local_cluster_profile() {
    local default=quick
    [[ -x $CARGO_TARGET_DIR/quick/ringmaster || ! -x $CARGO_TARGET_DIR/release/ringmaster ]] || default=release
    case ${RINGMASTER_BUILD_PROFILE:=$default} in
    quick | release) use_profile "$RINGMASTER_BUILD_PROFILE" ;;
    *) die "RINGMASTER_BUILD_PROFILE is '$RINGMASTER_BUILD_PROFILE'" "use quick or release" ;;
    esac
}

# The tool cache, which scripts/prerequisites fills. Its folder `bin` has a link to each tool.
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/ringmaster/tools

# The local cluster is never behind a proxy.
export no_proxy=127.0.0.1${no_proxy:+,$no_proxy} NO_PROXY=127.0.0.1${NO_PROXY:+,$NO_PROXY}

# rustup puts cargo where only login shells look.
if ! command -v cargo >/dev/null 2>&1 && [ -x "$HOME/.cargo/bin/cargo" ]; then
    PATH=$HOME/.cargo/bin:$PATH
fi

if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then
    BOLD=$'\e[1m' DIM=$'\e[2m' RED=$'\e[31m' GREEN=$'\e[32m' CYAN=$'\e[36m' PLAIN=$'\e[0m'
else
    BOLD='' DIM='' RED='' GREEN='' CYAN='' PLAIN=''
fi

# What is being done.
say() { printf '%s\n' "${BOLD}$*${PLAIN}"; }
# What came of it.
good() { printf '%s\n' "${GREEN}✓${PLAIN} $*"; }
# A detail.
note() { printf '%s\n' "${DIM}$*${PLAIN}"; }
# A command that is about to be run.
command_line() { printf '%s\n' "${CYAN}\$ $*${PLAIN}"; }
# What went wrong, in the first argument, and what to do, in the others.
die() {
    printf '%s\n' "${RED}${BOLD}error:${PLAIN} $1" >&2
    shift
    local line
    for line in "$@"; do printf '       %s\n' "$line" >&2; done
    exit 1
}

# Puts the tool cache first on PATH.
use_tools() { export PATH=$TOOLS/bin:$PATH; }

# Whether this user has the FUSE device and its helper. A container may still forbid mounting.
has_fuse() { [[ -c /dev/fuse && -w /dev/fuse ]] && command -v fusermount3 >/dev/null; }

# use_rocksdb PROFILE: compiles RocksDB if necessary, and passes it to Cargo in the environment, which also works when
# the user has a Cargo configuration of their own.
use_rocksdb() {
    local library mode=--quick
    if [ "$1" != quick ]; then
        mode=--print
        "$ROOT/scripts/rocksdb" || exit
    fi
    [ -z "${ROCKSDB_LIB_DIR:-}" ] || return 0
    library=$("$ROOT/scripts/rocksdb" "$mode") || exit
    [ -z "$library" ] || export ROCKSDB_LIB_DIR=$library ROCKSDB_STATIC=1
}

# Builds $RINGMASTER.
build() {
    if [ -n "${RINGMASTER_BIN:-}" ]; then
        [[ -f $RINGMASTER && -x $RINGMASTER ]] ||
            die "RINGMASTER_BIN is $RINGMASTER, which is not an executable file" "correct the path, or unset it to build from source"
        note "using $RINGMASTER (RINGMASTER_BIN)"
        return
    fi
    use_rocksdb "$BUILD_PROFILE"
    command_line "cargo build --profile $BUILD_PROFILE --locked"
    (cd "$ROOT" && cargo build --profile "$BUILD_PROFILE" --locked) ||
        die "the build failed" "see the compiler's output above; scripts/prerequisites installs the build dependencies"
}

# build_next_schema PROFILE [CARGO_OPTION...]: builds the binary that the upgrade tests upgrade to, and exports its path as
# RINGMASTER_TEST_NEXT. Pass the package selection of the test build that follows.
#
# A test program is built with it so that dependencies get the features of a test build and are compiled only once. The
# binary is copied because the test build writes to the same path.
build_next_schema() {
    local profile=$1 folder=$1
    shift
    [ "$profile" != dev ] || folder=debug
    local arguments=(build "$@" --profile "$profile" --locked --features next-schema --bin ringmaster --test docs)
    command_line "cargo ${arguments[*]}"
    (cd "$ROOT" && cargo "${arguments[@]}") || die "the next-schema build failed" "see the compiler's output above"
    export RINGMASTER_TEST_NEXT=$CARGO_TARGET_DIR/$folder/next/ringmaster
    install -D -m 755 "$CARGO_TARGET_DIR/$folder/ringmaster" "$RINGMASTER_TEST_NEXT"
}
