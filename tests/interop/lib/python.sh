#!/usr/bin/env bash
# python.sh PACKAGE==VERSION... : creates a virtual environment with these PyPI packages in the build directory, unless
# it exists, and prints the path of its interpreter.
set -euo pipefail
cd "$(dirname "$0")/.."

venv=${CARGO_TARGET_DIR:-$PWD/../../target}/interop-python
for package in "$@"; do
    if [[ ! -e $venv/.installed-$package ]]; then
        [[ -x $venv/bin/python ]] || python3 -m venv "$venv" >&2
        "$venv/bin/python" -m pip install --quiet --disable-pip-version-check "$package" >&2
        rm -f "$venv/.installed-${package%%==*}=="*
        touch "$venv/.installed-$package"
    fi
done
echo "$venv/bin/python"
