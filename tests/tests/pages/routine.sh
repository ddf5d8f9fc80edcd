# Two organisations: bank has generated CAs, and carrier has OpenSSL CAs and the last two addresses in NODES.
ROOT=$PWD
PLAN=$ROOT/admit.plan
MEMBER=$ROOT/audit/AuditMSP.json
GENESIS=$ROOT/mychannel.block
CA_CONFIG=$ROOT/ca.cnf
VAULT=$ROOT/vault
NAME=alice
# On BFT, a client reads the config before it writes.
REVOKED='revoked\|FORBIDDEN'
CA_KEY="ec -pkeyopt ec_paramgen_curve:P-256"
export ORDERER_GENERAL_CERTRELOADINTERVAL=200ms

as_member() {
    cd "$ROOT/$1"
    MSP_ID=$1
}

# refused TEXT COMMAND...
refused() {
    text=$1
    shift
    if "$@" > "$ROOT/refused.log" 2>&1 || ! grep -q -e "$text" "$ROOT/refused.log"; then
        cat "$ROOT/refused.log"
        return 1
    fi
}

write_as() { printf '\n\4\22\2\22\0' | ordain broadcast /dev/stdin --acknowledge committed -c "$@"; }
await_ready() { until ordain status --once > "$ROOT/status.log" 2>&1; do sleep 0.2; done; }
all_nodes() { for NODE_DIR in "$ROOT"/*/orderer?; do systemctl "$1" orderer; done; }
checksums() { find . -type f ! -path './requests/*' -exec cksum {} + | sort; }

# new_ca NAME [FLAG...]
new_ca() {
    name=$1
    shift
    openssl req -x509 -newkey $CA_KEY -noenc -subj "/CN=$name" -days 9000 \
        -keyout "$ROOT/$name.key" -out "$ROOT/$name.pem" "$@"
}

# issue CA REQUEST [FLAG...]
issue() {
    ca=$1 request=$2
    shift 2
    openssl x509 -req -in "$request" -CA "$ROOT/$ca.pem" -CAkey "$ROOT/$ca.key" -days 365 -out "$request.pem" "$@" 2> "$ROOT/issue.log"
}

sign_requests() {
    for kind in ca tlsca; do
        for file in requests/"$kind"/*.csr; do issue $kind "$file" -copy_extensions copy; done
    done
}

# found CONSENSUS POSITIONS_OF_BANK POSITIONS_OF_CARRIER
found() {
    ordain network init-member bank --org bank:bank.test --nodes "$(echo "$NODES" | cut -d , -f "$2")"
    ordain network init-member carrier --org carrier:carrier.test --nodes "$(echo "$NODES" | cut -d , -f "$3")" --csr
    new_ca ca
    new_ca tlsca
    touch index
    printf '%s\n' '[ca]' 'default_ca = own' '[own]' "database = $ROOT/index" "certificate = $ROOT/ca.pem" \
        "private_key = $ROOT/ca.key" 'default_md = sha256' 'default_crl_days = 30' 'crl_extensions = list' \
        '[list]' 'authorityKeyIdentifier = keyid' > "$CA_CONFIG"
    as_member carrier
    sign_requests
    ordain network export --certificates requests ../ca.pem ../tlsca.pem
    HASH=$(ordain network assemble ../bank/bank.json --consensus "$1" --output "$GENESIS" | sed -n 's/^genesis hash: //p')
    join="ordain network join $GENESIS ../bank/bank.json ../carrier/carrier.json --consensus $1"
    refused 'start the node' $join --timeout 1ms
    [ ! -e genesis.block ]
    all_nodes start
    for org in carrier bank bank; do
        as_member $org
        $join --timeout 2m
    done
    order
}

create_second_channel() {
    ordain channel create second --plan "$PLAN"
    as_member carrier
    ordain config sign "$PLAN"
    for org in carrier bank; do
        as_member $org
        ordain config submit "$PLAN" --yes
    done
    order --channel second
}

# Starts a stream of alice, from a copy of her directory.
follow_as_alice() {
    rm -rf "$ROOT/laptop"
    cp -r users/alice "$ROOT/laptop"
    (cd "$ROOT/laptop" && order && order --channel second)
    ordain deliver -c "$ROOT/laptop/connection.json" --channel second --from 0 --follow > "$ROOT/laptop/blocks" 2>&1 &
    STREAM=$!
    until grep -q number "$ROOT/laptop/blocks"; do sleep 0.2; done
}

check_alice_is_revoked() {
    if wait $STREAM; then return 1; fi
    grep FORBIDDEN "$ROOT/laptop/blocks"
    for channel in mychannel second; do
        until refused "$REVOKED" write_as "$ROOT/laptop/connection.json" --channel $channel; do sleep 0.2; done
    done
    grep -q 'X509 CRL' "$MSP_ID.json"
}

check_auditor_only_reads() {
    until ordain deliver --from 1 --to 1 > blocks 2>&1; do sleep 0.2; done
    refused FORBIDDEN write_as connection.json
    ordain config set-policy /Channel/Application/AuditMSP/Writers "OR('AuditMSP.member')" --output ../escalation
    (as_member bank && refused signature ordain config submit ../escalation --yes)
    ordain network add-user clerk
    ordain deliver -c users/clerk/connection.json --from 1 --to 1 > blocks
}

# Restarts all nodes on that day, counted from today.
move_to_day() {
    all_nodes stop
    [ -n "${FAKETIME:-}" ] || LD_PRELOAD=$(faketime -m -f +0 printenv LD_PRELOAD)
    export LD_PRELOAD FAKETIME=+$1d FAKETIME_DONT_FAKE_MONOTONIC=1
    all_nodes start
}

# on_behalf_of MEMBER: passes the carrier's updates to that member, which becomes the current one.
on_behalf_of() {
    ln -sfn ../carrier/updates "$ROOT/$1/updates"
    as_member "$1"
}

# request NAME SUBJECT [FLAG...]
request() {
    name=$1 subject=$2
    shift 2
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "$subject" -keyout "$ROOT/$name.key" -out "$ROOT/$name.csr" "$@"
}

requests_get_only_what_is_granted() {
    add='ordain network add-user eve --csr --request ../eve.csr'
    request eve /OU=admin/CN=eve
    refused 'asks for the role OU=admin' $add
    request eve /OU=client/CN=eve -addext basicConstraints=CA:TRUE
    refused 'asks for CA:TRUE' $add
    refused 'has the key of Admin' ordain network add-user eve --csr --request requests/ca/Admin@carrier.test.csr
    request eve /OU=client/CN=eve
    request eve-tls /CN=eve -addext subjectAltName=DNS:eve.test,IP:127.0.0.1
    refused 'asks for the host' $add --agent eve.test:9051 --tls-request ../eve-tls.csr
    [ ! -e users/eve ]
    request eve-tls /CN=eve -addext subjectAltName=DNS:eve.test
    $add --agent eve.test:9051 --tls-request ../eve-tls.csr
    sign_requests
    ordain network export --certificates requests/*/eve*.pem
    cp ../eve.key users/eve/msp/keystore/priv_sk
    write_as users/eve/connection.json
}

