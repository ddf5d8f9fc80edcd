name: Weekly

on:
  schedule:
    - cron: "47 4 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      suites: ${{ steps.list.outputs.suites }}
      older: ${{ steps.list.outputs.older }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The deployment suites need hybrid cgroups, which the runners lack. Each job makes its own builds.
      - id: list
        shell: bash
        run: |
          suites=$(.ci/long --list | awk '$1 !~ /^(deployments|fabric-platforms)$/ && $1 !~ /-build$/ { print $1 }' | jq -cnR '[inputs]')
          older=$(.ci/fabric-releases older | jq -cnR '[inputs]')
          printf 'suites=%s\nolder=%s\n' "$suites" "$older" >>"$GITHUB_OUTPUT"

  long:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    uses: ./.github/workflows/script.yml
    with:
      command: .ci/long --full ${{ matrix.suite }}
      fabric: ${{ matrix.suite == 'upstream-main' && 'main' || startsWith(matrix.suite, 'fabric-') && 'newest' || '' }}

  older-fabric:
    needs: list
    if: needs.list.outputs.older != '[]'
    strategy:
      fail-fast: false
      matrix:
        release: ${{ fromJSON(needs.list.outputs.older) }}
        suite: [mixed, fabric-takeover, fabric-settings]
    uses: ./.github/workflows/script.yml
    with:
      command: >-
        .ci/long --full
        ${{ matrix.suite != 'mixed' && matrix.suite || startsWith(matrix.release, 'v2.') && 'fabric-2-orderer fabric-system-channel' || 'fabric-orderer' }}
      fabric: ${{ matrix.release }}
