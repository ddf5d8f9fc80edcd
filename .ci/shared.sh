# shellcheck shell=bash
# Installers and suites for `.ci/run` and `.ci/long`. The working directory is the repository, and `pipefail` is set.

# The exit status of a step that was skipped, wholly or in part, because a program or a registry is unavailable.
unavailable=3

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# The third-party clients that need no build. `.ci/run` runs them, and `.ci/long` runs the others.
quick_clients=(.js clients.sh listeners.sh metrics.sh participation tls.sh)

# CPU-bound steps run concurrently with tests that mostly wait.
declare -A background_pids=()
logs=$(mktemp -d)

# spawn NAME COMMAND...: starts a background step. `join NAME` waits for it and prints its output.
spawn() {
    local name=$1
    shift
    printf '\n== %s: started\n' "$name"
    # A separate process group, so that all its processes can be killed when this script exits.
    set -m
    "$@" >"$logs/$name" 2>&1 &
    set +m
    background_pids[$name]=$!
}

join() {
    local status=0
    wait "${background_pids[$1]}" || status=$?
    unset "background_pids[$1]"
    cat "$logs/$1"
    return "$status"
}

# The script must call this function when it exits.
clean_up() {
    local group
    for group in ${background_pids[@]+"${background_pids[@]}"}; do
        kill -- "-$group" 2>/dev/null || true
    done
    rm -rf "$logs"
}

# install_package PROGRAM [PACKAGE]: installs a Debian package if its program is missing. Only root can do that.
install_package() {
    command -v "$1" >/dev/null || {
        timeout 2m apt-get update --quiet --quiet &&
            timeout 5m apt-get install --quiet --quiet --yes --no-install-recommends "${2:-$1}"
    }
}

# install_from_conda PROGRAM PACKAGE: installs a package of conda-forge into the build directory if its program is missing.
install_from_conda() {
    local folder=$target/tools/$1
    PATH=$PATH:$folder/bin
    command -v "$1" >/dev/null || {
        command -v micromamba >/dev/null &&
            timeout 5m micromamba create --yes --quiet --root-prefix "$target/tools/cache" --prefix "$folder" \
                --override-channels --channel conda-forge "$2"
    }
}

# install_crate PROGRAM: builds a program from crates.io into the build directory if it is missing, which takes minutes.
install_crate() {
    PATH=$PATH:$target/tools/crates/bin
    command -v "$1" >/dev/null || timeout 30m cargo install --debug --locked --root "$target/tools/crates" "$1"
}

# The commands in the manual's pages use these programs.
install_page_tools() {
    install_package faketime && install_package jq && install_package openssl
}

# require_tests COMMAND...: runs a test command. Cargo succeeds if a filter matches no test, but this function fails.
require_tests() {
    local log status=0
    log=$(mktemp)
    "$@" | tee "$log" || status=$?
    if ((status == 0)) && ! grep -qE 'test result: ok\. [1-9]' "$log"; then
        echo "no test was selected by: $*" >&2
        status=1
    fi
    rm -f "$log"
    return "$status"
}

# s3_archive [ARGUMENT...]
s3_archive() {
    install_from_conda weed seaweedfs || return "$unavailable"
    require_tests timeout 15m cargo suite s3 -- "$@"
}

long_cases() {
    local word
    for word in 10_000_blocks three_nodes_order_500 any_damaged 9_mb_block; do
        require_tests timeout 15m cargo suite cluster "$word" || return 1
    done
}
