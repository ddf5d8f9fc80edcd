# Creates a network of three Fabric nodes and a peer, with only Fabric's programs. ISSUER is `ca` or `cryptogen`.
# Fabric CA's network has a Raft and a BFT channel. cryptogen's has two Raft channels with only global addresses.
# Another orderer organisation, which has only Fabric's programs, joins the first channel later.
# Needs conventions.sh and peer.sh. Each of six nodes takes three addresses from NODES.
PATH=$PATH:$ORDAIN_FABRIC_BIN:$ORDAIN_FABRIC_CA_BIN
ORDAIN_PEER=$ORDAIN_FABRIC_BIN/peer
MSP_ID=OrdererMSP CRYPTO=crypto-config SECRET=secret HOSTS=127.0.0.1
OWN=$PWD/$CRYPTO/ordererOrganizations/example.com
ORG1=$PWD/$CRYPTO/peerOrganizations/org1.example.com
APP_ADMIN=$ORG1/users/Admin@org1.example.com/msp
ORG_MSP=$PWD/newcomer/peerOrganizations/org2.example.com/msp
OTHER=$PWD/other/ordererOrganizations/other.example.com
# The peer's gateway needs the discovery service.
export CORE_PEER_DISCOVERY_ENABLED=true
export FABRIC_CA_CLIENT_HOME=$PWD/ca-client FABRIC_CA_CLIENT_TLS_CERTFILES=$PWD/ca-servers.pem

free_address() { echo "$NODES" | cut -d, -f"$1"; }
PEER=$(free_address 22)

on_node() {
    NAME=orderer$1
    NODE_DIR=$OWN/orderers/$NAME.example.com
    NODE=$(free_address $((3 * $1 - 2)))
    ADMIN=$(free_address $((3 * $1 - 1)))
    OPERATIONS=$(free_address $((3 * $1)))
    DATA=$NODE_DIR/data
}

# start_ca NAME ADDRESS: also enrols the registrar in NAME/registrar.
start_ca() {
    FABRIC_CA_SERVER_OPERATIONS_LISTENADDRESS=127.0.0.1:0 fabric-ca-server start --home "$PWD/$1" --boot admin:$SECRET \
        --address 127.0.0.1 --port "${2#*:}" --tls.enabled --csr.cn "$1" --csr.hosts 127.0.0.1 > "$1.log" 2>&1 &
    until grep -qs 'Listening on' "$1.log"; do kill -0 $! && sleep 0.2; done
    cat "$1/ca-cert.pem" >> ca-servers.pem
    fabric-ca-client enroll -u "https://admin:$SECRET@$2" -M "$PWD/$1/registrar"
}

# enrol CA_NAME URL ID TYPE FOLDER [OPTION...]
enrol() {
    fabric-ca-client register -u "$2" -M "$PWD/$1/registrar" --id.name "$3" --id.secret $SECRET --id.type "$4"
    url=https://$3:$SECRET@${2#https://} folder=$5
    shift 5
    fabric-ca-client enroll -u "$url" -M "$folder" "$@"
}

enable_node_ous() {
    echo 'NodeOUs:
  Enable: true' > "$1/config.yaml"
    for role in Client Peer Admin Orderer; do
        echo "  ${role}OUIdentifier: {Certificate: cacerts/$(ls "$1/cacerts"), OrganizationalUnitIdentifier: $(echo $role | tr A-Z a-z)}"
    done >> "$1/config.yaml"
}

# public_msp FOLDER CA_NAME
public_msp() {
    mkdir -p "$1/cacerts" "$1/tlscacerts"
    cp "$2/ca-cert.pem" "$1/cacerts"
    cp tls-ca/ca-cert.pem "$1/tlscacerts"
    enable_node_ous "$1"
}

