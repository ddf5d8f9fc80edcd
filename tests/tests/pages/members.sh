# Four organisations with the addresses in NODES. The first three found a channel.
ROOT=$PWD
PLAN=$ROOT/change.plan
MEMBER=$ROOT/org4/Org4MSP.json
GENESIS=$ROOT/mychannel.block
export ORDERER_GENERAL_CERTRELOADINTERVAL=200ms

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

# Keys beside and inside certificate files, which a CA replacement must keep.
add_application() {
    mkdir app
    cp crypto/*/*/users/User1*/tls/ca.crt crypto/*/*/users/User1*/msp/keystore/priv_sk app
    cat crypto/*/*/users/User1*/tls/client.* > app/both.pem
}

check_application() {
    cmp crypto/*/*/users/User1*/msp/keystore/priv_sk app/priv_sk
    cat crypto/*/*/users/User1*/tls/client.* | cmp - app/both.pem
}

# Another member lists the TLS CA of the leaving member as its own.
claim_leaving_nodes() {
    as_member 3
    cp -r crypto/*/*/msp ../claiming
    cp ../org4/orderer1/tls/ca.crt ../claiming/tlscacerts
    ordain config set-org-msp Org3MSP --org-msp ../claiming --yes
    refused 'stays although Org4MSP leaves' config remove-member Org4MSP --dry-run
    ordain config remove-member Org4MSP --dry-run --allow-lockout 2>&1 | grep 'stays although Org4MSP leaves'
    ordain config set-org-msp Org3MSP --org-msp crypto/*/*/msp --yes
}

# Prints the plan for a channel with a previous hash in its genesis block.
with_previous_hash() {
    block=$(sed -n 's/.*"genesis": "\(.*\)".*/\1/p' "$PLAN" | base64 -d | ordain decode --type common.Block |
        sed 's/"previous_hash": *[^, ]*/"previous_hash": "AAAA"/' | ordain encode --type common.Block | base64 | tr -d '\n')
    echo "{\"plan\": \"channel/1\", \"from\": \"mychannel\", \"genesis\": \"$block\", \"signatures\": []}"
}

# change_own_policy MSPID NAME [RULE]: also raises the version of the member's group if the policy is new.
change_own_policy() { ordain config set-policy "/Channel/Orderer/$1/$2" "${3:-OR('$1.admin')}" --yes --allow-lockout > /dev/null; }

# obstruct MSPID: lists the first member's TLS CA, and grows until no update that keeps the member's groups fits.
obstruct() {
    cp -r crypto/*/*/msp ../claiming
    cp ../org1/orderer1/tls/ca.crt ../claiming/tlscacerts
    ordain config set-org-msp "$1" --org-msp ../claiming --yes
    change_own_policy "$1" Padding "OR($(seq 1500 | sed "s/.*/'$1.admin'/" | paste -sd,))"
    bytes=$(ordain config fetch --format protobuf | wc -c)
    ordain config set-batch --absolute-bytes $((bytes + 5000)) --preferred-bytes 1000 --allow-lockout --output ../limit
    (as_member 1 && ordain config sign ../limit --allow-lockout && ordain config submit ../limit --yes --allow-lockout)
}
