#!/usr/bin/env bash
# Tests how the clients/python and clients/node packages verify blocks, configs and proofs.
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")
node=$(dirname "$(lib/build.sh node)")
works "block verification in Python" "$python/python" lib/trust.py
works "block verification in Node.js" env NODE_PATH="$node/node_modules" node lib/trust.js
works "proofs in both packages" env NODE_PATH="$node/node_modules" "$python/python" lib/proofs.py
