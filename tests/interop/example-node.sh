#!/usr/bin/env bash
# Tests the example in clients/node.
source lib/check.sh
source lib/example.sh

example node
