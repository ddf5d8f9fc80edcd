#!/usr/bin/env bash
# The node and the agent run as one user, and their clients as that user, as root and as another user.
set -euxo pipefail
trap 'jobs -p | xargs -r kill; wait' EXIT
own=(setpriv --reuid 61001 --regid 61001 --clear-groups)
other=(setpriv --reuid 61002 --regid 61002 --clear-groups)
admin=127.0.0.1:7353 operations=127.0.0.1:7354 gateway=127.0.0.1:9375

# The build directory may be private.
chmod 755 .
install -D --target-directory bin "$(command -v orderer)" "$(command -v ordain-agent)"
PATH=$PWD/bin:$PATH
ordain network init net --agents=9370 --nodes 127.0.0.1:7350
chown -hR 61001:61001 net
chmod 755 net
cd net

status() { "$@" --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' || true; }
# responds STATUS COMMAND...
responds() { [[ $(status "${@:2}") == "$1" ]]; }
eventually() { until "$@"; do ((SECONDS < 300)) && sleep 0.2 || return; done; }

# start_node VARIABLE=VALUE...
start_node() {
    [[ ! ${node:-} ]] || { kill "$node" && wait "$node"; }
    env --chdir orderer1 ORDERER_{ADMIN,OPERATIONS}_TLS_ENABLED=false ORDERER_METRICS_PROVIDER=prometheus "$@" "${own[@]}" orderer &
    node=$!
    eventually responds 200 curl $operations/readyz
}

channels=$admin/participation/v1/channels
start_node
responds 201 "${own[@]}" curl "$channels" --form config-block=@genesis.block
responds 200 curl "$channels/mychannel/blocks/0"
responds 403 curl "$channels/mychannel" --request DELETE --header 'Origin: https://site.example'
responds 403 curl "$channels/mychannel/blocks/0" --header 'Host: site.example'
responds 403 "${other[@]}" curl "$channels/mychannel/blocks/0"
responds 403 "${other[@]}" curl "$channels/mychannel" --request DELETE
responds 403 "${other[@]}" curl $admin/participation/v1/keys
responds 403 "${other[@]}" curl $operations/logspec --request PUT --data '{"spec":"fatal"}'
responds 204 "${own[@]}" curl $operations/logspec --request PUT --data '{"spec":"info"}'
for path in healthz 'readyz?verbose' metrics; do eventually responds 200 "${other[@]}" curl "$operations/$path"; done

# In a user namespace that maps no user, the owner of a socket cannot be determined.
check() { env --chdir orderer1 ORDERER_ADMIN_TLS_ENABLED=false "${own[@]}" "$@" orderer config check; }
[[ $(check) != *'cannot be determined'* && $(check unshare --user) == *'cannot be determined'*'mutual TLS in Admin.TLS'* ]]

start_node ORDERER_CHANNELPARTICIPATION_ENABLED=false
responds 503 curl "$channels/mychannel" --request DELETE
responds 503 curl $admin/participation/v1/keys

kill "$node" && wait "$node" && node=
refusal=$(! timeout 5m env --chdir orderer1 ORDERER_ADMIN_{TLS_ENABLED=false,LISTENADDRESS=0.0.0.0:7353} "${own[@]}" orderer 2>&1)
[[ $refusal == *ORDAIN_ADMIN_FIREWALLED=true* ]]

start_node ORDAIN_ADMIN_FIREWALLED=true ORDERER_ADMIN_LISTENADDRESS=0.0.0.0:7353 ORDERER_OPERATIONS_LISTENADDRESS=0.0.0.0:7354
responds 200 "${other[@]}" curl "$channels/mychannel" --header 'Host: orderer.example'
responds 403 "${other[@]}" curl $operations/logspec --request PUT --data '{"spec":"fatal"}'

# start_agent VARIABLE=VALUE...
start_agent() {
    [[ ! ${agent:-} ]] || { kill "$agent" && wait "$agent"; }
    env ORDAIN_AGENT_{API_LISTENADDRESS=127.0.0.1:9380,OPERATIONS_LISTENADDRESS=127.0.0.1:9381} \
        ORDAIN_AGENT_RELAY_GATEWAY_{SERVICE=prices,LISTENADDRESS=$gateway,HIGHESTPRICE=eur=1} "$@" \
        "${own[@]}" ordain-agent --config agent.yaml &
    agent=$!
    eventually "${own[@]}" ordain-agent status --agent 127.0.0.1:9380
}

"${own[@]}" ordain-agent --config agent.yaml account
start_agent
refusal=$(cd / && ! "${other[@]}" ordain-agent balance --agent 127.0.0.1:9380 2>&1)
[[ $refusal == *'mutual TLS in API.TLS'* ]]
# denied STATUS ARGUMENT...
denied() {
    local code=0 text
    text=$(cd / && "${other[@]}" ordain-agent "${@:2}" --agent 127.0.0.1:9380 2>&1) || code=$?
    [[ $code == "$1" && $text == *'access denied'* ]]
}
denied 1 balance
# An earlier command with the same key or invoice may have paid.
denied 4 payment open shop eur --own 5 --key order-17
denied 4 asset transfer eur 5 --to shop --key order-17
denied 4 payment send shop 5 --key order-17
denied 4 payment send shop 5 --invoice 00
responds 200 "${own[@]}" curl 127.0.0.1:9381/metrics
responds 403 "${other[@]}" curl 127.0.0.1:9381/metrics
responds 200 "${other[@]}" curl 127.0.0.1:9381/healthz
[[ $("${other[@]}" curl --silent --noproxy '*' 127.0.0.1:9381/readyz) != *findings* ]]
responds 403 "${other[@]}" curl $gateway

# The gateway has no supplier, so the response to an admitted request is that it is too large.
mkdir ../client
install --mode 644 orderer1/tls/{ca.crt,server.crt,server.key} ../client
tls=$PWD/orderer1/tls
start_agent ORDAIN_AGENT_RELAY_GATEWAY_{LARGESTREQUEST=1,TLS_{ENABLED=true,CERTIFICATE="$tls/server.crt",PRIVATEKEY="$tls/server.key",CLIENTROOTCAS="[$tls/ca.crt]"}}
cd ../client
responds 413 "${other[@]}" curl https://$gateway --data large --cacert ca.crt --cert server.crt --key server.key
responds 000 "${other[@]}" curl https://$gateway --data large --cacert ca.crt

# A gateway that has stopped releases its TLS files, so the agent no longer reports their certificates.
cd ../net
start_agent ORDAIN_AGENT_RELAY_GATEWAY_TLS_{ENABLED=true,CERTIFICATE="$tls/server.crt",PRIVATEKEY="$tls/server.key",CLIENTROOTCAS="[$tls/admins.crt]"} \
    ORDAIN_AGENT_RELAY_GATEWAY_{SERVICE,HIGHESTPRICE}=
# reported COUNT
reported() { [[ $(curl --silent --noproxy '*' 127.0.0.1:9381/metrics | grep -c 'days_left{role="admin"}') == "$1" ]]; }
ordain-agent setup submit setup.yaml --agent 127.0.0.1:9380
ordain-agent relay service set prices eur --price 3 --bond 300 --agent 127.0.0.1:9380
ordain-agent relay gateway prices --highest-price eur=3 --agent 127.0.0.1:9380 &
eventually reported 1
kill $!
eventually reported 0
