# The members bank, shop and audit. Only bank and shop are in the channel `second`, and bank has the CAs under test.
ROOT=$PWD
PLAN=$ROOT/nodes.plan
GENESIS=$ROOT/mychannel.block
CSR=
export ORDERER_GENERAL_CERTRELOADINTERVAL=200ms ORDERER_GENERAL_CLUSTER_REPLICATIONRETRYTIMEOUT=1s

as_member() { cd "$ROOT/$1"; }
spare() { echo "$NODES" | cut -d , -f "$1"; }
await_ready() { until ordain status --once > "$ROOT/status.log" 2>&1; do sleep 0.2; done; }

# refused TEXT COMMAND...
refused() {
    text=$1
    shift
    if "$@" > "$ROOT/refused.log" 2>&1 || ! grep -q -e "$text" "$ROOT/refused.log"; then
        cat "$ROOT/refused.log"
        return 1
    fi
}

use_rsa_cas() {
    CSR=--csr
    for kind in ca tlsca; do
        openssl req -x509 -newkey rsa:2048 -noenc -subj "/CN=$kind" -days 900 -keyout "$ROOT/$kind.key" -out "$ROOT/$kind.pem" 2> /dev/null
    done
}

install_certificates() {
    [ -n "$CSR" ] || return 0
    for file in requests/*/*.csr; do
        ca=$ROOT/$(basename "$(dirname "$file")")
        openssl x509 -req -in "$file" -CA "$ca.pem" -CAkey "$ca.key" -days 365 -copy_extensions copy -out "$file.pem" 2> /dev/null
    done
    ordain network export --certificates requests ../ca.pem ../tlsca.pem
    rm -r requests
}

# Adds --csr, as the page's introduction prescribes.
ordain() {
    if [ "$1 ${2:-}" = 'network add-node' ] && [ "$PWD" = "$ROOT/bank" ]; then set -- "$@" $CSR; fi
    command ordain "$@"
}

# found CONSENSUS
found() {
    ordain network init-member bank --org bank:bank.test --nodes "$(spare 1)" $CSR
    ordain network init-member shop --org shop:shop.test --nodes "$(spare 2-4)"
    ordain network init-member audit --org audit:audit.test --nodes 0
    as_member bank
    install_certificates
    HASH=$(ordain network assemble ../shop/shop.json --consensus "$1" --output "$GENESIS" | sed -n 's/^genesis hash: //p')
    for NODE_DIR in "$ROOT"/*/orderer?; do systemctl start orderer; done
    for member in shop bank; do
        as_member $member
        ordain network join "$GENESIS" ../bank/bank.json ../shop/shop.json --consensus "$1" --timeout 2m
    done
    order
    ordain channel create second --plan "$PLAN"
    (as_member shop && ordain config submit "$PLAN" --sign --yes)
    ordain config submit "$PLAN" --yes
    order --channel second
    ordain config add-member ../audit/audit.json --read-only --output "$PLAN"
    (as_member shop && ordain config submit "$PLAN" --sign --yes)
    (as_member audit && ordain network join "$GENESIS" --hash "$HASH")
    ordain network add-user alice $CSR
    install_certificates
}

# lists CHANNEL ADDRESS: as a consenter and as an endpoint.
lists() {
    ordain config fetch --channel "$1" > "$ROOT/config.json"
    grep -q "\"port\": ${2#*:}\b" "$ROOT/config.json" && grep -q "\"$2\"" "$ROOT/config.json"
}

# check_nodes NEW OLD: the channels and the files of bank have the first node, and not the second.
check_nodes() {
    for channel in mychannel second; do
        lists $channel "$1"
        if lists $channel "$2" || grep "\"$2\"" "$ROOT/config.json"; then return 1; fi
        order --channel $channel -c users/alice/connection.json
    done
    for file in connection.json connection-second.json users/alice/connection.json bank.json; do
        grep -q "\"$1\"" $file
        if grep "\"$2\"" $file; then return 1; fi
    done
    ordain config update-member --output ../unchanged 2>&1 | grep 'nothing to change'
    [ ! -e ../unchanged ]
}

# leave_second_channel NODE: bank keeps its only node in the first channel, and its file then gives no plan.
leave_second_channel() {
    ordain config update-member --remove "$1" --channels second --output "$PLAN"
    (as_member shop && ordain config sign "$PLAN")
    ordain config submit "$PLAN" --yes
    grep -q "\"$1\"" connection.json
    ordain config update-member --dry-run > ../unchanged.log 2>&1
    grep 'no nodes in second' ../unchanged.log
    grep 'nothing to change' ../unchanged.log
}

# select_node NUMBER ADDRESS
select_node() {
    NODE_DIR=$PWD/orderer$1
    NODE=$2
}

found_alone() {
    ordain network init net --nodes "$(spare 1-3)"
    as_member net
    for NODE_DIR in "$PWD"/orderer?; do systemctl start orderer; done
    ordain channel join --timeout 2m
    order
    ordain channel create second
    refused 'has no node at' ordain config update-member --remove 127.0.0.1:1 --yes
}

