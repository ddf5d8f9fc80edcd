#!/usr/bin/env bash
# build-python.sh TOOLS RESULT : copies clients/python/hello.py to an empty folder and installs the package's wheel and its
# dependencies. RESULT/python is an interpreter that sees only these packages.
set -euo pipefail

tools=$1 result=$2
pip=("$PYTHON" -m pip --quiet --disable-pip-version-check)
# Build from a copy, because pip leaves build files in the source directory.
cp -r ../../clients/python "$tools/source"
"${pip[@]}" wheel --no-deps --no-build-isolation --wheel-dir "$tools" "$tools/source"
# The dependencies get the versions that build.sh installed for $PYTHON.
"${pip[@]}" freeze >"$tools/constraints.txt"
"${pip[@]}" install --no-warn-conflicts --constraint "$tools/constraints.txt" --target "$result/packages" \
    "$tools"/ordain_client-*.whl || exit 3
cp ../../clients/python/hello.py "$result"
cat >"$result/python" <<'END'
#!/bin/sh
here=$(dirname "$0")
PYTHONPATH="$here/packages" exec "$here/../../interop-python/bin/python" -S "$@"
END
cat >"$result/hello" <<'END'
#!/bin/sh
here=$(dirname "$0")
exec "$here/python" "$here/hello.py" "$@"
END
chmod +x "$result/python" "$result/hello"
