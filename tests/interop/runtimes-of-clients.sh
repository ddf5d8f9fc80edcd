#!/usr/bin/env bash
# Tests the packages under gevent, eventlet, OpenTelemetry, exit handlers, Jest, a minifier and strict TypeScript. In a
# runtime that cannot work, the first call names the cause.
source lib/check.sh

python=$(lib/python.sh)
PYTHONPATH=$(dirname "$(lib/build.sh python)")/packages
export PYTHONPATH

# program RUNTIME
program() {
    timeout 60 "$python" -B lib/runtimes/program.py "$1" "$INTEROP_QUICKSTART/connection.json"
}

for runtime in gevent gevent-after-import opentelemetry; do
    works "$runtime" program $runtime
    equal "its transactions" "$(grep -c ^ordered <<<"$output")" 6
done
equal "tracebacks under OpenTelemetry" "$(grep -c Traceback <<<"$output")" 0
fails "a fork under gevent" program gevent-fork
matches "its error" "$output" '^RuntimeError: .*under gevent'
works "a buffered log handler" program logging
matches "its record" "$output" '^ordered last$'
fails "eventlet" program eventlet
matches "its error" "$output" '^RuntimeError: .*eventlet'
GRPC_ENABLE_FORK_SUPPORT=0 fails "a child without gRPC's fork support" program fork
matches "its error" "$output" '^RuntimeError: .*GRPC_ENABLE_FORK_SUPPORT=0'

tools=$PWD/node_modules project=$INTEROP_FOLDER/runtimes
cp -R "$(dirname "$(lib/build.sh node)")" "$project"
cp lib/runtimes/program.{js,ts} "$project"
cd "$project"
works "Jest" "$tools/.bin/jest" --rootDir . --testMatch '<rootDir>/program.js' --transform '{}' --cacheDirectory cache --runInBand
works "esbuild" "$tools/.bin/esbuild" program.js --bundle --minify --platform=node --outfile="$INTEROP_FOLDER/bundle.cjs"
works "the minified bundle" node "$INTEROP_FOLDER/bundle.cjs"
works "strict TypeScript" "$tools/.bin/tsc" program.ts --noEmit --strict --exactOptionalPropertyTypes --target es2020 \
    --module nodenext --types node --typeRoots "$tools/@types"
