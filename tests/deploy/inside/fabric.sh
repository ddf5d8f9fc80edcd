# shellcheck shell=bash source-path=SCRIPTDIR
# The round trip that the sections of migrate-platforms.md share. The caller sets `section` and `addresses`, and defines take_over
# and hand_back, which get a node's index.
# shellcheck source=steps.sh
. /tools/steps.sh
section='' addresses=()
programs=(fabric fabric fabric)
fabric_image=localhost/fabric-orderer:stand-in
administrator=crypto/ordererOrganizations/example.com/users/Admin@example.com

# step NUMBER... : runs command blocks of the section.
step() { follow "${@/#/migrate-platforms/$section/}"; }

# listener INDEX OFFSET : the admin listener has the offset 3, and the operations listener 4.
listener() { echo "${addresses[$1]%:*}:$((${addresses[$1]##*:} + $2))"; }

# exits_with STATUS COMMAND...
exits_with() {
    local status=0
    "${@:2}" || status=$?
    ((status == $1))
}

# Creates `orderer1` to `orderer3` and a connection file like the one in migrate.md, and changes to their directory.
create_network() {
    local index orderers=()
    cd "$(mktemp -d -p /run)" || return
    ordain network init . --key p256 --nodes "$(printf '%s\n' "${addresses[@]}" | paste -sd,)"
    rm orderer?/orderer.yaml
    for index in 0 1 2; do
        orderers+=("{\"address\": \"${addresses[index]}\", \"admin\": \"$(listener $index 3)\", \"operations\": \"$(listener $index 4)\"}")
    done
    cat >connection.json <<END
{"channel": "mychannel", "genesis": "genesis.block", "identity": {"msp_id": "OrdererMSP", "msp": "$administrator/msp"},
 "tls": {"ca": "orderer1/tls/ca.crt"}, "orderers": [$(printf '%s\n' "${orderers[@]}" | paste -sd,)],
 "admin_tls": {"ca": "orderer1/tls/ca.crt", "certificate": "$administrator/tls/client.crt", "key": "$administrator/tls/client.key"}}
END
}

# fabric_settings DATA : prints an orderer.yaml. As in most deployments, variables supply the rest. Fabric reads them only
# for the sections that its file has.
fabric_settings() {
    cat <<END
General: { ListenAddress: 127.0.0.1, TLS: { Enabled: false } }
Admin: { ListenAddress: "127.0.0.1:9443", TLS: { Enabled: false } }
Operations: { ListenAddress: "127.0.0.1:8443" }
FileLedger: { Location: $1 }
Metrics: { Provider: disabled }
ChannelParticipation: { Enabled: true, MaxRequestBodySize: 1 MB }
Consensus: { WALDir: $1/etcdraft/wal, SnapDir: $1/etcdraft/snapshot }
END
}

# fabric_variables KEYS PORT
fabric_variables() {
    local listener
    cat <<END
ORDERER_GENERAL_LISTENADDRESS=0.0.0.0
ORDERER_GENERAL_LISTENPORT=$2
ORDERER_GENERAL_LOCALMSPID=OrdererMSP
ORDERER_GENERAL_LOCALMSPDIR=$1/msp
ORDERER_GENERAL_TLS_ROOTCAS=[$1/tls/ca.crt]
ORDERER_ADMIN_LISTENADDRESS=0.0.0.0:$(($2 + 3))
ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED=true
ORDERER_ADMIN_TLS_CLIENTROOTCAS=[$1/tls/ca.crt]
ORDERER_OPERATIONS_LISTENADDRESS=0.0.0.0:$(($2 + 4))
END
    for listener in GENERAL ADMIN; do
        printf "ORDERER_${listener}_TLS_%s\n" ENABLED=true "CERTIFICATE=$1/tls/server.crt" "PRIVATEKEY=$1/tls/server.key"
    done
}

stand_in_image_is_created() {
    local container
    container=$(buildah from --pull=never docker.io/library/debian:bookworm-slim)
    fabric_settings /var/hyperledger/production/orderer >/tmp/orderer.yaml
    buildah copy "$container" /w/fabric/orderer /usr/local/bin/
    buildah copy "$container" /tmp/orderer.yaml /etc/hyperledger/fabric/
    buildah config --env FABRIC_CFG_PATH=/etc/hyperledger/fabric --volume /etc/hyperledger/fabric --volume /var/hyperledger \
        --cmd '["orderer", "start"]' "$container"
    buildah commit --rm "$container" $fabric_image
}

# admin_api INDEX PATH [CURL-OPTION...]
admin_api() {
    curl --fail --silent --show-error --max-time 20 --cacert orderer1/tls/ca.crt --cert $administrator/tls/client.crt \
        --key $administrator/tls/client.key "${@:3}" "https://$(listener "$1" 3)/participation/v1/channels$2"
}

# runs_expected_program INDEX : Fabric has no /readyz.
runs_expected_program() {
    local expected=404
    [[ ${programs[$1]} == fabric ]] || expected=200
    [[ $(curl --silent --max-time 20 --output /dev/null --write-out '%{http_code}' "http://$(listener "$1" 4)/readyz") == "$expected" ]]
}

# has_envelopes INDEX FILE : whether the node delivers each transaction ID in the file exactly once.
has_envelopes() {
    ordain deliver --orderer "${addresses[$1]}" --timeout 20s --json | grep -oF -f "$2" | sort | cmp - <(sort "$2")
}

# Fabric can drop an envelope that it has accepted.
orders_an_envelope() {
    ordain broadcast --timeout 20s <<<probe >accepted || return
    for _ in {1..10}; do
        sleep 1
        if has_envelopes 0 accepted; then cat accepted >>ordered && return; fi
    done
    return 1
}

network_works() {
    local index
    for index in 0 1 2; do
        eventually runs_expected_program $index
        eventually prints '"consensusRelation": ?"consenter", ?"status": ?"active"' admin_api $index /mychannel
    done
    eventually orders_an_envelope
    for index in 0 1 2; do eventually has_envelopes $index ordered; done
}

fabric_orders() {
    local index
    for index in 0 1 2; do
        eventually admin_api $index ''
        admin_api $index '' --form config-block=@genesis.block
    done
    network_works
    # The load ends with the sandbox.
    (while sleep 1; do ordain broadcast --timeout 20s <<<load || true; done) &>/dev/null 3>&- &
}

each_node_is_taken_over() {
    local index
    for index in 0 1 2; do
        take_over $index
        programs[index]=ordain
        network_works
        eventually ordain status --once
    done
}

each_node_is_handed_back() {
    local index
    for index in 0 1 2; do
        hand_back $index
        programs[index]=fabric
        network_works
    done
}

every_command_block_has_run() {
    page_lines migrate-platforms | cut -f1 | grep -F "/$section/" | not grep -vxF -f /w/logs/followed
}

# round_trip TEST... : the tests start Fabric.
round_trip() { run_tests "$@" fabric_orders each_node_is_taken_over each_node_is_handed_back every_command_block_has_run; }
