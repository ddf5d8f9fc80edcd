#!/usr/bin/env bash
# Prints the path of an interpreter with the oldest library versions that clients/python accepts.
set -euo pipefail
cd "$(dirname "$0")/.."

mapfile -t oldest < <(grep '^dependencies' ../../clients/python/pyproject.toml | grep -o '[a-z]*>=[0-9.]*' | tr '>' =)
CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/../../target}/oldest lib/python.sh "${oldest[@]}"
