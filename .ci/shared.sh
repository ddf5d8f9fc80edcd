# shellcheck shell=bash
# The suite runner and the installers of `.ci/run` and `.ci/long`. The working directory is the repository, `pipefail` is
# set, and the script has read its arguments into `words` and `list`.

# The exit status of a suite that was skipped, wholly or in part, because a program or a registry is unavailable.
unavailable=3

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# Each crate is built only once, so incremental compilation would only cost time and several GB. Set the variable to 1 to
# reuse the workspace crates of an ordinary development build.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}

names=()
declare -A commands=() in_background=() background_pids=() results=() durations=()
logs=$(mktemp -d)

clean_up() {
    local group
    for group in "${background_pids[@]}"; do
        kill -- "-$group" 2>/dev/null || true
    done
    rm -rf "$logs"
}
trap clean_up EXIT

# add_suite NAME COMMAND [background]: adds the suite if the words select it. Spaces separate the command's arguments.
# A background suite uses the CPU time that is left while the others wait.
add_suite() {
    ((${#words[@]} == 0)) || grep -qF -f <(printf '%s\n' "${words[@]}") <<<"$1" || return 0
    names+=("$1")
    commands[$1]=$2 in_background[$1]=${3:-}
}

# Exits if a word selects no suite, or after printing the suites for --list.
check_selection() {
    local word name
    for word in "${words[@]}"; do
        [[ ${names[*]} == *"$word"* ]] || { echo "no suite matches '$word'; --list prints the names" >&2 && exit 2; }
    done
    [[ $list ]] || return 0
    for name in "${names[@]}"; do
        printf '%-22s %s\n' "$name" "${commands[$name]}"
    done
    exit 0
}

# record_result NAME COMMAND
record_result() {
    local command status=0
    read -ra command <<<"$2"
    "${command[@]}" || status=$?
    case $status in
    0) results[$1]=passed ;;
    "$unavailable") results[$1]='NOT RUN' ;;
    *) results[$1]=FAILED ;;
    esac
}

# run_suite NAME: runs the suite, or waits for it if it has started in the background.
run_suite() {
    local started=$SECONDS
    printf '\n== %s\n' "$1"
    record_result "$1" "${commands[$1]}"
    durations[$1]=$((SECONDS - started))
    printf '== %s: %s, %d s\n' "$1" "${results[$1]}" "${durations[$1]}"
}

# start_in_background NAME
start_in_background() {
    local command
    read -ra command <<<"${commands[$1]}"
    printf '\n== %s: started\n' "$1"
    # A separate process group, so that all its processes can be killed when this script exits.
    set -m
    { renice --priority 19 --pid "$BASHPID" >/dev/null && "${command[@]}"; } >"$logs/$1" 2>&1 </dev/null &
    set +m
    background_pids[$1]=$!
    commands[$1]="wait_for_suite $1"
}

wait_for_suite() {
    local status=0
    wait "${background_pids[$1]}" || status=$?
    unset "background_pids[$1]"
    cat "$logs/$1"
    return "$status"
}

# report SECONDS LABEL: prints the results and the total, and fails unless every suite has passed.
report() {
    local name
    printf '\n== results at %s\n' "$(git describe --always --dirty)"
    for name in "${names[@]}"; do
        printf '%-7s %6d s  %s\n' "${results[$name]}" "${durations[$name]:-0}" "$name"
    done
    printf '%14d s  %s\n' "$1" "$2"
    [[ ${results[*]} != *FAILED* ]] || return 1
    [[ ${results[*]} != *'NOT RUN'* ]] || return "$unavailable"
}

# lacks MESSAGE
lacks() {
    echo "$1" >&2
    return "$unavailable"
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

set_up_root() {
    ((EUID == 0)) || lacks "the suite needs root" || return
    install_package ip iproute2 && install_package mkfs.ext4 e2fsprogs && install_page_tools || return "$unavailable"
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