earlier_certificate_is_reported() {
    issue ca requests/ca/eve@carrier.test.csr -copy_extensions copy -days 400
    ordain network export --certificates requests/ca/eve*.pem
    openssl ca -config "$CA_CONFIG" -revoke users/eve/msp/signcerts/*
    openssl ca -config "$CA_CONFIG" -gencrl -out revoked.crl
    ordain config revoke carrier --crl revoked.crl --yes 2> ../warnings
    grep 'also revoke .*eve@carrier.test/ca.crt.old' ../warnings
}

renewed_ca_gets_a_plan() {
    openssl x509 -in ../ca.pem -noout -startdate -dateopt iso_8601 | tr -cd 0-9Z > ../start
    openssl x509 -x509toreq -in ../ca.pem -key ../ca.key -copy_extensions copy -out ../ca.csr
    touch ../ca-index
    printf '%s\n' '[ca]' 'default_ca = own' '[own]' "database = $ROOT/ca-index" 'rand_serial = yes' 'policy = any' \
        'copy_extensions = copy' '[any]' 'commonName = supplied' > ../renew.cnf
    openssl ca -batch -config ../renew.cnf -selfsign -keyfile ../ca.key -in ../ca.csr -md sha256 -outdir .. \
        -startdate "$(cat ../start)" -days 9900 -notext -out ../renewed.pem
    ordain network export --certificates ../renewed.pem
    ordain config submit updates/ca.plan --yes
    ordain config set-org-msp carrier --org-msp crypto/*/*/msp --channel second --yes 2>&1 | grep 'nothing to change'
}

