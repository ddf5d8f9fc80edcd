#!/usr/bin/env bash
# Tests that clients/python and clients/node verify the chains and proofs of a channel with a faulty administrator.
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")
node=$(dirname "$(lib/build.sh node)")
chains=("$INTEROP_FOLDER"/administrator/*.json)
works "chains in Python" "$python/python" lib/administrator.py "${chains[@]}"
works "chains in Node.js" env NODE_PATH="$node/node_modules" node lib/administrator.js "${chains[@]}"
