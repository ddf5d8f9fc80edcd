#!/usr/bin/env bash
# build-go.sh TOOLS RESULT : builds examples/go/hello.go as RESULT/hello. Go and the libraries come from Debian. The
# message code is generated from protos/proto under the package name that applications import.
set -euo pipefail

tools=$1 result=$2
messages=github.com/hyperledger/fabric-protos-go-apiv2
lib/debian.sh "$tools" 'golang-1.24-go=1.24.*' 'golang-1.24-src=1.24.*' \
    'golang-google-grpc-dev=1.64.0-*' 'golang-google-protobuf-dev=1.36.5-*' 'golang-github-golang-protobuf-1-5-dev=1.5.4-*' \
    'golang-google-genproto-dev=0.0~git20210726*' 'golang-golang-x-net-dev=1:0.27.0-*' 'golang-golang-x-sys-dev=0.22.0-*' \
    'golang-golang-x-text-dev=0.22.0-*' 'protoc-gen-go=1.36.5-*' 'protoc-gen-go-grpc=1.64.0-*'

files=(common/common.proto msp/identities.proto orderer/ab.proto)
packages=()
for file in "${files[@]}"; do
    packages+=("--go_opt=M$file=$messages/${file%/*}" "--go-grpc_opt=M$file=$messages/${file%/*}")
done
mkdir -p "$tools/messages/src"
PATH=$tools/usr/bin:$PATH "$PYTHON" -m grpc_tools.protoc -I ../../protos/proto "${packages[@]}" \
    --go_out="$tools/messages/src" --go-grpc_out="$tools/messages/src" "${files[@]}"

# Debian's libraries are found through GOPATH, not as modules.
export GOROOT=$tools/usr/lib/go-1.24 GOPATH=$tools/messages:$tools/usr/share/gocode GO111MODULE=off
export GOCACHE=$tools/cache GOENV=off GOFLAGS='' GOTOOLCHAIN=local CGO_ENABLED=0
"$GOROOT/bin/go" build -ldflags='-s -w' -o "$result/hello" ../../examples/go/hello.go