# The connection file lists a second node, which is down.
revocation_tolerates_a_stopped_node() {
    sed "s/\"orderers\": \[/& {\"address\": \"$1\", \"admin\": \"$1\"},/" connection.json > partial.json
    ordain network add-user dave
    refused 'may be incomplete' ordain config revoke bank --user dave --yes -c partial.json
    for channel in mychannel second; do
        until refused revoked write_as users/dave/connection.json --channel $channel; do sleep 0.2; done
    done
    for list in crypto/*/*/msp/crls/*; do :; done
    ordain config revoke bank --crl "$list" --yes -c partial.json --json > result
    [ "$(wc -l < result)" = 1 ]
}

revocations_outlast_plans_and_ca_replacement() {
    ordain network init-member bank --org bank:bank.test --nodes "$NODES"
    ordain network init-member audit --org AuditMSP:audit.example --nodes 0
    ordain network init-member shop --org shop:shop.test --nodes 0
    as_member bank
    ordain network assemble ../shop/shop.json --output "$GENESIS"
    all_nodes start
    ordain network join "$GENESIS" ../shop/shop.json --timeout 2m
    order
    for user in alice bob; do ordain network add-user $user --admin; done
    ordain channel create later --plan "$PLAN" --without shop
    ordain config revoke bank --user alice --yes
    grep -q 'X509 CRL' bank.json
    ordain config submit "$PLAN" --yes 2> ../warnings
    grep 'must repeat ordain config revoke' ../warnings
    order --channel later
    ordain config revoke bank --user alice --yes
    # A run that is killed while it saves the list leaves only a temporary file.
    list=$(echo crypto/*/*/msp/crls/*)
    rm "$list"
    : > "$list.1.part"
    ordain config revoke bank --user alice --yes
    [ "$(echo crypto/*/*/msp/crls/*)" = "$list" ]
    ordain config add-member "$MEMBER" --read-only --channel later --dry-run 2>&1 | grep 'can block'

    cp users/alice/tls/client.crt ../alice.old
    ordain config replace-ca --yes --no-peers
    cmp users/alice/tls/client.crt ../alice.old
    refused 'until you run ordain config replace-ca --finish' ordain config revoke bank --user bob --yes
    on_node 1
    systemctl restart orderer
    await_ready
    ordain config replace-ca --finish --yes --no-peers
    ordain network export
    [ "$(grep -c 'X509 CRL' bank.json)" = 1 ]
}

# rejected_as TEXT CA REQUEST [FLAG...]: a certificate that is issued in this way is refused, and nothing is installed.
rejected_as() {
    expected=$1
    shift
    issue "$@"
    refused "$expected" ordain network export --certificates requests ../ca.pem ../tlsca.pem
    checksums | cmp - ../before
    issue "$1" "$2" -copy_extensions copy
}

# rejected_with TEXT EXTENSION...
rejected_with() {
    expected=$1
    shift
    printf '%s\n' subjectAltName=DNS:o1.carrier.test "$@" > ../extensions
    rejected_as "$expected" tlsca requests/tlsca/orderer1.carrier.test.csr -extfile ../extensions
}

unfit_certificates_and_file_forms() {
    ordain network init-member carrier --org carrier:carrier.test --nodes o1.carrier.test:7050 --csr
    new_ca ca
    new_ca root
    new_ca tlsca -CA root.pem -CAkey root.key -addext 'nameConstraints=critical,permitted;DNS:carrier.test'
    cat root.pem >> tlsca.pem
    as_member carrier
    checksums > ../before
    sign_requests
    rejected_as 'subjectAltName lacks o1.carrier.test' tlsca requests/tlsca/orderer1.carrier.test.csr
    rejected_with 'lacks serverAuth' extendedKeyUsage=clientAuth
    rejected_with 'lacks clientAuth' extendedKeyUsage=serverAuth
    rejected_with 'lacks digitalSignature' keyUsage=keyAgreement
    rejected_with 'CA:FALSE' basicConstraints=CA:TRUE
    echo extendedKeyUsage=clientAuth > ../extensions
    rejected_as 'lacks serverAuth, which channels require' ca requests/ca/User1@carrier.test.csr -extfile ../extensions
    echo extendedKeyUsage=serverAuth > ../extensions
    rejected_as 'Admin@carrier.test.csr: .*lacks clientAuth' tlsca requests/tlsca/Admin@carrier.test.csr -extfile ../extensions

    mkdir ../issued
    openssl crl2pkcs7 -nocrl -certfile ../tlsca.pem -outform DER -out ../issued/chain.p7b
    openssl crl2pkcs7 -nocrl -certfile ../root.pem | sed s/PKCS7/CMS/ > ../issued/root.p7c
    openssl crl2pkcs7 -nocrl -certfile ../ca.pem | sed s/PKCS7/CERTIFICATE/ > ../issued/certnew.p7b
    for file in requests/ca/*.pem; do openssl x509 -in "$file" -outform DER -out "../issued/${file##*/}.CER"; done
    sed 's/$/\r/' requests/tlsca/o*.pem | iconv -t UTF-16 > ../issued/node.crt
    grep -v -e ----- requests/tlsca/Admin*.pem > ../issued/admin.txt
    cp requests/tlsca/User1*.pem ../issued/user
    echo notes > ../issued/README
    head -3 ../ca.pem > ../issued/cut.pem
    refused 'cut.pem has a truncated' ordain network export --certificates ../issued
    rm ../issued/cut.pem
    refused 'from ../issued/README' ordain network export --certificates ../issued ../issued/README
    ordain network export --certificates ../issued 2> ../warnings
    grep 'skipping ../issued/README' ../warnings

    touch genesis.block
    sign_requests
    new_ca other
    issue other requests/ca/Admin@carrier.test.csr -copy_extensions copy -days 400
    refused 'from CN=other, but must be from CN=ca' ordain network export --certificates requests
}

