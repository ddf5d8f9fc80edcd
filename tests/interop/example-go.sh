#!/usr/bin/env bash
# Tests the example in examples/go.
source lib/check.sh
source lib/example.sh

example go
on_clusters go
