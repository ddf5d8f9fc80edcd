#!/usr/bin/env bash
# Tests both packages behind nginx with its default limit of 1 MB for a request, against which it counts a whole stream.
source lib/check.sh

python=$(dirname "$(lib/build.sh python)")/python
NODE_PATH=$(dirname "$(lib/build.sh node)")/node_modules
export NODE_PATH

network=$INTEROP_FOLDER/proxied
read -r port proxy <<<"$(node lib/free-ports.js 2)"
started=()
trap 'kill -KILL "${started[@]}" 2>/dev/null || true; echo "checks: $checks"' EXIT

works "a network" "$INTEROP_ORDAIN" network init "$network" --nodes "127.0.0.1:$port"
cd "$network"
(cd orderer1 && exec "$INTEROP_ORDERER" >log 2>&1) &
started+=($!)
cat >nginx.conf <<END
daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off;
    $(printf '%s_temp_path .; ' client_body proxy fastcgi uwsgi scgi)
    server {
        listen 127.0.0.1:$proxy ssl http2;
        ssl_certificate orderer1/tls/server.crt;
        ssl_certificate_key orderer1/tls/server.key;
        location / { grpc_pass grpcs://127.0.0.1:$port; }
    }
}
END
PATH=$PATH:/usr/sbin nginx -p "$network" -e nginx.log -c nginx.conf &
started+=($!)
works "the join" timeout 30 bash -c "until '$INTEROP_ORDAIN' channel join; do sleep 0.2; done"
works "a leader" "$INTEROP_ORDAIN" broadcast --acknowledge committed nginx.conf
node -p "const { channel, identity, tls } = require('./connection.json');
    JSON.stringify({ channel, identity, tls, orderers: [{ address: '127.0.0.1:$proxy' }] })" >proxied.json

# Without patience, a reset stream fails the call.
node_submits() {
    node -e "const client = new (require('ordain-client').Client)('proxied.json', { patience: 0 });
        (async () => { for (let count = 0; count < $1; count++) await client.submit(Buffer.alloc($2)); })()"
}

python_submits() {
    "$python" -c "from ordain_client import Client; client = Client('proxied.json', patience=0)
for _ in range($1): client.submit(bytes($2))"
}

for language in node python; do
    works "$language submits more than the limit in total" "${language}_submits" 12 200000
    fails "$language submits more than the limit at once" "${language}_submits" 1 2000000
    matches "its advice" "$output" client_max_body_size
done
