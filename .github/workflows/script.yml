# Runs one of the scripts in `.ci` for the other workflows.
name: Script

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      needs-debian-packages:
        type: boolean
        default: false
      needs-fabric:
        type: boolean
        default: false

permissions:
  contents: read

env:
  # A newer clippy can fail on unchanged code. `release.yml` uses the same version.
  RUSTUP_TOOLCHAIN: 1.100.1
  CACHED_PATHS: |
    ~/.cargo/registry
    target/debug

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # Some suites build the previous release.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v3
      - name: Free disk space for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # Otherwise `.ci/run` links this directory to its own cache.
      - run: mkdir target
      - id: cache
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.CACHED_PATHS }}
          key: dependencies-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml') }}
          # A run that saves the cache starts without an outdated one, so that the cache does not grow.
          restore-keys: ${{ github.event_name != 'push' && format('dependencies-{0}-', env.RUSTUP_TOOLCHAIN) || '' }}
      # The Go and Java examples use Debian's libraries.
      - name: Copy the keyring and the mirror's address from Debian's image
        if: inputs.needs-debian-packages
        shell: bash
        run: |
          in_debian() { docker run --rm docker.io/library/debian:bookworm-slim "$@"; }
          keyring=/usr/share/keyrings/debian-archive-keyring.gpg
          in_debian cat "$keyring" | sudo tee "$keyring" >/dev/null
          in_debian sed -n 's|^URIs: \(.*/debian\)$|DEBIAN_MIRROR=\1|p' /etc/apt/sources.list.d/debian.sources >>"$GITHUB_ENV"
      - name: Download Fabric's release binaries
        if: inputs.needs-fabric
        run: |
          for version in 3.1.5 2.5.16; do
            mkdir "$RUNNER_TEMP/$version"
            curl --fail --silent --show-error --location \
              "https://github.com/hyperledger/fabric/releases/download/v$version/hyperledger-fabric-linux-amd64-$version.tar.gz" |
              tar --extract --gzip --directory "$RUNNER_TEMP/$version"
          done
          mkdir "$RUNNER_TEMP/ca"
          curl --fail --silent --show-error --location \
            https://github.com/hyperledger/fabric-ca/releases/download/v1.5.21/hyperledger-fabric-ca-linux-amd64-1.5.21.tar.gz |
            tar --extract --gzip --directory "$RUNNER_TEMP/ca"
          {
            echo "ORDAIN_FABRIC_CA_BIN=$RUNNER_TEMP/ca/bin"
            echo "ORDAIN_FABRIC_ORDERER=$RUNNER_TEMP/3.1.5/bin/orderer"
            echo "ORDAIN_PEER=$RUNNER_TEMP/3.1.5/bin/peer"
            echo "ORDAIN_FABRIC_2_ORDERER=$RUNNER_TEMP/2.5.16/bin/orderer"
            echo "ORDAIN_FABRIC_BIN=$RUNNER_TEMP/3.1.5/bin"
            echo "ORDAIN_FABRIC_2_BIN=$RUNNER_TEMP/2.5.16/bin"
          } >>"$GITHUB_ENV"
      # The suites need root to install packages and to create namespaces.
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c "$COMMAND"
      - name: Keep only the compiled dependencies
        id: trim
        if: github.event_name == 'push' && steps.cache.outputs.cache-hit != 'true'
        run: |
          sudo chown --recursive "$(id --user)" ~/.cargo target
          cargo clean --workspace
      - if: steps.trim.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.cache.outputs.cache-primary-key }}
