# shellcheck shell=sh
# Starts the node that the examples call, and defines `prepare OPERATION`, which establishes an example's preconditions.

ordain network init network --nodes "$NODE"
mkdir archive
cp network/genesis.block mychannel.block
ORDERER_ADMIN_TLS_ENABLED=false ORDERER_FILELEDGER_ARCHIVE=$PWD/archive FABRIC_CFG_PATH=network/orderer1 orderer >node.log 2>&1 &
ADMIN=http://$ORDERER_ADMIN_LISTENADDRESS
export no_proxy=127.0.0.1

wait_for() {
    until curl -s "$ADMIN/participation/v1/$1" | grep -q "$2"; do sleep 0.05; done
}

prepare() {
    case $1 in
    join-a-channel) wait_for channels systemChannel ;;
    get-a-channel) wait_for channels/mychannel '"active":\[1]' ;;
    submit-a-config-update)
        ordain config set-batch --timeout 1s -c network/connection.json --output update.pb \
            --sign-as OrdererMSP=network/crypto/ordererOrganizations/example.com/users/Admin@example.com/msp
        ;;
    activate-new-keys) curl -s "$ADMIN/participation/v1/keys" | grep -o '{"server":[^}]*}' >tls.json ;;
    join-without-old-blocks) wait_for channels/mychannel 'does not exist' ;;
    esac
}
