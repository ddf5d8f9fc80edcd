#!/bin/bash
# readiness QUERY HOST:PORT : succeeds if the node is ready, and is a member of the channels that QUERY selects or, with an empty
# query, of any channel. The chart passes this text to `bash -c`, so it works with every image version.
set -u

exec 3<>"/dev/tcp/${2%:*}/${2##*:}" || exit 1
printf 'GET /readyz?verbose&%s HTTP/1.0\r\n\r\n' "$1" >&3
response=$(cat <&3)
relation='"consensusRelation":"'
if [[ $response != HTTP/1.?" 200 "* ]]; then
    echo "not ready: ${response#*$'\r\n\r\n'}"
elif [[ $1 && $response == *"$relation"follower* ]]; then
    echo "only a follower of a required channel"
elif [[ ! $response =~ "$relation"(consenter|other) ]]; then
    echo "not a member of any channel"
else
    exit 0
fi
exit 1
