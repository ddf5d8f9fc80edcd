name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    uses: ./.github/workflows/script.yml
    with:
      command: .ci/run --all
      needs-debian-packages: true

  fabric:
    strategy:
      fail-fast: false
      matrix:
        suite: [fabric-settings, fabric-verdicts, fabric-orderer, fabric-2-orderer]
    uses: ./.github/workflows/script.yml
    with:
      command: .ci/long ${{ matrix.suite }}
      fabric: newest

  fabric-tags:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/checkout@v5
        with:
          repository: hyperledger/fabric
          path: target/fabric
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/fabric-releases check target/fabric
