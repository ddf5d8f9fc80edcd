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
    # The binaries must not need a newer glibc than the image's Debian release has. Podman needs the options.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --volume /var/lib/containers
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes podman npm python3-pip
      - uses: azure/setup-helm@v4
      - run: packaging/release
      - uses: actions/upload-artifact@v4
        with:
          name: ordain-${{ matrix.architecture }}
          path: target/release-files
          if-no-files-found: error
