# shellcheck shell=bash
# The test harness. A test is a function that ends the part at its first failing command.
set -eu
[[ -d /tools && -d /w/logs ]] || { echo "start this through tests/deploy/run" >&2; exit 2; }
log=/w/logs/${0##*/}.log
exec 3>&1 >"$log" 2>&1
current=setup
trap '(($? == 0)) || { set +x; echo "FAIL  $current"; tail -n 25 "$log"; } >&3' EXIT

run_tests() {
    for current; do
        set -x
        "$current"
        set +x
        echo "pass  $current" >&3
    done
}

# Unlike `!`, this triggers `set -e`.
not() { ! "$@"; }

# Its timeout is reached only by a failing test, even on a loaded machine.
eventually() {
    local deadline=$((SECONDS + 240))
    until "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 2
    done
}

# prints PATTERN COMMAND...
prints() { "${@:2}" 2>&1 | tee -a "$log.output" | grep -E -- "$1"; }

# page_lines PAGE [LANGUAGE] : prints each line of the page's command blocks, or of its blocks in LANGUAGE, as PAGE/HEADING/NUMBER,
# a tab, and the line.
page_lines() {
    awk -v page="$1" -v fence='^```('"${2:-sh|console}"')$' '
        /^```/ { fenced = !fenced; commands = $0 ~ fence; number += commands; next }
        commands { print page "/" heading "/" number "\t" $0 }
        !fenced && sub(/^#+ /, "") { heading = $0; number = 0 }' "/w/source/docs/operating/$1.md"
}

# follow PAGE/HEADING/NUMBER... : runs command blocks of the manual in this shell, after applying the sed script in $edit.
# If $on names a command, such as `machine`, it runs them instead.
follow() {
    local block commands
    for block; do
        commands=$(page_lines "${block%%/*}" | grep -F "$block"$'\t' | cut -f2- | sed -e "${edit:-}")
        [[ $commands ]]
        if [[ ${on:-} ]]; then "$on" bash -euxc "$commands"; else eval "$commands"; fi
        echo "$block" >>/w/logs/followed
    done
}

# load_start [PREFIX...] : submits envelopes for at most 20 minutes. PREFIX runs a command where the client is.
load_start() {
    load_prefix=("$@")
    "$@" rm -f stop
    : >/tmp/acknowledged
    # shellcheck disable=SC2016 # The client's shell expands the variables.
    "$@" bash -c 'while [[ ! -e stop ]] && ((SECONDS < 1200)); do
        id=$(echo load | ordain broadcast --acknowledge committed) && echo "$id"
        sleep 0.3
    done' >>/tmp/acknowledged &
    load_pid=$!
    load_continues
}

has_acknowledged() { (($(wc -l </tmp/acknowledged) >= $1)); }
load_continues() { eventually has_acknowledged $(($(wc -l </tmp/acknowledged) + 2)); }

chain_has_each_envelope_once() {
    "${load_prefix[@]}" ordain deliver --json | grep -oF -f /tmp/acknowledged | sort | cmp - <(sort /tmp/acknowledged)
}

load_stop() {
    load_continues
    "${load_prefix[@]}" touch stop
    wait "$load_pid"
    eventually chain_has_each_envelope_once
    echo "      $(wc -l </tmp/acknowledged) acknowledged envelopes are in the chain exactly once" >&3
}

# agent_files HOST PORT... : creates a network with services in `pay`, and in `agent` the files of an agent that calls HOST.
agent_files() {
    ordain network init pay --agents=9070 --nodes "$(printf '127.0.0.1:%s\n' "${@:2}" | paste -sd,)"
    mkdir -p agent/tls
    cp -r pay/genesis.block pay/crypto/peerOrganizations/bank.example/users/User1@bank.example/msp agent/
    cp pay/orderer1/tls/ca.crt agent/tls/
    cat >agent/connection.json <<END
{"channel": "mychannel", "genesis": "genesis.block", "identity": {"msp_id": "BankMSP", "msp": "msp"},
 "tls": {"ca": "tls/ca.crt", "server_name": "localhost"}, "orderers": [$(printf '{"address": "'"$1"':%s"}\n' "${@:2}" | paste -sd,)]}
END
}
