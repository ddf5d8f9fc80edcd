# Runs Fabric's peer, the binary in ORDAIN_PEER, for the channel in CHANNEL.

peer() { FABRIC_CFG_PATH=$PEER_DIR "$ORDAIN_PEER" "$@"; }

# start_peer ADDRESS MSP_ID ADMIN_MSP_DIR TLS_DIR GENESIS
# The peer runs as the given administrator, with a copy of a node's TLS files.
start_peer() {
    PEER_DIR=$PWD/peer
    mkdir "$PEER_DIR"
    cp -rL "$3" "$PEER_DIR/msp"
    cp -rL "$4" "$PEER_DIR/tls"
    cat > "$PEER_DIR/core.yaml" << END
peer:
  id: peer
  address: $1
  listenAddress: $1
  chaincodeListenAddress: 127.0.0.1:0
  fileSystemPath: $PEER_DIR/data
  localMspId: $2
  mspConfigPath: msp
  BCCSP: {Default: SW, SW: {Hash: SHA2, Security: 256}}
  tls: {enabled: true, cert: {file: tls/server.crt}, key: {file: tls/server.key}, rootcert: {file: tls/ca.crt}}
  gossip: {orgLeader: true, useLeaderElection: false}
  deliveryclient: {reConnectBackoffThreshold: 1s}
  handlers: {endorsers: {escc: {name: DefaultEndorsement}}, validators: {vscc: {name: DefaultValidation}}}
chaincode:
  system: {_lifecycle: enable, cscc: enable, qscc: enable}
  externalBuilders: [{name: unused, path: $PEER_DIR}]
ledger: {snapshots: {rootDir: $PEER_DIR/snapshots}}
operations: {listenAddress: "127.0.0.1:0"}
metrics: {provider: disabled}
END
    launch_peer
    peer channel join -b "$5"
}

launch_peer() {
    : > "$PEER_DIR/peer.log"
    FABRIC_CFG_PATH=$PEER_DIR "$ORDAIN_PEER" node start >> "$PEER_DIR/peer.log" 2>&1 &
    PEER_PID=$!
    await_peer_log 'Started peer'
}

restart_peer() {
    kill "$PEER_PID"
    wait "$PEER_PID"
    launch_peer
}

await_peer_log() {
    until grep -qF "$1" "$PEER_DIR/peer.log"; do
        kill -0 "$PEER_PID" || { cat "$PEER_DIR/peer.log"; return 1; }
        sleep 0.2
    done
}

# Waits until the peer has committed the newest block of the nodes in the connection file.
await_peer() {
    rm -f "$PEER_DIR/expected.blocks"
    height=$(ordain backup -o "$PEER_DIR/expected.blocks" --json | sed -n 's/.*"height": *\([0-9]*\).*/\1/p')
    await_peer_log "[$CHANNEL] Committed block [$((height - 1))]"
}
