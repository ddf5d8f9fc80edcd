#!/usr/bin/env bash
# Follows the Python tutorial in docs/applications.md, and the pages that continue it, in a new project outside the checkout.
source lib/check.sh

unset PYTHONPATH ORDAIN_CONNECTION
folder=$INTEROP_FOLDER/tutorial
mkdir -p "$folder"/{ordain/clients,project}
# pip leaves build files in the source directory.
cp -r "$INTEROP_ROOT/clients/python" "$folder/ordain/clients"
PATH=$(dirname "$INTEROP_ORDERER"):$(dirname "$INTEROP_ORDAIN"):$PATH

works "the pages" python3 -B lib/tutorial.py "$INTEROP_ROOT/docs" "$folder/project"
matches "the last page" "$output" '^applications/proofs.md: [1-9][0-9]* outputs compared$'
