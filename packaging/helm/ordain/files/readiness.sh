#!/bin/bash
# The readiness probe and the upgrade check. The chart passes this text to `bash -c`, so it works with every image version.
#   ready ADDRESS         succeeds if the node is ready and has a channel
#   upgrade ADDRESS...    succeeds if the nodes can be restarted one at a time, starting with the last
# An ADDRESS is the HOST:PORT of an operations listener. CHANNEL_QUERY selects the required channels.
set -u

ready() {
    local response
    # shellcheck disable=SC2016 # The inner shell expands the arguments.
    response=$(timeout 10 bash -c 'exec 3<>"/dev/tcp/$1/$2" && printf "GET %s HTTP/1.0\r\n\r\n" "$3" >&3 && cat <&3' \
        request "${1%:*}" "${1##*:}" "/readyz?verbose&${CHANNEL_QUERY:-}" 2>/dev/null)
    case $response in
    "") echo "$1 does not respond" ;;
    HTTP/1.?" 200 "*'"channels":[]'*) echo "$1 has no channel" ;;
    HTTP/1.?" 200 "*) return 0 ;;
    *) echo "$1 is not ready: ${response#*$'\r\n\r\n'}" ;;
    esac
    return 1
}

upgrade() {
    local address listeners=()
    for address in "${@:1:$#-1}"; do
        ready "$address" || return 1
    done
    # Kubernetes replaces the last pod first and waits until it is ready. That pod may therefore be down, which lets a rollback
    # repair a failed upgrade.
    ready "${!#}" || return 0
    # Channels can have members outside this release.
    for address; do listeners+=(--operations "$address"); done
    ordain status --once "${listeners[@]}"
}

case $1 in
ready) ready "$2" ;;
upgrade)
    upgrade "${@:2}" && exit
    echo "upgrade refused: restarting another node could lose a quorum."
    echo "Repair the node named above, or see \"Upgrades and drains\" in docs/operating/kubernetes.md."
    exit 1
    ;;
*) exit 2 ;;
esac
