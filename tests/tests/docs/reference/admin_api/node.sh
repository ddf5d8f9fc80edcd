# shellcheck shell=sh
# Creates the network that the examples call, and defines `prepare OPERATION`, which establishes an example's preconditions.

ordain network init network --nodes "$FIRST_NODE"
cp network/genesis.block mychannel.block
export ORDERER_ADMIN_TLS_ENABLED=false ORDERER_OPERATIONS_LISTENADDRESS=127.0.0.1:0 ORDERER_FILELEDGER_ARCHIVE=archive no_proxy=127.0.0.1

start() {
    (cd "network/$1" && mkdir archive && ORDERER_ADMIN_LISTENADDRESS=$2 exec orderer) >"$1.log" 2>&1 &
    ADMIN=http://$2
    wait_for channels systemChannel
}

wait_for() {
    until curl -s "$ADMIN/participation/v1/$1" | grep -q "$2"; do sleep 0.05; done
}

prepare() {
    case $1 in
    join-a-channel) start orderer1 "$FIRST_ADMIN" ;;
    get-a-channel) wait_for channels/mychannel '"active":\[1]' ;;
    submit-a-config-update)
        ordain config set-batch --timeout 1s -c network/connection.json --output update.pb \
            --sign-as OrdererMSP=network/crypto/ordererOrganizations/example.com/users/Admin@example.com/msp
        ;;
    activate-new-keys) curl -s "$ADMIN/participation/v1/keys" | grep -o '{"server":[^}]*}' >tls.json ;;
    join-without-old-blocks)
        ordain network add-node network --only-files --address "$SECOND_NODE"
        start orderer2 "$SECOND_ADMIN"
        ;;
    esac
}
