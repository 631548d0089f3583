# Sourced by scripts/check and scripts/fix: selects the files of each language and runs its tools, configured in scripts/lint.
#
# The functions expect $ROOT as the working directory and the tool cache on PATH. They are called in conditions, where `set -e`
# has no effect, so each returns its status explicitly.
# shellcheck shell=bash

PYTHON_FILES='\.pyi?$'
JAVASCRIPT_FILES='\.[cm]?js$'
# Test code is linted but not type-checked.
TEST_FILES='(^|/)(tests|benches)/'
EXEMPT_LIST=scripts/lint/exempt.txt
# Each Rust release has new lints, so clippy and rustfmt are pinned. A rust-toolchain.toml would also pin every user's build.
LINT_RUST=1.95.0

# Selects Rust $LINT_RUST for the rest of the script if it is installed. It never downloads a toolchain.
use_lint_toolchain() {
    [[ $(rustc --version) != "rustc $LINT_RUST "* ]] || return 0
    if [[ $(rustup toolchain list 2>/dev/null) = *"$LINT_RUST-"* ]] &&
        rustup run "$LINT_RUST" cargo clippy --version &>/dev/null && rustup run "$LINT_RUST" cargo fmt --version &>/dev/null; then
        export RUSTUP_TOOLCHAIN=$LINT_RUST
    else
        say "The checks are pinned to Rust $LINT_RUST, but run with $(rustc --version), whose warnings may differ."
        note "To install the pinned version: rustup toolchain install $LINT_RUST --profile minimal --component clippy,rustfmt"
    fi
}

# project_files REGEX: prints the matching files, committed or not, leaving out build output and cluster data.
project_files() {
    find . -mindepth 1 -type d \( -name '.*' ! -name .ci -o -name node_modules -o -name __pycache__ -o -path ./target \
        -o -samefile "$(if [ -d "$CARGO_TARGET_DIR" ]; then echo "$CARGO_TARGET_DIR"; else echo .; fi)" \
        -o -path './cluster/*/data' -o -path './cluster/*/run' \) -prune -o -type f -printf '%P\n' |
        { grep -E "$1" || true; } | LC_ALL=C sort
}

exempt_files() { grep -vE '^(#|$)' "$EXEMPT_LIST"; }
linted_files() { project_files "$1" | grep -vxFf <(exempt_files) || true; }
type_checked_files() { linted_files "$1" | grep -vE "$TEST_FILES" || true; }

# check_exemptions REGEX: fails if a matching entry of the exemption list names no file.
check_exemptions() {
    local file status=0
    while IFS= read -r file; do
        if [ ! -f "$file" ]; then
            echo "$EXEMPT_LIST lists $file, which does not exist: update or remove the entry" >&2
            status=1
        fi
    done < <(exempt_files | grep -E "$1")
    return $status
}

# format_rust RUSTFMT_OPTION...
format_rust() {
    local status=0
    cargo fmt --all -- "$@" || status=1
    # `cargo fmt` does not find modules that a macro declares.
    rustfmt --edition 2024 "$@" src/domain/command/*.rs || status=1
    return $status
}

lint_shell() {
    local file first files=()
    while IFS= read -r file; do
        IFS= read -r first <"$file" || true
        case $first in '#!/usr/bin/env bash' | '# Sourced by '*) files+=("$file") ;; esac
    done < <(project_files '^(scripts|\.ci)/')
    shellcheck --external-sources --source-path=SCRIPTDIR "${files[@]}"
}

# The only check that also covers exempt scripts.
check_python_syntax() {
    project_files "^scripts/.*$PYTHON_FILES" |
        xargs -r -d '\n' python3 -c 'import sys; [compile(open(name, "rb").read(), name, "exec") for name in sys.argv[1:]]'
}

# lint_python [RUFF_OPTION...]
lint_python() {
    linted_files "$PYTHON_FILES" | xargs -r -d '\n' ruff check --quiet --no-cache --config scripts/lint/ruff.toml "$@"
}

# mypy runs once per folder because scripts in different folders may share a module name. Errors in imported modules are
# silenced: those modules are either exempt or checked with their own folder.
type_check_python() {
    local folder files status=0
    files=$(type_checked_files "$PYTHON_FILES")
    [ -n "$files" ] || return 0
    while IFS= read -r folder; do
        awk -v folder="$folder" '{ parent = $0; if (!sub(/\/[^\/]*$/, "", parent)) parent = "." } parent == folder' <<<"$files" |
            xargs -d '\n' mypy --config-file= --strict --follow-imports=silent --no-error-summary \
                --cache-dir "$CARGO_TARGET_DIR/mypy/$folder" || status=1
    done < <(xargs -d '\n' dirname <<<"$files" | sort -u)
    return $status
}

# lint_javascript [BIOME_OPTION...]
lint_javascript() {
    linted_files "$JAVASCRIPT_FILES" |
        xargs -r -d '\n' biome lint --config-path scripts/lint/biome.json --error-on-warnings "$@"
}

# tsc reports on every file that it loads, so diagnostics in imported exempt files are filtered out.
type_check_javascript() {
    local files output project=$CARGO_TARGET_DIR/tsc/tsconfig.json
    files=$(type_checked_files "$JAVASCRIPT_FILES")
    [ -n "$files" ] || return 0
    mkdir -p "${project%/*}"
    jq --raw-input --null-input --arg root "$ROOT" \
        '{extends: "\($root)/scripts/lint/tsconfig.json", files: [inputs | "\($root)/\(.)"]}' <<<"$files" >"$project" || return
    output=$(tsc --project "$project" --pretty false 2>&1) && return
    # A diagnostic is a line `FILE(LINE,COLUMN): ...` and the indented lines after it. Any other output is a failure too.
    awk 'NR == FNR { exempt[$0]; next }
        !/^ / { file = $0; sub(/\([0-9]+,[0-9]+\): .*/, "", file); hidden = file in exempt }
        !hidden { print; failed = 1 }
        END { exit failed }' <(exempt_files) - <<<"$output"
}
