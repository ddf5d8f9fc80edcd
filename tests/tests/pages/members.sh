# Four organisations with the addresses in NODES. The first three found a channel.
ROOT=$PWD
PLAN=$ROOT/change.plan
MEMBER=$ROOT/org4/Org4MSP.json
GENESIS=$ROOT/mychannel.block

as_member() { cd "$ROOT/org$1"; }

await_ready() { until ordain status --once > status.log 2>&1; do sleep 0.2; done; }

# start_member NUMBER POSITIONS_IN_NODES
start_member() {
    ordain network init-member "$ROOT/org$1" --org "Org$1MSP:org$1.example.com" --nodes "$(echo "$NODES" | cut -d, -f"$2")"
    for NODE_DIR in "$ROOT/org$1"/orderer?; do systemctl start orderer; done
}

# found_channel CONSENSUS
found_channel() {
    start_member 1 1-2
    start_member 2 3-4
    start_member 3 5
    as_member 1
    HASH=$(ordain network assemble "$ROOT"/org?/Org?MSP.json --consensus "$1" --output "$GENESIS" --json |
        sed -n 's/.*"hash": *"\([0-9a-f]*\)".*/\1/p')
    for member in 3 2 1; do
        as_member $member
        ordain network join "$GENESIS" "$ROOT"/org?/Org?MSP.json --consensus "$1"
    done
    order
}

# refused TEXT ARGUMENT...
refused() {
    text=$1
    shift
    if ordain "$@" > refused.log 2>&1 || ! grep -q "$text" refused.log; then
        cat refused.log
        return 1
    fi
}
