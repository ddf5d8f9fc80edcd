# shellcheck shell=bash
# Common checks for all programs in `examples`. Source this file after check.sh.

output='' # output of the last command, set by `works`
crypto=$INTEROP_CRYPTO
orderers=$crypto/ordererOrganizations/example.com
operator=$orderers/users/Admin@example.com/tls

# connect CHANNEL ORGANISATION : writes a connection file for the user of an organisation, and prints its path.
connect() {
    local file=$INTEROP_FOLDER/$1-$2.json organisation=${2,,}.example.com
    cat >"$file" <<JSON
{
  "channel": "$1",
  "genesis": "$1.block",
  "identity": {
    "msp_id": "$2MSP",
    "msp": "crypto/peerOrganizations/$organisation/users/User1@$organisation/msp"
  },
  "tls": { "ca": "crypto/ordererOrganizations/example.com/tlsca/tlsca.example.com-cert.pem" },
  "orderers": [ { "address": "$INTEROP_OPEN" } ]
}
JSON
    echo "$file"
}

# submits WHO FILE PROGRAM : checks that the program submits a text as the connection file's identity and prints it
# last, with its block number.
submits() {
    local who=$1 file=$2 program=$3 text="hello from $1" tx_id block
    works "$who submits and follows" timeout 30 "$program" "$file" "$text"
    tx_id=$(sed -n 's/^submitted \([0-9a-f]\{64\}\)$/\1/p' <<<"$output")
    block=$(tail -1 <<<"$output" | sed -n "s/^block \([0-9]*\): $text\$/\1/p")
    matches "block and id that $who shows" "$block $tx_id" '^[0-9]+ [0-9a-f]{64}$'
    works "block $block verifies" "$INTEROP_ORDAIN" deliver -c "$file" --from "$block" --to "$block" --json
    matches "the transaction of $who in block $block" "$output" "\"tx_id\":\"$tx_id\".*\"data\":\"$(printf '%s' "$text" | base64 -w0)\""
}

# example LANGUAGE : runs the example with both key types, after a block that exceeds gRPC's default size limit.
example() {
    local program channel=example-$1 organisation
    program=$(lib/build.sh "$1")
    works "a genesis block" "$INTEROP_ORDAIN" genesis --channel "$channel" --crypto "$crypto" \
        --output "$INTEROP_FOLDER/$channel.block" --node "orderer0.example.com=$INTEROP_OPEN" --batch-timeout 100ms
    works "the join" "$INTEROP_ORDAIN" channel join --block "$INTEROP_FOLDER/$channel.block" \
        --admin "$INTEROP_OPEN_ADMIN" --ca "$operator/ca.crt" --client-cert "$operator/client.crt" --client-key "$operator/client.key"
    head -c 5000000 /dev/zero | tr '\0' x >"$INTEROP_FOLDER/large"
    works "a large transaction" "$INTEROP_ORDAIN" broadcast -c "$(connect "$channel" Org1)" --acknowledge committed \
        "$INTEROP_FOLDER/large"
    for organisation in Org1 Org2; do
        submits "$organisation" "$(connect "$channel" "$organisation")" "$program"
    done
    submits "the quickstart's user" "$INTEROP_QUICKSTART/connection.json" "$program"
}

# on_clusters LANGUAGE [killed-leader] : runs the example against its own Raft and BFT clusters.
on_clusters() {
    local program consensus
    program=$(realpath "$(lib/build.sh "$1")")
    for consensus in etcdraft bft; do
        works "the example on $consensus" python3 -B lib/conditions/examples.py "$program" "$consensus" "${@:2}"
    done
}
