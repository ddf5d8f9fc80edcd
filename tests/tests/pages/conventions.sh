# The runbook conventions of docs/operating/README.md. Every function runs in the directory of a network.
CHANNEL=mychannel

address() { sed -n "s/.*\"$1\": \"\([^\"]*\)\".*/\1/p" connection.json | sed -n "$2p"; }

# Selects the node to which the following commands apply.
on_node() {
    NODE_DIR=$PWD/orderer$1
    NODE=$(address address "$1")
    ADMIN=$(address admin "$1")
    DATA=$NODE_DIR/data
    TLS_CERT=$NODE_DIR/tls/server.crt
}

orderer() { (cd "$NODE_DIR" && exec orderer "$@"); }

systemctl() {
    case $1 in
    start)
        (cd "$NODE_DIR" && exec orderer 2>> orderer.log) &
        echo $! > "$NODE_DIR.pid"
        ;;
    stop)
        kill "$(cat "$NODE_DIR.pid")"
        wait "$(cat "$NODE_DIR.pid")"
        ;;
    restart)
        systemctl stop orderer
        systemctl start orderer
        ;;
    *) return 1 ;;
    esac
}

# Creates a Raft network at the addresses in NODES, and enters its directory.
start_network() {
    ordain network init net --nodes "$NODES"
    cd net
    GENESIS=$PWD/genesis.block
    BACKUP=$PWD/mychannel.blocks
    SCRATCH=$(mktemp -d -p "$PWD")
    ADMIN_MSP=$PWD/crypto/ordererOrganizations/example.com/users/Admin@example.com/msp
    for node in $(seq "$(echo "$NODES" | tr , '\n' | wc -l)"); do
        on_node "$node"
        systemctl start orderer
    done
    ordain channel join
    until ordain status --once > status.log 2>&1; do sleep 0.2; done
    ordain config set-batch --timeout 100ms --yes
}

# Waits until the selected node reports the given text for the channel.
await_info() { until ordain channel info $CHANNEL --admin "$ADMIN" 2> info.log | grep -q "$1"; do sleep 0.2; done; }

order() { until printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --acknowledge committed "$@" > order.log 2>&1; do sleep 0.2; done; }
