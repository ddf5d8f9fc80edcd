# Builds the release files as artifacts of the run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  files:
    strategy:
      matrix:
        include:
          - { architecture: x86-64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    env:
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The binaries must not need a newer glibc than the image's Debian release has.
      - name: Build the binaries on Debian 12
        run: >
          docker run --rm --user "$(id --user):$(id --group)" --volume "$PWD:/source" --workdir /source
          --env "ORDAIN_COMMIT=$GITHUB_SHA" "docker.io/library/rust:$RUSTUP_TOOLCHAIN-bookworm"
          cargo build --profile dist --locked --bin orderer --bin ordain --bin ordain-agent
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: azure/setup-helm@v5
      # Runs outside a container, where the runner's own container engine works without nested cgroups.
      - run: ORDAIN_BINARIES=target/dist packaging/release
      - uses: actions/upload-artifact@v7
        with:
          name: ordain-${{ matrix.architecture }}
          path: target/release-files
          if-no-files-found: error
