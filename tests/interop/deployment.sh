# A scripted deployment: environment variables that override the sample settings, curl instead of osnadmin, and the log
# messages that such scripts wait for, in order (docs/spec/dropin.md §1 to §3).
source lib/check.sh
source lib/node.sh

ports 3
admin=https://127.0.0.1:${port[1]}
channels=$admin/participation/v1/channels
channel=raft-one
start() {
    launch deployment ORDERER_GENERAL_LISTENPORT="${port[0]}" ORDERER_GENERAL_TLS_ENABLED=true \
        ORDERER_ADMIN_LISTENADDRESS="127.0.0.1:${port[1]}" ORDERER_ADMIN_TLS_ENABLED=true \
        ORDERER_ADMIN_TLS_PRIVATEKEY="$own_node/tls/server.key" \
        ORDERER_ADMIN_TLS_CERTIFICATE="$own_node/tls/server.crt" \
        ORDERER_ADMIN_TLS_ROOTCAS="[$own_ca]" ORDERER_ADMIN_TLS_CLIENTROOTCAS="[$own_ca]" \
        ORDERER_OPERATIONS_LISTENADDRESS="127.0.0.1:${port[2]}"
}

# orders BLOCKS : sends a prepared envelope until it is accepted, after which the node has BLOCKS blocks.
orders() {
    local tries
    for ((tries = 0; tries < 60; tries++)); do
        broadcast "$vectors/envelopes/revoked-not-in-this-channel.pb"
        # Field 1 of the response is 200 (SUCCESS). On 503, retry after a second.
        [[ $hex == *08c801* ]] && break
        sleep 1
    done
    matches "response to an envelope" "$hex" '08c801'
    for ((tries = 0; tries < 100; tries++)); do
        rest "$channels/$channel" "${as_operator[@]}"
        [[ $body == *'"height":'"$1"* ]] && break
        sleep 0.1
    done
    matches "height" "$body" "\"height\":$1[,}]"
}

start
wait_for_log 'Registrar initializing without a system channel'
wait_for_log 'Beginning to serve requests'

rest "$channels" "${as_operator[@]}"
equal "status of the list" "$status" 200
fails "no channel is listed" grep -q '"name"' <<<"$body"
rest "$channels" "${as_operator[@]}" --form "config-block=@$vectors/blocks/$channel.block"
equal "status of the join" "$status" 201
matches "body of the join" "$body" '"consensusRelation":"consenter","status":"active","height":1[,}]'
wait_for_log "Raft leader changed: 0 -> 1 channel=$channel node=1" 60
wait_for_log "Start accepting requests as Raft leader at block [0] channel=$channel node=1" 60
rest "$channels" "${as_operator[@]}" --form "config-block=@$vectors/blocks/$channel.block"
equal "status of a second join" "$status" 405
equal "text of a second join" "$body" '{"error":"cannot join: channel already exists"}'
orders 2

for id in newest oldest config 1; do
    rest "$channels/$channel/blocks/$id" "${as_operator[@]}"
    equal "status of block $id" "$status" 200
done
broadcast "$vectors/envelopes/empty-channel.pb"
# 400, with the text that the peer CLI shows after "got unexpected status: BAD_REQUEST -- ".
matches "response to an envelope for an unknown channel" "$hex" '089003'
matches "its text" "$(tr -d '\0' <"$INTEROP_FOLDER/broadcast.answer")" 'channel'

kill -USR1 "$pid"
wait_for_log 'Received signal: 10 (user defined signal 1)'
wait_for_log 'Go routines report'
ends TERM
wait_for_log 'Received signal: 15 (terminated)'

# Restart immediately with the same ports and directories.
start
wait_for_log 'Registrar initializing without a system channel, number of application channels: 1, with 1 consensus.Chain(s) and 0 follower.Chain(s)'
wait_for_log 'Beginning to serve requests'
wait_for_log "Raft leader changed: 0 -> 1 channel=$channel node=1" 60
wait_for_log "Start accepting requests as Raft leader at block [1] channel=$channel node=1" 60
orders 3
kill -KILL "$pid"
wait "$pid" 2>/dev/null || true
start
wait_for_log 'Beginning to serve requests'
orders 4

rest "$channels/$channel" "${as_operator[@]}" --request DELETE
equal "status of the removal" "$status" 204
for ((tenths = 0; tenths < 10; tenths++)); do
    rest "$channels" "${as_operator[@]}"
    [[ $body == *'"name"'* ]] || break
    sleep 0.1
done
fails "no channel is listed a second later" grep -q '"name"' <<<"$body"
rest "$channels/$channel" "${as_operator[@]}"
equal "text after the removal" "$body" '{"error":"channel does not exist"}'
rest "$channels" "${as_operator[@]}" --form "config-block=@$vectors/blocks/$channel.block"
equal "status of joining again in the same process" "$status" 201
orders 2
ends TERM
fails "no line of level ERRO" grep -F ERRO "$log"
