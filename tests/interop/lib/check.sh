# Counted assertions for bash scripts. Source this file. The number of checks is printed on exit.
set -euo pipefail

checks=0
trap 'echo "checks: $checks"' EXIT

# failed WHAT
failed() {
    echo "check failed: $1" >&2
    exit 1
}

# equal WHAT ACTUAL EXPECTED
equal() {
    [[ $2 == "$3" ]] || failed "$1: got '$2', expected '$3'"
    checks=$((checks + 1))
}

# matches WHAT TEXT EXTENDED_REGULAR_EXPRESSION
matches() {
    grep -Eq -- "$3" <<<"$2" || failed "$1: '$2' does not match '$3'"
    checks=$((checks + 1))
}

# fails WHAT COMMAND... : asserts a non-zero exit status. Stores the output in $output.
fails() {
    local what=$1
    shift
    if output=$("$@" 2>&1 | tr -d '\0'); then failed "$what: unexpectedly succeeded: $output"; fi
    checks=$((checks + 1))
}

# works WHAT COMMAND... : asserts exit status 0. Stores the output in $output.
works() {
    local what=$1
    shift
    output=$("$@" 2>&1 | tr -d '\0') || failed "$what: $output"
    checks=$((checks + 1))
}