issue_with_ca() {
    CA=https://$(free_address 19) TLS_CA=https://$(free_address 20)
    REGISTRAR=$PWD/orderer-ca/registrar TLS_REGISTRAR=$PWD/tls-ca/registrar
    start_ca orderer-ca "$(free_address 19)"
    start_ca tls-ca "$(free_address 20)"
    start_ca org1-ca "$(free_address 21)"
    public_msp "$OWN/msp" orderer-ca
    public_msp "$ORG1/msp" org1-ca
    for node in 1 2 3 4; do
        on_node $node
        enrol orderer-ca "$CA" "$NAME" orderer "$NODE_DIR/msp"
        enrol tls-ca "$TLS_CA" "$NAME" orderer "$NODE_DIR/tls" --enrollment.profile tls --csr.hosts $HOSTS
        enable_node_ous "$NODE_DIR/msp"
        cp "$NODE_DIR"/tls/tlscacerts/* "$NODE_DIR/tls/ca.crt"
        cp "$NODE_DIR"/tls/signcerts/* "$NODE_DIR/tls/server.crt"
        cp "$NODE_DIR"/tls/keystore/* "$NODE_DIR/tls/server.key"
    done
    enrol orderer-ca "$CA" operator admin "$PWD/admin/msp"
    enrol tls-ca "$TLS_CA" operator admin "$PWD/admin/tls" --enrollment.profile tls
    enrol org1-ca "https://$(free_address 21)" operator admin "$APP_ADMIN"
    enable_node_ous admin/msp
    enable_node_ous "$APP_ADMIN"
}

issue_with_cryptogen() {
    cat > crypto-config.yaml << END
OrdererOrgs: [{Name: Orderer, Domain: example.com, EnableNodeOUs: true, Template: {Count: 4, Start: 1, SANS: [$HOSTS]}}]
PeerOrgs: [{Name: Org1, Domain: org1.example.com, EnableNodeOUs: true}]
END
    cryptogen generate --config crypto-config.yaml --output $CRYPTO
    cp -r "$OWN/users/Admin@example.com" admin
}

# Has only keys that Fabric knows.
write_settings() {
    tls='Enabled: true, Certificate: tls/server.crt, PrivateKey: tls/server.key'
    cat > "$NODE_DIR/orderer.yaml" << END
General:
  ListenAddress: 127.0.0.1
  ListenPort: ${NODE#*:}
  BootstrapMethod: none
  LocalMSPID: $MSP_ID
  LocalMSPDir: msp
  BCCSP: {Default: SW, SW: {Hash: SHA2, Security: 256}}
  TLS: {$tls, RootCAs: [tls/ca.crt]}
  Cluster: {SendBufferSize: 100}
  Backoff: {BaseDelay: 100ms, MaxDelay: 200ms}
FileLedger: {Location: $DATA}
Consensus: {WALDir: $DATA/wal, SnapDir: $DATA/snapshot}
Operations: {ListenAddress: "$OPERATIONS"}
Metrics: {Provider: disabled}
Admin: {ListenAddress: "$ADMIN", TLS: {$tls, ClientAuthRequired: true, ClientRootCAs: [tls/ca.crt]}}
ChannelParticipation: {Enabled: true, MaxRequestBodySize: 1 MB}
END
}

start_fabric() {
    (cd "$NODE_DIR" && FABRIC_CFG_PATH=$PWD exec "$ORDAIN_FABRIC_BIN/orderer" 2>> fabric.log) &
    echo $! > "$NODE_DIR.pid"
}

# organisation NAME FOLDER [KEY]
organisation() {
    member="{Type: Signature, Rule: \"OR('$1MSP.member')\"}"
    echo "{Name: $1Org, ID: $1MSP, MSPDir: $2/msp, ${3:-} Policies: {Readers: $member, Writers: $member," \
        "Endorsement: $member, Admins: {Type: Signature, Rule: \"OR('$1MSP.admin')\"}}}"
}

# write_genesis CHANNEL CONSENSUS
write_genesis() {
    addresses='' raft='' bft=''
    for node in 1 2 3; do
        on_node $node
        entry="Host: 127.0.0.1, Port: ${NODE#*:}, ClientTLSCert: $NODE_DIR/tls/server.crt, ServerTLSCert: $NODE_DIR/tls/server.crt"
        addresses="$addresses\"$NODE\", " raft="$raft{$entry}, "
        bft="$bft{$entry, ID: $node, MSPID: $MSP_ID, Identity: $(echo "$NODE_DIR"/msp/signcerts/*)}, "
    done
    case $ISSUER in
    ca) capability=V3_0 global='' endpoints="OrdererEndpoints: [$addresses]," ;;
    *) capability=V2_0 global="Addresses: [$addresses]" endpoints='' ;;
    esac
    any() { echo "$1: {Type: ImplicitMeta, Rule: ANY $2}"; }
    policies="$(any Readers Readers), $(any Writers Writers), Admins: {Type: ImplicitMeta, Rule: MAJORITY Admins}"
    cat > configtx.yaml << END
Profiles:
  Channel:
    Capabilities: {$capability: true}
    Policies: {$policies}
    Orderer:
      OrdererType: $2
      $global
      BatchTimeout: 200ms
      BatchSize: {MaxMessageCount: 500, AbsoluteMaxBytes: 10 MB, PreferredMaxBytes: 2 MB}
      EtcdRaft: {Consenters: [$raft], Options: {TickInterval: 250ms}}
      ConsenterMapping: [$bft]
      SmartBFT: {RequestBatchMaxCount: 100, RequestBatchMaxBytes: 10485760, RequestBatchMaxInterval: 200ms,
        RequestForwardTimeout: 2s, RequestComplainTimeout: 10s, RequestAutoRemoveTimeout: 3m, RequestPoolSize: 1000,
        ViewChangeResendInterval: 1s, ViewChangeTimeout: 10s, LeaderHeartbeatTimeout: 6s, LeaderHeartbeatCount: 6,
        CollectTimeout: 1s, IncomingMessageBufferSize: 200}
      Capabilities: {V2_0: true}
      Policies: {$policies, $(any BlockValidation Writers)}
      Organizations: [$(organisation Orderer "$OWN" "$endpoints")]
    Application:
      Capabilities: {V2_5: true}
      Policies: {$policies, $(any Endorsement Endorsement), $(any LifecycleEndorsement Endorsement)}
      Organizations: [$(organisation Org1 "$ORG1")]
END
    configtxgen -configPath . -profile Channel -channelID "$1" -outputBlock "$1.block"
}

# Needs the administrator's TLS files under cryptogen's names.
start_fabric_network() {
    write_genesis mychannel etcdraft
    write_genesis another "$([ "$ISSUER" = ca ] && echo BFT || echo etcdraft)"
    for node in 1 2 3; do
        on_node $node
        write_settings
        start_fabric
        for channel in mychannel another; do
            until osnadmin channel join --channelID $channel --config-block $channel.block -o "$ADMIN" --ca-file admin/tls/ca.crt \
                --client-cert admin/tls/client.crt --client-key admin/tls/client.key > join.log 2>&1; do sleep 0.2; done
        done
    done
    start_peer "$PEER" Org1MSP "$APP_ADMIN" "$NODE_DIR/tls" mychannel.block
    peer channel join -b another.block
    # Only a restarted peer has a gateway that ignores later configs.
    restart_peer
    echo 'PeerOrgs: [{Name: Org2, Domain: org2.example.com, EnableNodeOUs: true}]' > newcomer.yaml
    cryptogen generate --config newcomer.yaml --output newcomer
}

# Orders an envelope in each channel, and waits until the peer has committed it, and all listed nodes have stored it.
check_commits() {
    for channel in mychannel another; do
        before=$(height $channel)
        until printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --channel $channel > order.log 2>&1; do sleep 0.2; done
        until [ "$(height $channel)" -gt "$before" ]; do sleep 0.2; done
        await_peer_log "[$channel] Committed block [$before]"
    done
    until ordain status --once --json > status.log 2>&1 && ! grep -q '"lag":[1-9]' status.log; do sleep 0.5; done
}

height() {
    until ordain backup --channel "$1" -o "$1.height" --json > height.log 2>&1; do sleep 0.2; done
    sed -n 's/.*"height": *\([0-9]*\).*/\1/p' height.log
}

