# Functions for consortium_story.sh. Organisation N is the OS user 61000 + N, and only that user can enter its directory.
ROOT=$PWD
FAKETIME_LIBRARY=$(faketime -m -f +0 printenv LD_PRELOAD)
umask 022
chmod 755 .
mkdir bin load
mkdir -m 1777 public
# Other users may have no access to the build directory.
for program in ordain orderer; do install "$(command -v $program)" bin/; done
echo +0 > clock
for org in 1 2 3 4; do install -d -m 700 -o $((61000 + org)) org$org; done

# become ORG DIRECTORY COMMAND...
become() {
    user=$((61000 + $1))
    cd "$ROOT/org$1/$2"
    shift 2
    exec setpriv --reuid $user --regid $user --clear-groups env -i PATH="$ROOT/bin:/usr/bin:/bin" \
        LD_PRELOAD="$FAKETIME_LIBRARY" FAKETIME_TIMESTAMP_FILE="$ROOT/clock" FAKETIME_CACHE_DURATION=1 \
        FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_DISABLE_SHM=1 "$@"
}

# as ORG COMMAND...
as() (
    org=$1
    shift
    become "$org" . "$@"
)

# send FILE FROM TO...: the only way in which a file leaves an organisation.
send() (
    file=$1 from=$2
    shift 2
    as "$from" install -m 644 "$file" "../public/$from-$file"
    fails grep -q 'PRIVATE KEY' "public/$from-$file"
    for to; do as "$to" cp "../public/$from-$file" "$file"; done
)

# circulate PLAN AUTHOR SIGNER...: collects signatures in turn, and returns the plan to all participants.
circulate() (
    plan=$1 author=$2 holder=$2
    shift 2
    for signer; do
        send "$plan" "$holder" "$signer"
        as "$signer" ordain config sign "$plan"
        holder=$signer
    done
    send "$plan" "$holder" "$author" "$@"
)

fails() { ! "$@"; }

eventually() (
    deadline=$(($(date +%s) + 120))
    until "$@" > attempt.log 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || { echo "timed out: $*" && tail -n 20 attempt.log load/*.log && exit 1; }
        sleep 0.3
    done
)

# start ORG NODE
start() {
    become "$1" "orderer$2" orderer >> "node$1-$2.log" 2>&1 &
    echo $! > "node$1-$2.pid"
}

stop() {
    kill "$(cat "node$1-$2.pid")"
    wait "$(cat "node$1-$2.pid")"
}

restart() {
    stop "$@"
    start "$@"
}

healthy() { for org; do eventually as "$org" ordain status --once; done; }

# start_load ORG CHANNEL: submits unique messages, and records the acknowledged transaction ids and any failure.
start_load() {
    : > "load/$1-$2.ids"
    touch "load/$1-$2.active"
    (
        round=0
        while [ -e "load/$1-$2.active" ]; do
            round=$((round + 1))
            seq -f "$1-$round-%g" 5 | as "$1" ordain broadcast --channel "$2" --acknowledge committed --timeout 30s ||
                touch "load/$1-$2.failed"
            sleep 0.2
        done
    ) >> "load/$1-$2.ids" 2> "load/$1-$2.log" &
    echo $! > "load/$1-$2.pid"
}

stop_load() {
    rm "load/$1-$2.active"
    wait "$(cat "load/$1-$2.pid")"
}

has_lines() { [ "$(wc -l < "$1")" -ge "$2" ]; }

# Waits until every load has completed a round that began after this call.
progress() {
    for load in load/*.active; do
        eventually has_lines "${load%.*}.ids" $(($(wc -l < "${load%.*}.ids") + 10))
    done
}

# Like progress, and checks that no running load has had a failed submission.
progress_without_failures() {
    progress
    for load in load/*.active; do
        [ ! -e "${load%.*}.failed" ] || { echo "a submission failed" && tail -v -n 20 "${load%.*}.log" && return 1; }
    done
}

# has_everything ORG NODE CHANNEL: the node's verified chain has every acknowledged transaction, and none twice.
has_everything() {
    as "$1" ordain deliver -c connection.json --channel "$3" --orderer "127.0.0.1:7$1${2}0" --json > chain.json || return 1
    grep -o '"tx_id":"[0-9a-f]\{64\}' chain.json | cut -d '"' -f 4 | sort > ordered
    { uniq -d ordered | sed 's/^/repeated /' && sort load/*-"$3".ids | comm -23 - ordered | sed 's/^/lost /'; } | fails grep .
}
