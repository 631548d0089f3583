# Sourced by scripts/prerequisites: installs development tools into the tool cache, $TOOLS, and nowhere else.
#
# Each tool has a folder whose name contains its version or a hash of its lock file, so changing a pin installs it again.
# $TOOLS/bin has links to the programs. Start reading at `install_tool`.
# shellcheck shell=bash

# The other tools are pinned in the files that `python_requirements` names and in scripts/lint/package-lock.json.
declare -A TOOL_VERSIONS=(
    ['cargo-nextest']=0.9.132 ['cargo-deny']=0.19.0 ['cargo-deb']=3.8.0 ['shellcheck']=0.11.0
    ['minio-server']=2025.01.20.14.49.07 ['minio-client']=2025.08.13.08.35.41
)

# tool_source TOOL: prints where the tool comes from. conda-forge has binaries, which saves minutes of compiling.
tool_source() {
    case $1 in
    python-linters | zig) echo PyPI ;;
    javascript-linters) echo npm ;;
    cargo-deb) echo crates.io ;;
    minio-*) echo conda-forge ;;
    cargo-*) if command -v micromamba >/dev/null; then echo conda-forge; else echo crates.io; fi ;;
    shellcheck) if command -v micromamba >/dev/null; then echo conda-forge; else echo apt; fi ;;
    *) echo apt ;;
    esac
}

# tool_programs TOOL: prints the programs that the tool provides.
tool_programs() {
    case $1 in
    python-linters) echo ruff mypy ;;
    javascript-linters) echo biome tsc ;;
    minio-server) echo minio ;;
    minio-client) echo mc ;;
    zig) echo python-zig cargo-zigbuild ;;
    *) echo "$1" ;;
    esac
}

python_requirements() {
    if [ "$1" = zig ]; then echo "$ROOT/scripts/lib/zig-requirements.txt"; else echo "$ROOT/scripts/lint/requirements.txt"; fi
}

tool_folder() {
    local version
    case $(tool_source "$1") in
    PyPI) version=$(sha256sum <"$(python_requirements "$1")" | cut -c 1-12) ;;
    npm) version=$(sha256sum <"$ROOT/scripts/lint/package-lock.json" | cut -c 1-12) ;;
    apt) version=unpacked ;;
    *) version=${TOOL_VERSIONS[$1]} ;;
    esac
    echo "$TOOLS/$1-$version"
}

# describe_tool TOOL: prints one line for the installation plan.
describe_tool() {
    local source
    source=$(tool_source "$1")
    case $source in
    apt) echo "$1 (the distribution's package, unpacked but not installed)" ;;
    crates.io) echo "$1 ${TOOL_VERSIONS[$1]} (compiled from crates.io, which takes minutes)" ;;
    conda-forge) echo "$1 ${TOOL_VERSIONS[$1]} (from conda-forge)" ;;
    *) echo "$(tool_programs "$1" | sed 's/ / and /') (from $source)" ;;
    esac
}

tool_is_installed() {
    local folder flag=--version
    folder=$(tool_folder "$1")
    [ -e "$folder/.complete" ] || return 1
    [ "$(tool_source "$1")" = apt ] || return 0
    # An unpacked program also uses system libraries, which may have been removed since.
    case $1 in nginx | haproxy) flag=-v ;; caddy) flag=version ;; esac
    "$folder/bin/$1" "$flag" >/dev/null 2>&1
}

# unpack_package PROGRAM FOLDER: unpacks a program's Debian package and its missing dependencies, and writes a launcher
# for it. No maintainer script runs, so no account is created and no service is enabled or started.
unpack_package() {
    local name=$1 package=$1 folder=$2 archive program needed
    [ "$name" != promtool ] || package=prometheus
    mapfile -t needed < <(LC_ALL=C apt-get install --simulate --no-install-recommends "$package" | awk '$1 == "Inst" { print $2 }')
    mkdir -p "$folder/archives" "$folder/bin"
    (cd "$folder/archives" && apt-get download -qq "$package" "${needed[@]}") || return
    for archive in "$folder"/archives/*.deb; do dpkg -x "$archive" "$folder/files" || return; done
    rm -r "$folder/archives"
    program=$folder/files/usr/sbin/$name
    [ -x "$program" ] || program=$folder/files/usr/bin/$name
    [ -x "$program" ] || return
    local libraries
    libraries=$folder/files/usr/lib/$(uname -m)-linux-gnu:$folder/files/lib/$(uname -m)-linux-gnu
    printf '#!/bin/sh\nLD_LIBRARY_PATH=%s exec %s "$@"\n' "${libraries@Q}" "${program@Q}" >"$folder/bin/$name"
    chmod +x "$folder/bin/$name"
}

# install_tool TOOL: installs it from scratch. The caller holds the lock on the tool cache.
install_tool() {
    local tool=$1 folder
    folder=$(tool_folder "$tool")
    rm -rf "$folder"
    case $(tool_source "$tool") in
    conda-forge)
        MAMBA_ROOT_PREFIX=$TOOLS/micromamba micromamba create --yes --quiet --prefix "$folder" \
            --override-channels --channel conda-forge "$tool==${TOOL_VERSIONS[$tool]}"
        ;;
    crates.io)
        env -u CARGO_TARGET_DIR cargo install --locked --root "$folder" --version "${TOOL_VERSIONS[$tool]}" "$tool"
        ;;
    PyPI)
        python3 -m venv "$folder" &&
            "$folder/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$(python_requirements "$tool")"
        ;;
    npm)
        mkdir "$folder" && cp "$ROOT"/scripts/lint/package{,-lock}.json "$folder" &&
            (cd "$folder" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error) &&
            ln -s node_modules/.bin "$folder/bin"
        ;;
    apt) unpack_package "$tool" "$folder" ;;
    esac || return
    touch "$folder/.complete"
}

# link_tool TOOL: points the links in $TOOLS/bin at the version that this working copy pins.
link_tool() {
    local folder program
    folder=$(tool_folder "$1")
    mkdir -p "$TOOLS/bin"
    for program in $(tool_programs "$1"); do
        [ "$TOOLS/bin/$program" -ef "$folder/bin/$program" ] || ln -sfn "$folder/bin/$program" "$TOOLS/bin/$program"
    done
}