# Lists the selected node first in the connection file.
list_node() {
    sed -i "s/\"orderers\": \[/&{\"address\": \"$NODE\", \"admin\": \"$ADMIN\", \"operations\": \"$OPERATIONS\"},/" connection.json
}

# rotate_with_restart COMMAND: restarts the selected node when COMMAND asks for it.
rotate_with_restart() {
    (eval "$1") > rotate.log 2>&1 &
    rotation=$!
    until grep -qs 'restart the node now' rotate.log; do
        kill -0 $rotation || { cat rotate.log; return 1; }
        sleep 0.2
    done
    systemctl restart orderer
    wait $rotation || { cat rotate.log; return 1; }
}

# confirm_restarts COMMAND: restarts the peer whenever COMMAND stops for that, and repeats it.
confirm_restarts() {
    flag=''
    until (eval "$(printf %s "$1") $flag") > confirmed.log 2>&1; do
        cat confirmed.log
        grep -q '^error.*must restart their Fabric peers before' confirmed.log || return 1
        check_commits
        restart_peer
        flag=--peers-restarted
    done
    cat confirmed.log
}

on_other_node() {
    on_node 6
    NODE_DIR=$OTHER/orderers/orderer.other.example.com
    DATA=$NODE_DIR/data
}

other_osnadmin() {
    tls=$OTHER/users/Admin@other.example.com/tls
    osnadmin channel "$@" -o "$(free_address 17)" --ca-file "$tls/ca.crt" --client-cert "$tls/client.crt" --client-key "$tls/client.key"
}

