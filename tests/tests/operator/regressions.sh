# NODES holds free addresses, separated by commas.
spare() { echo "$NODES" | cut -d , -f "$1"; }
start_node() { (cd "$1" && exec orderer 2>> orderer.log) & echo $! > "$1.pid"; }
stop_node() { kill "$(cat "$1.pid")" && wait "$(cat "$1.pid")"; }
order() { until printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --acknowledge committed > order.log 2>&1; do sleep 0.2; done; }

# refused TEXT COMMAND...
refused() {
    text=$1
    shift
    if "$@" > refused.log 2>&1 || ! grep -q -e "$text" refused.log; then
        cat refused.log
        return 1
    fi
}

# start_network CONSENSUS COUNT
start_network() {
    ordain network init net --consensus "$1" --nodes "$(spare "1-$2")"
    cd net
    for node in orderer?; do start_node "$node"; done
    ordain channel join --timeout 2m
    order
}

# The node keeps running at its old address, and nothing listens at the new one.
move_to_silent_address() {
    refused "replace-consenter $(spare 5) $(spare 2)" \
        ordain config replace-consenter "$(spare 2)" "$(spare 5)" --yes --timeout 10s
    order
    ordain config replace-consenter "$(spare 5)" "$(spare 2)" --yes
}

sole_consenter_moves_before_its_restart() {
    ordain config replace-consenter "$(spare 1)" "$(spare 5)" --yes
}

second_pending_move() {
    ordain network add-node --move "$(spare 1)" --address "$(spare 4)"
    ordain network add-node --move "$(spare 2)" --address "$(spare 5)" 2> warnings
    grep "to $(spare 4) is not complete" warnings
}

# Node 4 is dead, and node 5 never starts.
changes_beside_a_dead_node() {
    ordain network add-node --address "$(spare 5)" --only-files
    new="$(spare 5) --tls-cert orderer5/tls/server.crt --identity OrdererMSP:$(echo orderer5/msp/signcerts/*)"
    sed 's/"admin": *"[^"]*"/"admin": null/' connection.json > unlisted.json
    stop_node orderer4
    # The nodes list node 4 as active until its heartbeat timeout has passed.
    for file in connection.json unlisted.json; do
        refused "a quorum of the new consenters.*$(spare 4)" \
            ordain config replace-consenter "$(spare 3)" $new -c $file --no-wait --yes --timeout 5s
    done
    until ordain status --once 2>&1 | grep 'does not answer'; do sleep 0.2; done
    refused "$(spare 4) is not active" ordain config add-consenter $new --yes --timeout 5s
    order
}

# Bank exports its member file while its connection file lists a forwarded port.
admission_with_a_forwarded_port() {
    ordain network init-member bank --org bank:bank.test --nodes "$(spare 1)"
    ordain network init-member shop --org shop:shop.test --nodes "$(spare 2)"
    (cd bank && ordain network assemble ../shop/shop.json --output ../mychannel.block)
    for member in bank shop; do
        start_node $member/orderer1
        (cd $member && ordain network join ../mychannel.block ../bank/bank.json ../shop/shop.json --timeout 2m)
    done
    cd shop
    order
    ordain channel create second --without bank --plan second.plan
    ordain config submit second.plan --yes
    ordain config add-member ../bank/bank.json --channel second --dry-run
    (cd ../bank && sed -i "s/$(spare 1)/$(spare 3)/" connection.json && ordain network export)
    refused "may not reach $(spare 3)" ordain config add-member ../bank/bank.json --channel second --dry-run
}
