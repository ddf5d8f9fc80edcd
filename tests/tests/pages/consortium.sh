export ORDERER_GENERAL_CERTRELOADINTERVAL=200ms

# member DIRECTORY MSPID POSITIONS [FLAG]: creates an organisation with the addresses at these positions in NODES.
member() { ordain network init-member "$1" --org "$2:$1.test" --nodes "$(echo "$NODES" | cut -d , -f "$3")" ${4:-}; }

# refused TEXT ARGUMENT...: ordain network must fail, print the text, and store no genesis block.
refused() {
    text=$1
    shift
    if ordain network "$@" > refused.log 2>&1; then return 1; fi
    cat refused.log
    grep -q -e "$text" refused.log
    [ ! -e genesis.block ]
}

manipulated_blocks() {
    member a A 1
    member b B 2
    member impostor B 2
    member extra Extra 3
    cd a
    hash=$(ordain network assemble ../b/B.json --output ../honest --json | jq -r .hash)
    ordain network assemble ../b/B.json ../extra/Extra.json --output ../larger
    ordain network assemble ../impostor/B.json --output ../forged
    ordain decode --type common.Block --input ../honest > ../honest.json
    jq '.metadata.metadata[3] = "AA=="' ../honest.json | ordain encode --type common.Block --output ../metadata
    sed s/MAJORITY/ANY/ ../honest.json | ordain encode --type common.Block --output ../policy
    cd ../b
    refused '+ group Extra' join ../larger ../a/A.json
    refused 'metadata differ' join ../metadata ../a/A.json
    refused 'does not match' join ../policy ../a/A.json
    refused 'consensus type' join ../honest ../a/A.json --consensus bft
    refused 'not trade' join ../honest ../a/A.json --channel trade
    refused 'is a founder' join ../honest --hash "$hash"
    cp ../impostor/B.json .
    refused 'ca.impostor.test' join ../forged ../a/A.json
    refused 'the MSP id B' join ../forged ../a/A.json B.json
    cd ../extra
    refused 'not the genesis block' join ../forged --hash "$hash"
    refused 'hash' join ../policy --hash "$hash"
    cd ../b
    cp ../forged genesis.block
    ordain network join ../honest ../a/A.json 2>&1 | grep 'another genesis block'
    cmp ../forged genesis.block
}

# edited TEXT FILTER: the member file of B is refused after this edit, in which input is the file of A.
edited() {
    jq "$2" ../b/B.json A.json | jq -s '.[0]' > edited.json
    refused "$1" assemble edited.json
}

manipulated_member_files() {
    member a A 1
    member b B 2
    cd a
    edited 'both have the address' '.nodes[0].address = input.nodes[0].address'
    edited 'both have the key' 'input as $a | .tls_ca = $a.tls_ca | .nodes[0].tls_certificate = $a.nodes[0].tls_certificate'
    edited 'enrolment certificate' '.nodes[0].enrolment_certificate = input.nodes[0].enrolment_certificate'
    edited 'exactly one certificate' '.tls_ca[0] += input.tls_ca[0]'
    edited 'TLS key of another node' '.nodes += .nodes | .nodes[1].address = "127.0.0.1:1"'
    edited 'other.test' '.nodes[0].address = "other.test:7050"'
    for filter in '.nodes = [] | .ca = []' '.nodes = [] | .tls_ca = []' '.revocation_lists = ["x"]' '.ca = []' '.tls_ca = []' '.msp_id = "../B"' '.format = "2"' '.policies = 1'; do
        edited 'not a valid member file' "$filter"
    done
}

# new_ca NAME [FLAG...]
new_ca() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "/CN=$name" -days 900 \
        -keyout "../$name.key" -out "../$name.pem" "$@"
}

# issue CA REQUEST [FLAG...]
issue() {
    ca=$1 request=$2
    shift 2
    openssl x509 -req -in "$request" -CA "../$ca.pem" -CAkey "../$ca.key" -copy_extensions copy -days 365 -out "$request.pem" "$@"
}

