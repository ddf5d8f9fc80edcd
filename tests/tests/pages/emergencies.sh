# Separate organisations with one node each. Only certificates and blocks leave an organisation's directory.
ROOT=$PWD
UPDATE=$ROOT/recovery.pb
BACKUP=$ROOT/mychannel.blocks

msp_id() { echo BankMSP ShopMSP CarrierMSP AuditMSP | cut -d ' ' -f "$1"; }

on_node() {
    cd "$ROOT/org$1"
    NODE_DIR=$PWD/orderer1
    NODE=$(address address 1)
    ADMIN=$(address admin 1)
    MSP_ID=$(msp_id "$1")
    DATA=$NODE_DIR/data
    TLS_CERT=$NODE_DIR/tls/server.crt
    GENESIS=$PWD/genesis.block
    ORG_MSP=$PWD/crypto/ordererOrganizations/o$1.test/msp
    ADMIN_MSP=$ORG_MSP/../users/Admin@o$1.test/msp
}

# The certificate of a node that was added later can expire after its CA.
outlive_ca() {
    openssl req -new -key "$1.key" -subj /CN=later -addext subjectAltName=IP:127.0.0.1 |
        openssl x509 -req -copy_extensions copy -CA "$2"/*.pem -CAkey "$2/priv_sk" -set_serial 1 -days 9000 -out "$1.crt"
}

# found_consortium CONSENSUS
found_consortium() {
    count=0 members=
    for node in $(echo "$NODES" | tr , ' '); do
        count=$((count + 1))
        ordain network init "$ROOT/org$count" --nodes "$node" --key p256 \
            --orderer-org "$(msp_id $count):o$count.test" --org "App$count:a$count.test"
        on_node $count
        [ $count != 2 ] || [ -z "${FAKETIME:-}" ] || outlive_ca "$NODE_DIR/tls/server" "$ORG_MSP/../tlsca"
        systemctl start orderer
        until grep -qs 'Beginning to serve' orderer1/orderer.log; do sleep 0.2; done
        members="$members --orderer-org $MSP_ID=$ORG_MSP --org App$count=$PWD/crypto/peerOrganizations/a$count.test/msp"
        members="$members --endpoint $MSP_ID=$node --consenter $node=$NODE_DIR/tls/server.crt"
        [ "$1" != bft ] || members="$members --identity $node=$MSP_ID:$(ls "$NODE_DIR"/msp/signcerts/*)"
    done
    ordain genesis --channel $CHANNEL --consensus "$1" --batch-timeout 100ms $members --output "$ROOT/genesis.block"
    for node in $(seq $count); do
        on_node "$node"
        cp "$ROOT/genesis.block" .
        ordain channel join
    done
    order
}

# Runs a shell function eleven years ago. The processes that it starts keep that clock.
long_ago() {
    LD_PRELOAD=$(faketime -m -f +0 printenv LD_PRELOAD)
    export LD_PRELOAD FAKETIME=-11y FAKETIME_DONT_FAKE_MONOTONIC=1
    "$@"
    unset LD_PRELOAD FAKETIME
}

recover() { orderer ledger force-recovery $CHANNEL "$@"; }

# refused TEXT COMMAND...: the command must fail, and print the text.
refused() {
    text=$1
    shift
    if "$@" > refused.log 2>&1 || ! grep -q "$text" refused.log; then
        cat refused.log
        return 1
    fi
}

# review [HISTORY]
review() { ordain config explain "$UPDATE" --history "${1:-$UPDATE.history}"; }

# Makes node 2, which still has its old log, a consenter next to the recovered node 1.
add_survivor_again() {
    on_node 2
    export ORDERER_CONSENSUS_EVICTIONSUSPICION=1s
    systemctl start orderer
    await_info follower
    survivor="$NODE --tls-cert $NODE_DIR/tls/server.crt"
    on_node 1
    ordain config add-consenter $survivor --output "$UPDATE"
    (on_node 2 && ordain config sign "$UPDATE" --sign-as "$MSP_ID=$ADMIN_MSP")
    ordain config submit "$UPDATE" --yes
    on_node 2
    await_info 'raft member 5'
    order
}

# found_members [FLAG...]: founds a channel as docs/operating/consortium.md does.
found_members() {
    count=0
    for node in $(echo "$NODES" | tr , ' '); do
        count=$((count + 1))
        ordain network init-member "$ROOT/org$count" --org "$(msp_id $count):o$count.test" --nodes "$node"
        on_node $count
        systemctl start orderer
    done
    ordain network assemble "$ROOT"/org*/*MSP.json --output "$ROOT/genesis.block" "$@"
    for node in $(seq $count); do
        on_node "$node"
        ordain network join "$ROOT/genesis.block" "$ROOT"/org*/*MSP.json "$@"
    done
    order
}