# is_revoked NODE_DIR
is_revoked() {
    for channel in mychannel second; do
        echo x | refused 'revoked' ordain broadcast --channel $channel --msp "$1/msp" --msp-id OrdererMSP
    done
}

# Node 3 has a renewed certificate. It leaves one channel first, and keeps its access until it leaves the other.
retire_node() {
    select_node 3 "$(spare 3)"
    cp -rL orderer3 ../before-renewal
    ordain crypto renew orderer3
    ordain config update-member --remove "$NODE" --channels second --yes > ../left.log 2>&1
    if grep 'revocation\|last step' ../left.log; then return 1; fi
    order --msp orderer3/msp --msp-id OrdererMSP
    mv crypto/ordererOrganizations/*/ca ../offline
    ordain config update-member --remove "$NODE" --dry-run > ../offline.log 2>&1
    tail -n 1 ../offline.log | grep 'last step: .* ordain config revoke OrdererMSP'
    mv ../offline "$(echo crypto/ordererOrganizations/*)/ca"
    ordain config update-member --remove "$NODE" --yes
    is_revoked orderer3
    is_revoked ../before-renewal
    ls crypto/ordererOrganizations/*/msp/crls/*
    ordain config update-member --remove "$NODE" --yes > ../repeated.log 2>&1
    grep 'nothing to change' ../repeated.log
    if grep 'last step' ../repeated.log; then return 1; fi
    ordain channel create third
    echo x | refused revoked ordain broadcast --channel third --msp orderer3/msp --msp-id OrdererMSP
}

# Node 4 has never been a consenter.
discard_node() {
    ordain network add-node --address "$(spare 4)" --only-files
    ordain config update-member --remove "$(spare 4)" --output "$PLAN"
    ordain config submit "$PLAN" --yes
    is_revoked orderer4
    if grep "$(spare 4)" connection.json; then return 1; fi
}

# Neither a move nor the removal of a node whose identity another node uses revokes anything.
keep_used_certificates() {
    select_node 2 "$(spare 2)"
    ordain network add-node --address "$(spare 4)" --move "$NODE"
    systemctl restart orderer
    ordain config update-member --remove "$NODE" --yes > ../moved.log 2>&1
    await_ready
    select_node 1 "$(spare 1)"
    ORDERER_GENERAL_LOCALMSPDIR=$PWD/orderer3/msp systemctl restart orderer
    await_ready
    ordain config update-member --remove "$(spare 3)" --yes > ../shared.log 2>&1
    grep 'its enrolment key is still in use' ../shared.log
    if grep 'revocation list\|last step' ../moved.log || grep 'revocation list' ../shared.log; then return 1; fi
    order
}

# Another machine takes over the address of node 3.
reuse_address() {
    select_node 3 "$(spare 3)"
    systemctl stop orderer
    ordain network add-node --address "$NODE" --replace
    select_node 4 "$NODE"
    systemctl start orderer
    refused 'has a different key' ordain config update-member --yes
    ordain config update-member --add "$NODE" --yes
    on_node 3
    await_info 'raft member 4'
    is_revoked orderer3
}

# The first plan cannot revoke the old node, which is then no longer a consenter.
replace_without_the_ca_first() {
    select_node 3 "$(spare 3)"
    systemctl stop orderer
    ordain network add-node --address "$NODE" --replace
    select_node 4 "$NODE"
    systemctl start orderer
    mv crypto/ordererOrganizations/*/ca/priv_sk ../offline
    ordain config update-member --add "$NODE" --yes 2>&1 | grep 'last step'
    mv ../offline "$(echo crypto/ordererOrganizations/*/ca)/priv_sk"
    ordain config update-member --add "$NODE" --yes
    is_revoked orderer3
    order --msp orderer4/msp --msp-id OrdererMSP
}

# The node that the newest update has added is replaced too.
reuse_address_again() {
    select_node 4 "$(spare 3)"
    systemctl stop orderer
    ordain network add-node --address "$NODE" --replace
    select_node 5 "$NODE"
    systemctl start orderer
    ordain config update-member --add "$NODE" --yes
    on_node 3
    await_info 'raft member 5'
}

# Node 2 moves to another port, at first without its data.
move_node() {
    select_node 2 "$(spare 2)"
    ordain network add-node --address "$(spare 4)" --move "$NODE"
    systemctl stop orderer
    mv orderer2/data ../data
    systemctl start orderer
    refused "does not have that consenter's data" ordain config update-member --yes
    systemctl stop orderer
    rm -r orderer2/data
    mv ../data orderer2/data
    systemctl start orderer
    ordain config update-member --yes
    on_node 2
    await_info 'raft member 2'
    await_ready
}

# A copy of node 1 runs at another port, while the original still votes.
copy_node() {
    select_node 1 "$(spare 1)"
    systemctl stop orderer
    cp orderer1/orderer.yaml ../original.yaml
    refused 'must restart' ordain network add-node --address "$(spare 5)" --move "$NODE"
    ordain network add-node --address "$(spare 5)" --move "$NODE" --peers-restarted
    cp -r orderer1 orderer9
    cp ../original.yaml orderer1/orderer.yaml
    systemctl start orderer
    select_node 9 "$(spare 5)"
    systemctl start orderer
    refused 'would get the ID of consenter' ordain config update-member --yes
}