# certify_ca NAME ISSUER DAYS: prints another certificate for the subject and key of a CA.
certify_ca() {
    openssl req -new -key "$ROOT/$1.key" -subj "/CN=$1" -x509 -CA "$ROOT/$2.pem" -CAkey "$ROOT/$2.key" -days "$3"
}

rotated_cas_and_names() {
    ordain network init-member carrier --org carrier:carrier.test --nodes o1.carrier.test:7050 --csr
    CA_KEY=rsa:2048
    for root in old root; do new_ca $root; done
    for ca in ca tlsca; do new_ca $ca -CA root.pem -CAkey root.key; done
    certify_ca root old 9500 > cross.pem
    as_member carrier
    sign_requests
    install='ordain network export --certificates requests ../ca.pem ../tlsca.pem ../cross.pem ../root.pem'
    issue ca requests/ca/User1@carrier.test.csr -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
    refused rsa_pss_saltlen:digest $install
    sign_requests
    node=requests/tlsca/orderer1.carrier.test.csr
    echo subjectAltName=DNS:o1.carrier.test,DNS:lb.carrier.test,URI:spiffe://carrier.test/o1 > ../extensions
    issue tlsca $node -extfile ../extensions -subj /C=DE/CN=o1
    $install
    $install ../old.pem
    cmp ../root.pem orderer1/msp/cacerts/ca.pem

    touch genesis.block
    ordain crypto renew --csr orderer1 > ../printed
    if grep -e Admin -e '[*]' ../printed; then return 1; fi
    openssl req -in $node -noout -text | tr -d ' \n' > ../request
    grep 'Subject:C=DE,CN=o1Subject.*DNS:o1.carrier.test,DNS:lb.carrier.test,URI:spiffe' ../request
    if grep Encipherment ../request; then return 1; fi
    echo subjectAltName=DNS:o1.carrier.test > ../extensions
    issue tlsca $node -extfile ../extensions -days 400
    $install ../old.pem 2> ../warnings
    grep 'is not valid for lb.carrier.test' ../warnings
    cmp ../root.pem orderer1/msp/cacerts/ca.pem

    sleep 1 # A certificate's start date has whole seconds.
    for ca in ca tlsca; do certify_ca $ca root 9100 > ../reissued-$ca.pem; done
    refused 'a new key with ordain config replace-ca' ordain network export --certificates ../reissued-ca.pem
    ordain network export --certificates ../reissued-tlsca.pem
    cmp ../reissued-tlsca.pem orderer1/tls/ca.crt

    user=$(echo crypto/*/*/users/User1@carrier.test)
    rm "$user/msp/keystore/priv_sk"
    ordain crypto renew --csr --new-key "${user%/*}"
    [ ! -e "$user/next-ca.key" ]
    ordain crypto renew --csr --new-key "$user"
    for ca in ca tlsca; do issue $ca requests/$ca/User1@carrier.test.csr -copy_extensions copy; done
    ordain network export --certificates requests/*/User1*.pem
    [ -e "$user/msp/keystore/priv_sk" ]
}

# admits USER_DIRECTORY: prints how many admin and operations listeners of this member's nodes accept its TLS certificate.
admits() {
    for url in $(address admin '' | sed 's|$|/participation/v1/channels|') $(address operations '' | sed 's|$|/metrics|'); do
        curl -sf -o "$ROOT/response" --cacert orderer1/tls/ca.crt --cert "$1/tls/client.crt" --key "$1/tls/client.key" "https://$url" && echo ok
    done | wc -l
}

# keep_copy_of USER: the user takes the keys along.
keep_copy_of() {
    rm -rf "$ROOT/leaver"
    cp -rL crypto/*/*/users/"$1@$2" "$ROOT/leaver"
}

