# Runs one of the scripts in `.ci` for the other workflows.
name: Script

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      needs-fabric:
        type: boolean
        default: false

permissions:
  contents: read

env:
  # A newer clippy can fail on unchanged code. `release.yml` uses the same version.
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # Some suites build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - name: Free disk space for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Download Fabric's release binaries
        if: inputs.needs-fabric
        run: |
          for version in 3.1.5 2.5.16; do
            mkdir "$RUNNER_TEMP/$version"
            curl --fail --silent --show-error --location \
              "https://github.com/hyperledger/fabric/releases/download/v$version/hyperledger-fabric-linux-amd64-$version.tar.gz" |
              tar --extract --gzip --directory "$RUNNER_TEMP/$version"
          done
          {
            echo "ORDAIN_FABRIC_ORDERER=$RUNNER_TEMP/3.1.5/bin/orderer"
            echo "ORDAIN_PEER=$RUNNER_TEMP/3.1.5/bin/peer"
            echo "ORDAIN_FABRIC_2_ORDERER=$RUNNER_TEMP/2.5.16/bin/orderer"
          } >>"$GITHUB_ENV"
      # The suites need root to install packages and to create namespaces.
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c "$COMMAND"
