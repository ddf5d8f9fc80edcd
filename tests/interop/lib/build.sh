#!/usr/bin/env bash
# build.sh LANGUAGE : builds examples/LANGUAGE as RESULT/hello with lib/build-LANGUAGE.sh, unless it is up to date, and
# prints its path. The result stays in the build directory, which is relocatable. Toolchains are not kept: Go's alone
# takes 600 MB. Exits with 3 if a prerequisite is unavailable.
set -euo pipefail
cd "$(dirname "$0")/.."

language=$1
if [[ $language == rust ]]; then
    # Cargo tracks changes itself. With these flags it builds the crates as it does for the tests.
    cargo build --quiet --locked --workspace --example hello --example outbox --example conditions --manifest-path ../../Cargo.toml
    echo "$(cd "${CARGO_TARGET_DIR:-../../target}" && pwd)/debug/examples/hello"
    exit
fi
mapfile -t sources < <(find "../../examples/$language/" -name node_modules -prune -o -name __pycache__ -prune -o -type f -print | sort)
sources+=(lib/build.sh lib/debian.sh "lib/build-$language.sh" ../../protos/proto/*/*.proto)
key=$(cat "${sources[@]}" | sha256sum | cut -c1-16)
built=${CARGO_TARGET_DIR:-$PWD/../../target}/interop-examples
result=$built/$language-$key
if [[ ! -x $result/hello ]]; then
    rm -rf "$built/$language-"*
    mkdir -p "$result"
    result=$(cd "$result" && pwd)
    tools=$(mktemp -d)
    trap 'rm -rf "$tools"' EXIT
    # Provides protoc and the Python package's dependencies.
    python=$(lib/python.sh grpcio==1.86.1 grpcio-tools==1.81.1 cryptography==51.0.1) || exit 3
    PYTHON=$python bash "lib/build-$language.sh" "$tools" "$result" >&2
fi
echo "$result/hello"