# check_succession NODES: the leaver is refused everywhere, and carol performs the routine tasks.
check_succession() {
    await_ready
    [ "$(admits "$ROOT/leaver")" = 0 ]
    [ "$(admits users/carol)" = $((2 * $1)) ]
    for channel in mychannel second; do
        until refused "$REVOKED" write_as connection.json --channel $channel --msp-id $MSP_ID --msp "$ROOT/leaver/msp"; do sleep 0.2; done
        ordain config set-policy /Channel/Orderer/$MSP_ID/Routine "OR('$MSP_ID.admin')" --channel $channel --yes
    done
    until ordain doctor > "$ROOT/doctor.log" 2>&1; do sleep 0.2; done
    orderer doctor --json > "$ROOT/doctor.log"
    if grep admin_unreachable "$ROOT/doctor.log"; then return 1; fi
}

# install_for USER
install_for() {
    for ca in ca tlsca; do issue $ca requests/$ca/"$1"@*.csr -copy_extensions copy; done
    ordain network export --certificates requests/*/"$1"@*.pem
}

# list_with [FLAG...]: has the CA revoke a new certificate, and writes its complete list.
list_with() {
    request other "/CN=other$(wc -l < "$ROOT/index")"
    issue ca "$ROOT/other.csr"
    openssl ca -config "$CA_CONFIG" -revoke "$ROOT/other.csr.pem" "$@"
    openssl ca -config "$CA_CONFIG" -gencrl -out revoked.crl
}

# has_lists NUMBER
has_lists() {
    [ "$(cat crypto/*/*/msp/crls/* | grep -c BEGIN)" = "$1" ]
    for channel in mychannel second; do
        ordain config fetch --channel $channel --output ../config.json
        [ "$(jq '.channel_group.groups.Orderer.groups.carrier.values.MSP.value.config.revocation_list | length' ../config.json)" = "$1" ]
    done
}

complete_lists_replace_each_other() {
    revoke='ordain config revoke carrier --crl revoked.crl --yes'
    list_with
    $revoke --channel mychannel > ../review
    for line in '1 as in a removed list' 'the same changes as in'; do grep "$line" ../review; done
    $revoke
    has_lists 1
    sed -i 1d ../index
    list_with
    $revoke 2> ../warnings
    grep 'stay revoked' ../warnings
    has_lists 2
    list_with -crl_hold holdInstructionReject
    $revoke 2> ../warnings
    grep 'warning: .*hold is permanent' ../warnings
    list_with -crl_reason removeFromCRL
    refused removeFromCRL $revoke
    ordain config set-org-msp carrier --org-msp crypto/*/*/msp --yes 2>&1 | grep 'nothing to change'
    has_lists 2
}

