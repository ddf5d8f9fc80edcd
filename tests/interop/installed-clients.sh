#!/usr/bin/env bash
# Tests clean installs of the Python wheel and the Node.js tarball: they exit cleanly, fail over past a pruned node, pick the
# matching key from a keystore, and sign with every key type that orderers accept.
source lib/check.sh

network=$INTEROP_FOLDER/installed
organisation=$network/crypto/peerOrganizations/org1.example.com
nodes=()
trap 'kill -KILL "${nodes[@]}" 2>/dev/null || true; echo "checks: $checks"' EXIT

# variant NAME STATEMENT : writes NAME.json, the connection file after a JavaScript statement has changed `file`.
variant() {
    node -p "const file = require('$network/connection.json'); $2; JSON.stringify(file)" >"$network/$1.json"
}

# identity NAME OPENSSL_OPTION... : writes a connection file for a new user, whose keystore also has an older key and other files.
identity() {
    local name=$1 msp=$network/$1
    shift
    mkdir -p "$msp/signcerts" "$msp/keystore/0-folder"
    echo "not a key" >"$msp/keystore/.DS_Store"
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$msp/keystore/1-old_sk"
    openssl genpkey -quiet "$@" -out "$msp/keystore/2-new_sk"
    openssl req -new -key "$msp/keystore/2-new_sk" -subj "/OU=client/CN=$name" |
        openssl x509 -req -CA "$organisation"/ca/*-cert.pem -CAkey "$organisation"/ca/*_sk -set_serial "$RANDOM" -days 1 \
            -extfile <(echo keyUsage=digitalSignature) -out "$msp/signcerts/cert.pem"
    variant "$name" "file.identity.msp = '$name'"
}

python=$(dirname "$(lib/build.sh python)")/python
project=$(dirname "$(lib/build.sh node)")
read -ra port <<<"$(node lib/free-ports.js 2)"
works "a network" "$INTEROP_ORDAIN" network init "$network" --nodes "127.0.0.1:${port[0]},127.0.0.1:${port[1]}"
for number in 1 2; do
    (cd "$network/orderer$number" && ORDERER_FILELEDGER_SEGMENTSIZE='4 KB' exec "$INTEROP_ORDERER" >log 2>&1) &
    nodes+=($!)
done
for curve in P-224 P-256 P-384 P-521 secp256k1; do
    identity $curve -algorithm EC -pkeyopt ec_paramgen_curve:$curve
done
identity RSA -algorithm RSA
# With the genesis block, a client would learn of the second node, which keeps its blocks.
variant pruned 'file.orderers.length = 1; delete file.genesis'
works "the join" timeout 30 bash -c "until '$INTEROP_ORDAIN' channel join -c '$network/connection.json'; do sleep 0.2; done"
for _ in 1 2 3 4 5 6; do
    printf '%5000s\n' x | "$INTEROP_ORDAIN" broadcast -c "$network/connection.json" --acknowledge committed
done
works "pruning the first node" "$INTEROP_ORDAIN" channel prune mychannel -c "$network/pruned.json" --older-than 0s --last-copy

works "the Python package" "$python" lib/installed.py "$network"
cp lib/installed.mjs "$project"
works "the Node.js package" node "$project/installed.mjs" "$network"

# A deadlock at exit depends on timing, so this runs several times.
for _ in 1 2 3; do
    works "Python exits without close()" timeout 30 "$python" -c \
        "from ordain_client import Client; client = Client('$network/connection.json'); print(client.submit('x'))"
    matches "it prints only the id" "${output//$'\n'/ }" '^[0-9a-f]{64}$'
done
works "Node.js exits without close()" timeout 30 env -C "$project" node -e \
    "new (require('ordain-client').Client)('$network/connection.json').submit('x').then(console.log)"
matches "it prints only the id" "${output//$'\n'/ }" '^[0-9a-f]{64}$'

# readme PACKAGE LANGUAGE : prints the program in a package's README, with the path of the running quickstart.
readme() {
    sed -n "/^\`\`\`$2\$/,/^\`\`\`\$/p" "../../clients/$1/README.md" | sed "1d; \$d; s|ordain-quickstart|$INTEROP_QUICKSTART|"
}

works "the Python README" "$python" -c "$(readme python python)"
matches "its proof" "${output##*$'\n'}" 'invoice 17'
works "the Node.js README" env -C "$project" node --input-type=module -e "$(readme node js)"
matches "its proof" "${output##*$'\n'}" 'invoice 17'
