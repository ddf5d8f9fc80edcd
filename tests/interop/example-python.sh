#!/usr/bin/env bash
# Tests the example in clients/python.
source lib/check.sh
source lib/example.sh

example python