# as_other COMMAND: runs COMMAND with a `peer` that signs as the other organisation's administrator.
as_other() {
    (
        export CORE_PEER_LOCALMSPID=OtherMSP CORE_PEER_MSPCONFIGPATH=$OTHER/users/Admin@other.example.com/msp
        eval "$1"
    )
}

# other_signs FILE...
other_signs() {
    for update; do
        configtxlator proto_decode --type common.Envelope --input "$update" | grep write_set
        as_other 'peer channel signconfigtx -f "$update"'
    done
}

# Adds the other organisation and its Fabric node to mychannel. Each later change of the orderers needs its signature.
admit_other_orderers() {
    echo "OrdererOrgs: [{Name: Other, Domain: other.example.com, EnableNodeOUs: true, Specs: [{Hostname: orderer, SANS: [$HOSTS]}]}]" > other.yaml
    cryptogen generate --config other.yaml --output other
    ordain config set-endpoints $MSP_ID "$(free_address 1)" "$(free_address 4)" "$(free_address 7)" --yes
    on_other_node
    ordain config add-org orderer OtherMSP --org-msp "$OTHER/msp" --endpoint "$NODE" --yes
    (MSP_ID=OtherMSP && write_settings)
    start_fabric
    ordain config fetch --block --format protobuf --output admitted.block
    until other_osnadmin join --channelID mychannel --config-block admitted.block > join.log 2>&1; do sleep 0.2; done
    until other_osnadmin list --channelID mychannel | grep -q '"status": "active"'; do sleep 0.2; done
    ordain config add-consenter "$NODE" --tls-cert "$NODE_DIR/tls/server.crt" --output consenter.pb
    other_signs consenter.pb
    confirm_restarts 'ordain config submit consenter.pb --yes'
    until other_osnadmin list --channelID mychannel | grep -q '"consensusRelation": "consenter"'; do sleep 0.2; done
}

# Creates a channel that the other organisation joins without signing anything.
create_channel_with_other() {
    ordain channel create third --plan third.plan
    other_osnadmin join --channelID third --config-block third.plan.steps/third.block | grep 'Status: 201'
    ordain config submit third.plan --yes
    until printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --channel third > order.log 2>&1; do sleep 0.2; done
    until other_osnadmin list --channelID third | grep -q '"height": [2-9]'; do sleep 0.2; done
}

"issue_with_$ISSUER"