# Bank has signed only the first step of a plan, so submit shows it the complete review.
append_step() {
    as_member shop
    ordain config update-member --remove "$(spare 3)" --remove "$(spare 4)" --channels mychannel --output "$PLAN"
    as_member bank
    cp "$PLAN" ../signed.plan
    ordain config sign ../signed.plan
    { head -n 4 ../signed.plan && tail -n +5 "$PLAN"; } > ../mixed.plan
    refused '^== mychannel, step 2' ordain config submit ../mixed.plan --yes
}

admit_again() {
    as_member shop
    cp shop.json ../outdated.json
    # The node stays in the other channel, so no revocation changes the MSP.
    ordain config update-member --remove "$(spare 4)" --channels mychannel --output "$PLAN"
    (as_member bank && ordain config sign "$PLAN")
    ordain config submit "$PLAN" --yes
    refused 'has changed its nodes' ordain config add-member ../outdated.json --dry-run
}

# The auditor lacks the genesis block of `second`, so the nodes of the others could have invented that channel.
join_unknown_channel() {
    as_member audit
    ordain network add-node --address "$(spare 5)" --only-files
    select_node 1 "$(spare 5)"
    systemctl start orderer
    (as_member shop && ordain config add-member ../audit/audit.json --channel second --output "$PLAN")
    (as_member bank && ordain config submit "$PLAN" --sign --yes)
    refused 'your node was not joined' ordain config submit "$PLAN" --yes
    cp ../bank/second.block .
    ordain config submit "$PLAN" --yes
}

# The members bank and shop have one Raft node each.
found_pair() {
    ordain network init-member bank --org bank:bank.test --nodes "$(spare 1)"
    ordain network init-member shop --org shop:shop.test --nodes "$(spare 2)"
    as_member bank
    ordain network assemble ../shop/shop.json --output "$GENESIS"
    for member in shop bank; do
        as_member $member
        on_node 1
        systemctl start orderer
        ordain network join "$GENESIS" ../bank/bank.json ../shop/shop.json --timeout 2m
    done
    order
}

needed_node_cannot_move() {
    cp connection.json ../before.json
    refused "update-member --remove $NODE" ordain network add-node --move "$NODE" --address "$(spare 3)"
    cmp connection.json ../before.json
    sed "s/$NODE/$(spare 3)/" bank.json > ../moved.json
    refused 'no move was requested' ordain config update-member ../moved.json --dry-run
    refused 'a quorum requires 2' ordain config update-member ../moved.json --add "$(spare 3)" --dry-run
}

# Neither member can ask the other's admin listener.
last_copy_is_reported() {
    for _ in $(seq 12); do printf '%05000d\n' 0 | ordain broadcast --acknowledge committed; done
    until refused 'only one copy' ordain channel prune mychannel --older-than 0s; do sleep 0.2; done
    ordain channel prune mychannel --older-than 0s --last-copy | grep 'are pruned'
    for member in bank shop; do
        as_member $member
        refused "only one copy .* on $(spare 2)" ordain doctor
    done
    refused 'last copy of its blocks from block 1' ordain channel remove mychannel --yes
    ordain channel remove mychannel --yes --last-copy
}

dead_node_is_one_problem() {
    systemctl stop orderer
    until refused '^ *- .*does not answer' ordain doctor && grep '^1 problem, 0 warnings' ../refused.log; do sleep 0.2; done
}

# A sole node gets a mistyped address first.
corrected_move() {
    NODES=$(spare 1) start_network
    systemctl stop orderer
    ordain network add-node --move "$NODE" --address "$1" 2> ../warnings
    grep 'cannot check' ../warnings
    ordain network add-node --move "$1" --address "$2"
    systemctl start orderer
    until ordain config fetch > ../config.json; do sleep 0.2; done
    ordain config update-member --yes
    lists mychannel "$2"
    [ "$(address address '')" = "$2" ]
}

# Only the moved node's admin listener can confirm the move, also in a repeated command.
move_with_replace_consenter() {
    select_node 2 "$(spare 2)"
    cp connection.json before.json
    ordain network add-node --address "$(spare 4)" --move "$NODE"
    systemctl restart orderer
    on_node 2
    await_info 'raft member 2'
    move="ordain config replace-consenter $(spare 2) $(spare 4) --yes"
    refused 'cannot confirm' $move -c before.json
    lists mychannel "$(spare 2)"
    $move
    refused 'To go back' $move -c before.json --timeout 1s
    $move
}

# Bank keeps the genesis block, and its node keeps the ledger.
revoke_after_leaving_second_channel() {
    (as_member shop && ordain config remove-member bank --channel second --output "$PLAN")
    ordain config sign "$PLAN"
    (as_member shop && ordain config submit "$PLAN" --yes)
    until ordain config revoke bank --user alice --yes 2> ../warnings; do sleep 0.2; done
    grep 'skipping channel second' ../warnings
}
