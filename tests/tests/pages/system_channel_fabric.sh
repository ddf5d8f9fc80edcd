# Moves three nodes from Fabric 2.5 (FABRIC_ORDERER) to Ordain and back, and creates a channel after each step.
# Needs conventions.sh.
ordain network init net --system-channel --capability V2_0 --nodes "$NODES"
cd net
CHANNELS=system-channel

start_fabric() {
    (cd "$NODE_DIR" && FABRIC_CFG_PATH=$PWD exec "$FABRIC_ORDERER" 2>> fabric.log) &
    echo $! > "$NODE_DIR.pid"
}

settle() { until ordain status --once --json 2>&1 | grep '"verdict":"well"' | grep -qv '"lag":[1-9]'; do sleep 1; done; }

# Fabric refuses a membership change until it knows which members are alive, and a leader may drop its own removal.
in_all_channels() {
    for name in $CHANNELS; do
        until ordain config "$@" --channel "$name" --orderer "$THROUGH" --yes > change.log 2>&1; do
            grep -qE 'quorum loss|not committed' change.log || { cat change.log; return 1; }
            sleep 1
        done
    done
}

create() {
    settle
    ordain channel create "$1" --org Org1MSP --request "$1.tx"
    ordain config submit "$1.tx" --orderer "$NODE" --yes > submit.log
    CHANNELS="$CHANNELS $1"
    # Equal hashes of block 1 imply equal genesis blocks.
    ordain config set-batch --timeout 10ms --channel "$1" --yes > change.log
    settle
    for reader in 1 2 3; do
        ordain deliver --channel "$1" --orderer "$(address address $reader)" | grep -o '"hash":"[0-9a-f]*"' > "$reader.blocks"
        cmp 1.blocks "$reader.blocks"
    done
}

take_out() {
    on_node "$1"
    THROUGH=$(address address $(($1 % 3 + 1)))
    in_all_channels remove-consenter "$NODE"
    systemctl stop orderer
    rm -rf "$DATA.old"
    mv "$DATA" "$DATA.old"
}

for node in 1 2 3; do
    on_node $node
    cat >> "$NODE_DIR/orderer.yaml" <<END
ChannelParticipation: {Enabled: true, MaxRequestBodySize: 1 MB}
Consensus: {WALDir: $DATA/wal, SnapDir: $DATA/snap}
END
    start_fabric
done
until ordain channel list > list.log 2>&1; do sleep 0.2; done
ordain channel create mychannel
CHANNELS="$CHANNELS mychannel"
settle

for node in 1 2 3; do
    take_out $node
    orderer ledger import --fabric "$DATA.old" --others-run
    systemctl start orderer
    in_all_channels add-consenter "$NODE" --tls-cert "$TLS_CERT"
    create "forth$node"
done

for node in 1 2 3; do
    take_out $node
    in_all_channels add-consenter "$NODE" --tls-cert "$TLS_CERT"
    ordain config fetch --channel system-channel --orderer "$THROUGH" --block --format protobuf --output "$NODE_DIR/system.block"
    # While it onboards, Fabric waits for its own listener several times per channel.
    sed -i '/^General:/a\  Cluster: {RPCTimeout: 1s}' "$NODE_DIR/orderer.yaml"
    start_fabric
    create "back$node"
done
