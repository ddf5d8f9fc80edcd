# Extends emergencies.sh for the recovery procedures and the runbooks of the alerts.
PLAN=$ROOT/nodes.plan
SCRATCH=$(mktemp -d -p "$ROOT")

# found COUNT [FLAG...]: founds a channel of the first COUNT organisations in a new directory, with short batches.
found() {
    ROOT=$(mktemp -d -p "$SCRATCH")
    ALL_NODES=${ALL_NODES:-$NODES}
    NODES=$(echo "$ALL_NODES" | cut -d , -f "1-$1")
    shift
    found_members "$@"
    ordain config set-batch --timeout 100ms --output "$UPDATE"
    sign_and_submit
}

# sign_and_submit [FLAG...]: every organisation signs UPDATE in its own directory, and the selected one submits it.
sign_and_submit() {
    for signer in $(seq "$count"); do (on_node "$signer" && ordain config sign "$UPDATE" "$@"); done
    ordain config submit "$UPDATE" --yes "$@"
}

on_all() { for org in $(seq "$count"); do on_node "$org" && "$@"; done; }
await_ready() { until ordain status --once > status.log 2>&1; do sleep 0.2; done; }
await_doctor() { until ordain doctor 2>&1 | grep -q "$1"; do sleep 0.2; done; }

# Waits until the leader has heard from all three members.
await_three_active() { await_info 'active: [0-9]* [0-9]* [0-9]'; }

# Overwrites bytes in the middle of a file, which ordain bench has filled with envelopes.
corrupt() { printf CORRUPT | dd of="$1" bs=1 seek=100000 conv=notrunc 2> /dev/null; }

lose_log() {
    systemctl stop orderer
    rm -r "$DATA/etcdraft"
}

lose_disk() {
    systemctl stop orderer
    rm -r "$DATA"
}

copy_data() {
    cp -a "$DATA" copy
    rm -r "$DATA"
    mv copy "$DATA"
}

# Gives the selected node an expired TLS certificate for the same key.
expire_certificate() {
    openssl req -new -key "$NODE_DIR/tls/server.key" -subj /CN=expired -addext subjectAltName=IP:127.0.0.1 |
        openssl x509 -req -copy_extensions copy -CA "$ORG_MSP"/../tlsca/*.pem -CAkey "$ORG_MSP/../tlsca/priv_sk" \
            -set_serial 1 -days -1 -out "$TLS_CERT"
}