# external_ca CONSENSUS: no quorum exists without the two nodes that have certificates from intermediate CAs.
external_ca() {
    member a A 1,2
    member b B 3,4 --csr
    cd b
    refused 'no certificates yet' assemble ../a/A.json
    new_ca root
    for ca in ca tlsca; do
        refused "no certificate matches requests/$ca/" export --certificates requests
        new_ca $ca -CA ../root.pem -CAkey ../root.key
        for request in requests/"$ca"/*.csr; do issue $ca "$request"; done
    done
    refused 'CN=root is missing' export --certificates requests ../ca.pem ../tlsca.pem
    cat ../*.pem > bundle
    issue ca requests/ca/Admin@b.test.csr -subj /OU=client/CN=Admin
    refused 'lacks OU=admin' export --certificates requests bundle
    [ ! -e orderer1/tls/server.crt ]
    issue ca requests/ca/Admin@b.test.csr
    ordain network export --certificates requests bundle
    ordain network assemble ../a/A.json --consensus "$1" --output ../block
    for org in a b; do
        cd ../$org
        for node in 1 2; do
            on_node $node
            systemctl start orderer
        done
        ordain network join ../block ../b/B.json ../a/A.json --consensus "$1" --timeout 2m
    done
    order
    until ordain status --once > status.log 2>&1; do sleep 0.2; done
    ordain doctor
    ordain config set-batch --max-messages 9 --output ../update
    cd ../a
    ordain config sign ../update
    ordain config submit ../update --yes
    ordain deliver > blocks.json
}

# stage_cas PARENT: new intermediate CAs sign the requests again.
stage_cas() {
    for kind in ca tlsca; do
        new_ca "$1-$kind" -CA "../$1.pem" -CAkey "../$1.key"
        mkdir -p new-ca/$kind/issued
        cat "../$1.pem" "../$1-$kind.pem" > new-ca/$kind/ca.pem
        for request in requests/"$kind"/*.csr; do issue "$1-$kind" "$request"; done
        mv requests/"$kind"/*.pem new-ca/$kind/issued
    done
}

# replace_cas CHAIN_LENGTH
replace_cas() {
    rm -rf ../old-user
    cp -r crypto/*/*/users/User1*/msp ../old-user
    ordain config replace-ca --output ../plan
    jq '.steps |= .[:1]' ../plan > ../truncated
    ordain config submit ../truncated --yes
    if ordain config replace-ca --apply ../truncated --yes --timeout 2s; then return 1; fi
    diff -r crypto/*/*/users/User1*/msp ../old-user
    (cd ../a && ordain config sign ../plan)
    ordain config replace-ca --apply ../plan --yes --no-peers
    for node in 1 2; do
        on_node $node
        systemctl restart orderer
        until ordain status --once > status.log 2>&1; do sleep 0.2; done
    done
    ordain config replace-ca --finish --yes
    order
    ordain config fetch --msp ../old-user 2>&1 | grep FORBIDDEN
    ordain network export
    jq -e --argjson n "$1" '[.ca, .tls_ca | length] == [$n, $n]' B.json
    [ "$(cat orderer1/msp/*cacerts/* orderer1/msp/*intermediatecerts/* | grep -c BEGIN)" = $((2 * $1)) ]
    jq -j '.tls_ca[0]' B.json | cmp - orderer1/tls/ca.crt
    jq -j '.ca[0]' B.json | cmp - "orderer1/msp/$(sed -n 's/.*Certificate: //p' orderer1/msp/config.yaml | uniq)"
}

stage_cas_of_another_root() {
    new_ca other-root
    new_ca policy -CA ../other-root.pem -CAkey ../other-root.key
    cat ../other-root.pem >> ../policy.pem
    stage_cas policy
}

# user_writes: the orderer group alone no longer admits users, but their application group does.
user_writes() { echo data | ordain broadcast --acknowledge committed --timeout 1m; }

wide_writers() {
    member a A 1
    cd a
    ordain network assemble A.json --output ../block
    on_node 1
    systemctl start orderer
    ordain network join ../block A.json --timeout 2m
    user_writes
    ordain config maintenance on --yes
    ordain config maintenance off --yes
    ordain doctor --json > generated.json || true
    if grep wide_writers generated.json; then return 1; fi
    ordain doctor > doctor.log && before=0 || before=$?
    ordain config set-policy /Channel/Orderer/A/Writers "OR('A.member')" --yes
    ordain doctor -c connection.json > doctor.log && after=0 || after=$?
    [ "$before" = "$after" ]
    grep "^note .*its peers can write, and its users' keys can sign blocks" doctor.log
    eval "$(grep -o 'ordain config set-policy .*' doctor.log) --yes"
    ordain doctor --json > narrowed.json || true
    if grep wide_writers narrowed.json; then return 1; fi
    user_writes
}
