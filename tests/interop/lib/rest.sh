# Helpers for calling the admin listener with curl. Source this file after check.sh.

organisation=$INTEROP_CRYPTO/ordererOrganizations/example.com
admin_tls=$organisation/users/Admin@example.com/tls
# Admin credentials: a client certificate of the orderers' organisation.
as_admin=(--cacert "$admin_tls/ca.crt" --cert "$admin_tls/client.crt" --key "$admin_tls/client.key")
channels=/participation/v1/channels
# Path prefix of the files with the last response.
answer=$INTEROP_FOLDER/answer.$$

# call PATH CURL_ARGUMENTS... : sets $status, $body and $headers. The raw body is in $answer.body.
call() {
    local path=$1
    shift
    status=$(curl --silent --show-error --max-time 20 "${as_admin[@]}" --dump-header "$answer.headers" \
        --output "$answer.body" --write-out '%{http_code}' "$@" "https://$INTEROP_OPEN_ADMIN$path")
    headers=$(tr -d '\r' <"$answer.headers")
    body=$(tr -d '\0' <"$answer.body")
}

# refused WHAT STATUS ERROR : checks the response to the last call.
refused() {
    equal "status: $1" "$status" "$2"
    equal "body: $1" "$body" "{\"error\":\"$3\"}"
}

# genesis NAME : creates the genesis block of a channel for the node, and prints its path.
genesis() {
    local block=$INTEROP_FOLDER/$1.block
    "$INTEROP_ORDAIN" genesis --channel "$1" --crypto "$INTEROP_CRYPTO" --output "$block" \
        --node "orderer0.example.com=$INTEROP_OPEN" >/dev/null
    echo "$block"
}
