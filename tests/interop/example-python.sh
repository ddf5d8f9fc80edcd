#!/usr/bin/env bash
# Tests the example in examples/python.
source lib/check.sh
source lib/example.sh

example python
