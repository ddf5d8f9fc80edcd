#!/usr/bin/env bash
# Runs the table of conditions in docs/spec/clients.md against the SDK, `ordain`, Python and Node.js. Without
# INTEROP_ALL_CONDITIONS, runs only some of the rows that need no timeouts.
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")/python
NODE_PATH=$(dirname "$(lib/build.sh node)")/node_modules
INTEROP_SDK=$(dirname "$(lib/build.sh rust)")/conditions
export NODE_PATH INTEROP_SDK

raft=(no_channel maintenance expired cancelled positions saved_restored follower_killed follower_restored follower_replayed)
bft=(closed_connection saved_revoked follower_restored)
[[ -z ${INTEROP_ALL_CONDITIONS:-} ]] || raft=() bft=()
works "failover on Raft" "$python" -B lib/conditions/failover.py etcdraft
[[ -z ${INTEROP_ALL_CONDITIONS:-} ]] || works "failover on BFT" "$python" -B lib/conditions/failover.py bft replaced_ca
works "the table on Raft" "$python" -B lib/conditions/table.py etcdraft "${raft[@]}"
works "the table on BFT" "$python" -B lib/conditions/table.py bft "${bft[@]}"
works "revocation lists on BFT" "$python" -B lib/conditions/revocation.py bft
[[ -z ${INTEROP_ALL_CONDITIONS:-} ]] || works "revocation lists on Raft" "$python" -B lib/conditions/revocation.py etcdraft
works "a consortium on Raft" "$python" -B lib/conditions/consortium.py etcdraft
[[ -z ${INTEROP_ALL_CONDITIONS:-} ]] || works "a consortium on BFT" "$python" -B lib/conditions/consortium.py bft