# The successor's directory is on its own machine.
remote_successor_revokes() {
    ordain network add-user dave --admin --org $MSP_ID
    mv users/dave "$ROOT/dave"
    refused 'on another machine' ordain config revoke $MSP_ID --user carol --yes
    ordain config revoke $MSP_ID --user carol --output ../unused
    cat crypto/*/example.com/msp/crls/* > "$ROOT/dave/revoked.crl"
    until [ "$(admits users/carol)" = 0 ]; do sleep 0.2; done
    (cd "$ROOT/dave" && ordain config revoke $MSP_ID --crl revoked.crl --yes)
    refused revoked write_as users/carol/connection.json --channel second
}

# lists_in_first_node USER
lists_in_first_node() { grep -qF -e "$(tail -n 3 "users/$1/tls/client.crt" | head -n 1)" orderer1/tls/admins.crt; }

# Administrators leave while the first one stays.
other_administrators_leave() {
    for user in erin frank grace; do ordain network add-user $user --admin --org OrdererMSP; done
    ordain config revoke OrdererMSP --user erin --yes 2> ../warnings
    grep 'end the connections of erin' ../warnings
    # Only the channel has this revocation.
    cp -a . ../copy
    (cd ../copy && ordain config revoke OrdererMSP --user frank --yes)
    lists_in_first_node frank
    ordain config replace-ca OrdererMSP --yes --no-peers
    if lists_in_first_node frank; then return 1; fi
    lists_in_first_node grace

    mv orderer1 ../moved
    ordain config revoke OrdererMSP --user grace --output ../unused 2> ../warnings
    grep 'next: copy .*admins.crt' ../warnings
    mv ../moved orderer1

    rm -r crypto/*/example.com/users/Admin@* crypto/*/example.com/issued
    ordain network add-node --address "$1" --only-files 2> ../warnings
    grep 'lists no administrator' ../warnings
    sed '/^#/d' orderer2/tls/admins.crt | cmp - orderer2/tls/server.crt
}

add_node_with_own_ca() {
    address=${NODES##*,}
    refused 'pass --csr' ordain network add-node --address "$address"
    ordain network add-node --address "$address" --csr
    refused 'no certificates yet' ordain network add-node --address "$address"
    sign_requests
    ordain network export --certificates requests/*/orderer2*.pem
    on_node 2
    systemctl start orderer
    ordain network add-node --address "$address" --output ../update > ../added 2>&1
    if grep two-node ../added; then return 1; fi
    (as_member bank && ordain config sign ../update && ordain config submit ../update --yes)
    await_ready
}

