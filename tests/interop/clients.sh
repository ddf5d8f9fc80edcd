#!/usr/bin/env bash
# Tests the clients/python and clients/node packages: transactions submitted while nodes are killed appear in the
# chain exactly once, with the IDs reported in advance.
source lib/check.sh

count=24
network=$INTEROP_FOLDER/clients
nodes=()
trap 'kill -KILL "${nodes[@]}" 2>/dev/null || true; echo "checks: $checks"' EXIT

# start NUMBER
start() {
    (cd "$network/orderer$1" && exec "$INTEROP_ORDERER" 2>>stderr.log >>stdout.log) &
    nodes[$1]=$!
}

# committed LANGUAGE NUMBER : waits until NUMBER of the client's transactions are in blocks.
committed() {
    local tenths
    for ((tenths = 0; tenths < 300; tenths++)); do
        (($(grep -c '^committed' "$network/$1.log") >= $2)) && return
        sleep 0.1
    done
    failed "$1 did not have $2 transactions in blocks within 30 s: $(tail -5 "$network/$1.log")"
}

python=$(dirname "$(lib/build.sh python)")
node=$(dirname "$(lib/build.sh node)")
read -ra port <<<"$(node lib/free-ports.js 3)"
works "a network" "$INTEROP_ORDAIN" network init "$network" \
    --nodes "127.0.0.1:${port[0]},127.0.0.1:${port[1]},127.0.0.1:${port[2]}"
for number in 1 2 3; do start "$number"; done
works "the join" timeout 30 bash -c "until '$INTEROP_ORDAIN' channel join -c '$network/connection.json'; do sleep 0.2; done"
# Keeps submissions in flight while the nodes are killed.
works "slow blocks" "$INTEROP_ORDAIN" config set-batch --timeout 2s --yes -c "$network/connection.json"

"$python/python" lib/clients.py "$network/connection.json" $count \
    >"$network/python.log" 2>&1 &
clients=($!)
NODE_PATH=$node/node_modules node lib/clients.js "$network/connection.json" $count \
    >"$network/node.log" 2>&1 &
clients+=($!)

# Both clients start with the first node. It is restarted before the next one is killed, to keep a majority.
for number in 1 2; do
    for client in python node; do committed $client $((number * 8)); done
    kill -KILL "${nodes[number]}"
    sleep 2
    start "$number"
done

for client in "${clients[@]}"; do wait "$client" || failed "a client: $(tail -5 "$network"/*.log)"; done
works "the chain" "$INTEROP_ORDAIN" deliver -c "$network/connection.json" --json
for client in python node; do
    equal "submissions of $client" "$(grep '^submitted' "$network/$client.log")" "submitted $count"
    while read -r _ tx_id text; do
        found=$(grep -o "\"tx_id\":\"[0-9a-f]*\"[^}]*\"data\":\"$(printf '%s' "$text" | base64 -w0)\"" <<<"$output" | cut -d'"' -f4)
        equal "transactions with $text" "$found" "$tx_id"
    done < <(grep '^signed' "$network/$client.log")
done
