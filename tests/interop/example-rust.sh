#!/usr/bin/env bash
# Tests the example in examples/rust.
source lib/check.sh
source lib/example.sh

example rust