beside_a_system_channel() {
    ordain network init net --system-channel --nodes "${NODES%,*}"
    as_member net
    all_nodes start
    until ordain channel list > list.log 2>&1; do sleep 0.2; done
    ordain channel create mychannel
    order
    refused 'system channel' ordain network add-node --address "${NODES#*,}"
    [ ! -e orderer2 ]
    ordain network add-user alice
    ordain config revoke Org1MSP --user alice --yes
    ordain channel create later
    order --channel later
    refused revoked write_as users/alice/connection.json --channel later
    for list in crypto/peerOrganizations/*/msp/crls/*; do :; done
    sed '/"admin":/d' connection.json > plain.json
    ordain config revoke Org1MSP --crl "$list" --yes -c plain.json 2> ../warnings
    grep 'no admin listener' ../warnings
    ordain network add-node --address "${NODES#*,}" --only-files | grep system-channel.md
}

# Alice's directory is on her machine when the carrier renews her certificate.
renew_handed_over_user() {
    ordain network add-user alice --csr
    issue ca requests/ca/alice@carrier.test.csr -days 3
    ordain network export --certificates requests/ca/alice*.pem
    mv users/alice "$ROOT/laptop"
    refused 'crypto renew --csr .*alice@carrier.test' ordain doctor
    ordain crypto renew --csr users/alice | grep requests/ca/alice
    issue ca requests/ca/alice@carrier.test.csr
    ordain network export --certificates requests/ca/alice*.pem > ../printed
    cp -r "$ROOT/laptop" "$ROOT/renewed"
    cp $(sed -n "s|^next: send \(.*\) to alice.* as |\1 $ROOT/renewed/|p" ../printed)
    for version in laptop renewed; do write_as "$ROOT/$version/connection.json"; done
}

generated_ca_renews_handed_over_user() {
    ordain network add-user bob
    mv users/bob "$ROOT/bob"
    ordain crypto renew users/bob | grep 'issued/ca/bob'
    ordain crypto renew --ca . 2> ../warnings
    grep 'next: send .*issued/ca/bob' ../warnings
    ordain config replace-ca --dry-run 2> ../warnings
    grep 'bob@bank.test loses access' ../warnings
}

# The first channel is unreadable, and a deleted channel has left its genesis block.
revocation_acts_wherever_it_can() {
    for channel in second deleted; do
        ordain channel create $channel
        order --channel $channel
    done
    refused 'last copy' ordain channel remove deleted --yes
    ordain channel remove deleted --yes --last-copy
    for user in alice bob; do ordain network add-user $user; done
    refused 'failed in missing$' ordain config revoke Org1MSP --user alice --channels missing,second --yes
    refused revoked write_as users/alice/connection.json --channel second
    write_as users/alice/connection.json
    other_ca="ordain config revoke OrdererMSP --crl $(ls crypto/*/*/msp/crls/* | head -n 1) --yes"
    refused 'failed in mychannel, second$' $other_ca --channels mychannel,second
    refused 'channel second is skipped' $other_ca
    refused 'failed in deleted$' ordain config revoke Org1MSP --user bob --yes
    refused revoked write_as users/bob/connection.json --channel second
    rm deleted.block
    ordain config revoke Org1MSP --user bob --yes 2> ../warnings
    grep -x 'channels of Org1MSP: mychannel, second' ../warnings
}

admit_readers() {
    (cd "$ROOT" && ordain network init-member audit --org AuditMSP:audit.example --nodes 0)
    order
    ordain config add-member "$MEMBER" --read-only --output "$PLAN"
    (as_member carrier && ordain config submit "$PLAN" --sign --yes)
    as_member audit
    ordain network join "$GENESIS" --hash "$HASH"
}

# The selected node gets a TLS certificate that expires in 20 days.
shorten_tls_certificate() {
    openssl x509 -x509toreq -in "$TLS_CERT" -key "$NODE_DIR/tls/server.key" -copy_extensions copy -out ../short.csr
    openssl x509 -req -in ../short.csr -copy_extensions copy -CA crypto/*/*/tlsca/*.pem -CAkey crypto/*/*/tlsca/priv_sk -days 20 -out "$TLS_CERT"
    until ordain doctor 2>&1 | grep 'in 19 days'; do sleep 0.2; done
}
