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
      fabric:
        description: >
          Empty for no Fabric; `newest` for the newest supported release of each line; a tag that replaces the newest
          release of its line; or `main`.
        type: string
        default: ""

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
        if: inputs.fabric != '' && inputs.fabric != 'main'
        shell: bash
        env:
          FABRIC: ${{ inputs.fabric }}
        run: |
          for line in 2 3; do
            tag=$(.ci/fabric-releases newest "$line")
            [[ $FABRIC != "v$line".* ]] || tag=$FABRIC
            mkdir "$RUNNER_TEMP/fabric-$line"
            curl --fail --silent --show-error --location \
              "https://github.com/hyperledger/fabric/releases/download/$tag/hyperledger-fabric-linux-amd64-${tag#v}.tar.gz" |
              tar --extract --gzip --directory "$RUNNER_TEMP/fabric-$line"
          done
          mkdir "$RUNNER_TEMP/ca"
          curl --fail --silent --show-error --location \
            https://github.com/hyperledger/fabric-ca/releases/download/v1.5.21/hyperledger-fabric-ca-linux-amd64-1.5.21.tar.gz |
            tar --extract --gzip --directory "$RUNNER_TEMP/ca"
          {
            echo "ORDAIN_FABRIC_CA_BIN=$RUNNER_TEMP/ca/bin"
            echo "ORDAIN_FABRIC_ORDERER=$RUNNER_TEMP/fabric-3/bin/orderer"
            echo "ORDAIN_PEER=$RUNNER_TEMP/fabric-3/bin/peer"
            echo "ORDAIN_FABRIC_2_ORDERER=$RUNNER_TEMP/fabric-2/bin/orderer"
            echo "ORDAIN_FABRIC_BIN=$RUNNER_TEMP/fabric-3/bin"
            echo "ORDAIN_FABRIC_2_BIN=$RUNNER_TEMP/fabric-2/bin"
          } >>"$GITHUB_ENV"
      # Fabric publishes neither binaries nor images for its main branch. The repository variable is the address of an
      # archive that has the layout of a release: bin/orderer and config/orderer.yaml.
      - name: Download Fabric's main branch
        if: inputs.fabric == 'main'
        shell: bash
        env:
          ARCHIVE: ${{ vars.FABRIC_MAIN_ARCHIVE }}
        run: |
          mkdir "$RUNNER_TEMP/fabric-main"
          curl --fail --silent --show-error --location "${ARCHIVE:?set the repository variable FABRIC_MAIN_ARCHIVE}" |
            tar --extract --gzip --directory "$RUNNER_TEMP/fabric-main"
          echo "ORDAIN_FABRIC_MAIN_ORDERER=$RUNNER_TEMP/fabric-main/bin/orderer" >>"$GITHUB_ENV"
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
