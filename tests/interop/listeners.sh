# Tests access with curl for every combination of listeners and TLS that is in use (docs/spec/dropin.md §1.2).
source lib/check.sh
source lib/node.sh

expired=$vectors/crypto/extra/tls-expired
stranger=$INTEROP_FOLDER/listeners-stranger
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj '/CN=nobody' \
    -keyout "$stranger.key" -out "$stranger.crt" 2>/dev/null
printf '\0\0\0\0\0' >"$INTEROP_FOLDER/listeners.message"
channels=/participation/v1/channels
as_stranger=(--cacert "$own_ca" --cert "$stranger.crt" --key "$stranger.key")
as_expired=(--cacert "$own_ca" --cert "$expired/cert.pem" --key "$expired/key.pem")
as_nobody=(--cacert "$own_ca")

# Settings for the next node.
settings=()

# with PREFIX... : enables TLS on these listeners, with the node's own key pair.
with() {
    local prefix
    for prefix in "$@"; do
        settings+=("${prefix}_TLS_ENABLED=true" "${prefix}_TLS_PRIVATEKEY=$own_node/tls/server.key"
            "${prefix}_TLS_CERTIFICATE=$own_node/tls/server.crt" "${prefix}_TLS_ROOTCAS=[$own_ca]"
            "${prefix}_TLS_CLIENTROOTCAS=[$own_ca]")
    done
}

# own_cluster : adds a separate cluster listener on the fifth port.
own_cluster() {
    settings+=("ORDERER_GENERAL_CLUSTER_LISTENADDRESS=127.0.0.1"
        "ORDERER_GENERAL_CLUSTER_LISTENPORT=${port[4]}"
        "ORDERER_GENERAL_CLUSTER_SERVERCERTIFICATE=$own_node/tls/server.crt"
        "ORDERER_GENERAL_CLUSTER_SERVERPRIVATEKEY=$own_node/tls/server.key"
        "ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE=$own_node/tls/server.crt"
        "ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY=$own_node/tls/server.key"
        "ORDERER_GENERAL_CLUSTER_ROOTCAS=[$own_ca]")
}

# combine NAME : starts a new combination, with only its ports set.
combine() {
    combination=$1
    ports 5
    settings=("ORDERER_GENERAL_LISTENPORT=${port[0]}" "ORDERER_ADMIN_LISTENADDRESS=127.0.0.1:${port[2]}"
        "ORDERER_OPERATIONS_LISTENADDRESS=127.0.0.1:${port[3]}" ORDERER_METRICS_PROVIDER=prometheus)
}

# serve : starts the node of this combination, and waits until it serves.
serve() {
    log_at=0
    launch "listeners-$combination" "${settings[@]}"
    wait_for_log 'Beginning to serve requests'
}

# grpc WHO SCHEME PORT CURL_ARGUMENTS... : checks that a hand-built gRPC call gets a response. curl needs a flag for
# plain HTTP/2.
grpc() {
    local who=$1 scheme=$2 at=$3
    shift 3
    local http2=--http2
    [[ $scheme == http ]] && http2=--http2-prior-knowledge
    works "gRPC as $who ($combination)" curl --silent --show-error --fail --max-time 20 "$http2" --request POST \
        --header 'Content-Type: application/grpc' --header 'TE: trailers' --output /dev/null "$@" \
        "$scheme://127.0.0.1:$at/grpc.health.v1.Health/Check"
}

# health WHO SCHEME PORT CURL_ARGUMENTS... : like grpc, with a message.
health() {
    grpc "$@" --data-binary "@$INTEROP_FOLDER/listeners.message"
}

# gets WHAT STATUS URL CURL_ARGUMENTS... : status 000 means that the handshake fails, with no HTTP response.
gets() {
    local what=$1 expected=$2
    shift 2
    rest "$@"
    equal "$what ($combination; $body)" "$status" "$expected"
}

# The client listener requests a certificate, but accepts any or none (§1.2).
clients_with_tls() {
    health nobody https "${port[0]}" "${as_nobody[@]}"
    health operator https "${port[0]}" "${as_operator[@]}"
    health stranger https "${port[0]}" "${as_stranger[@]}"
    gets "plain HTTP on a TLS listener" 000 "http://127.0.0.1:${port[0]}/"
}

admin_with_tls() {
    local at=https://127.0.0.1:${port[2]}$channels
    gets "list as operator" 200 "$at" "${as_operator[@]}"
    gets "list without a certificate" 000 "$at" "${as_nobody[@]}"
    gets "list with an untrusted certificate" 000 "$at" "${as_stranger[@]}"
    gets "list with an expired certificate" 000 "$at" "${as_expired[@]}"
}

