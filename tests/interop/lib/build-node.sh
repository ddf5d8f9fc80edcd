#!/usr/bin/env bash
# build-node.sh TOOLS RESULT : sets up clients/node/hello.js in a new project with the package's tarball and dependencies.
set -euo pipefail

tools=$1 result=$2
npm pack --silent --pack-destination "$tools" ../../clients/node >/dev/null
echo '{ "private": true }' >"$result/package.json"
# npm keeps the locked versions of the packages that the tarball needs, and drops the other entries.
cp ../../clients/node/package-lock.json "$result"
npm install --prefix "$result" --no-audit --no-fund --ignore-scripts --loglevel=error "$tools"/ordain-client-*.tgz || exit 3
cp ../../clients/node/hello.js "$result"
cat >"$result/hello" <<'END'
#!/bin/sh
exec node "$(dirname "$0")/hello.js" "$@"
END
chmod +x "$result/hello"
