#!/usr/bin/env bash
# Runs the installation commands of docs/applications.md in new projects outside the checkout. Then reinstalls each
# package from the files that a project commits, at another path and without the checkout.
source lib/check.sh

unset NODE_PATH PYTHONPATH
export npm_config_audit=false npm_config_fund=false npm_config_prefer_offline=true
page=$INTEROP_ROOT/docs/applications.md
connection=$INTEROP_QUICKSTART/installations.json
# quickstart-chain.js ignores only the transactions with this beginning.
text='hello from a new project'

# block FILE TEXT : prints the code block that contains the text.
block() {
    awk -v text="$2" '/^```/ { if (inside && index(code, text)) printf "%s", code; inside = !inside; code = ""; next }
        { code = code $0 "\n" }' "$1"
}

# install LANGUAGE TOOL : runs the page's commands in the project LANGUAGE.
install() {
    local commands readme
    commands=$(block "$page" "$2 install")
    readme=$(block "ordain/clients/$1/README.md" "$2 install" | sed '$d')
    equal "the commands in the README for $1" "$readme" "$commands"
    commands+=$'\n'$(block "$page" "clients/$1/hello")
    commands=${commands//good morning/$text}
    works "the commands for $1" env -C "$1" PATH="$PWD/$1/venv/bin:$PATH" bash -ec "${commands//ordain-quickstart\/connection.json/$connection}"
    matches "the example for $1" "$output" "^block [0-9]+: $text$"
}

mkdir -p "$INTEROP_FOLDER"/installations/{ordain,python,node,rust/src,clone}
cd "$INTEROP_FOLDER/installations"
# The examples write a cursor beside their connection file.
cp "$INTEROP_QUICKSTART/connection.json" "$connection"
tar --create --directory "$INTEROP_ROOT" --exclude node_modules clients | tar --extract --directory ordain
python3 -m venv python/venv
echo '{ "name": "application", "type": "module" }' >node/package.json
install python pip
install node npm

cp -r python/{vendor,requirements.txt,hello.py} node/{*.tgz,package*.json,hello.cjs} clone
rm -rf ordain python node
cd clone
python3 -m venv venv
works "pip install -r" venv/bin/pip install -r requirements.txt
works "Python after the reinstallation" venv/bin/python hello.py "$connection" "$text"
works "the wheel's licence" cmp "$INTEROP_ROOT/LICENSE" venv/lib/*/site-packages/ordain_client-*/licenses/LICENSE
for command in ci install; do
    works "npm $command" npm "$command"
    works "Node.js after npm $command" node hello.cjs "$connection" "$text"
done
works "the tarball's licence" cmp "$INTEROP_ROOT/LICENSE" node_modules/ordain-client/LICENSE

# The crate is a path dependency, so it needs the checkout. tests/released/check compiles it outside the workspace.
cd ../rust
ln -s "$INTEROP_ROOT" ../ordain
printf '[package]\nname = "application"\nedition = "2024"\n\n%s\n' "$(block "$page" '[dependencies]')" >Cargo.toml
cp ../ordain/examples/rust/hello.rs src/main.rs
works "resolving the crates" cargo generate-lockfile
works "the crates of the lock file" cargo tree --locked --depth 1
matches "the dependency" "$output" ' sdk v'
