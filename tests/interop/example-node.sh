#!/usr/bin/env bash
# Tests the example in examples/node.
source lib/check.sh
source lib/example.sh

example node
