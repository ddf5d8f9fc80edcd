#!/usr/bin/env bash
# Runs the outbox examples of docs/applications/retries.md in all three languages, with random kills and node restarts.
# Without INTEROP_LONG_OUTBOX, there are few kills, and only BFT gets more traffic than its history holds.
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")/python
NODE_PATH=$(dirname "$(lib/build.sh node)")/node_modules
INTEROP_SDK=$(dirname "$(lib/build.sh rust)")/conditions
export NODE_PATH INTEROP_SDK

raft=(6) bft=(3 overflow)
[[ -z ${INTEROP_LONG_OUTBOX:-} ]] || raft=(90 overflow) bft=(90 overflow)
works "the outbox on Raft" "$python" -B lib/conditions/outbox.py etcdraft "${raft[@]}"
works "the outbox on BFT" "$python" -B lib/conditions/outbox.py bft "${bft[@]}"
