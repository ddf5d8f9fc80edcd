#!/usr/bin/env bash
# Tests the example in examples/java.
source lib/check.sh
source lib/example.sh

example java
on_clusters java killed-leader