# TLS with an optional client certificate, which is verified if presented.
operations_with_tls() {
    local at=https://127.0.0.1:${port[3]}
    for path in /healthz /version; do
        gets "$path without a certificate" 200 "$at$path" "${as_nobody[@]}"
        gets "$path as operator" 200 "$at$path" "${as_operator[@]}"
        gets "$path with an untrusted certificate" 000 "$at$path" "${as_stranger[@]}"
    done
    for path in /metrics /logspec; do
        gets "$path without a certificate" 401 "$at$path" "${as_nobody[@]}"
        gets "$path as operator" 200 "$at$path" "${as_operator[@]}"
    done
    gets "a new logspec without a certificate" 401 "$at/logspec" "${as_nobody[@]}" --request PUT --data '{"spec":"debug"}'
    gets "a new logspec as operator" 204 "$at/logspec" "${as_operator[@]}" --request PUT --data '{"spec":"debug"}'
    gets "the logspec" 200 "$at/logspec" "${as_operator[@]}"
    equal "the logspec" "$body" '{"spec":"debug"}'
}

operations_without_tls() {
    for path in /healthz /version /metrics /logspec; do
        gets "$path" 200 "http://127.0.0.1:${port[3]}$path"
    done
}

# A separate cluster listener with mutual TLS.
cluster_with_tls() {
    # This listener has no health service and responds immediately. This curl version fails if it still has data to
    # send.
    grpc operator https "${port[4]}" "${as_operator[@]}"
    gets "the cluster listener without a certificate" 000 "https://127.0.0.1:${port[4]}/" "${as_nobody[@]}"
    gets "the cluster listener with an untrusted certificate" 000 "https://127.0.0.1:${port[4]}/" "${as_stranger[@]}"
}

usual() {
    combine usual
    own_cluster
    with ORDERER_GENERAL ORDERER_ADMIN ORDERER_OPERATIONS
    serve
    clients_with_tls
    cluster_with_tls
    admin_with_tls
    operations_with_tls
    ends TERM
}

one_port_for_both() {
    combine one-port
    with ORDERER_GENERAL ORDERER_ADMIN ORDERER_OPERATIONS
    settings+=(ORDERER_OPERATIONS_TLS_CLIENTAUTHREQUIRED=true)
    serve
    clients_with_tls
    admin_with_tls
    gets "health as operator" 200 "https://127.0.0.1:${port[3]}/healthz" "${as_operator[@]}"
    gets "health without a certificate" 000 "https://127.0.0.1:${port[3]}/healthz" "${as_nobody[@]}"
    ends TERM
}

no_tls_for_clients() {
    combine plain
    own_cluster
    serve
    health nobody http "${port[0]}"
    cluster_with_tls
    gets "list without TLS" 200 "http://127.0.0.1:${port[2]}$channels"
    gets "TLS on a plaintext listener" 000 "https://127.0.0.1:${port[2]}$channels" "${as_operator[@]}"
    operations_without_tls
    ends TERM
}

# The expired certificate was valid for one minute, so the handshake clocks are shifted back into that minute.
repair_with_expired_certificates() {
    combine expired
    with ORDERER_GENERAL ORDERER_ADMIN
    local good prefix
    good=$(date -u -d "$(openssl x509 -in "$expired/cert.pem" -noout -enddate | cut -d= -f2)" +%s)
    for prefix in ORDERER_GENERAL ORDERER_ADMIN; do
        settings+=("${prefix}_TLS_PRIVATEKEY=$expired/key.pem" "${prefix}_TLS_CERTIFICATE=$expired/cert.pem"
            "${prefix}_TLS_TLSHANDSHAKETIMESHIFT=$(($(date +%s) - good + 30))s")
    done
    serve
    local list=https://127.0.0.1:${port[2]}$channels
    fails "curl refuses an expired certificate" curl --silent --show-error --max-time 20 "${as_operator[@]}" "$list"
    health "a client that skips verification" https "${port[0]}" --insecure
    gets "list with an expired certificate" 200 "$list" --insecure "${as_expired[@]}"
    gets "list as operator" 200 "$list" --insecure "${as_operator[@]}"
    gets "list with an untrusted certificate" 000 "$list" --insecure "${as_stranger[@]}"
    operations_without_tls
    ends TERM
}

usual
one_port_for_both
no_tls_for_clients
repair_with_expired_certificates
