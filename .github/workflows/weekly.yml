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
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The deployment suites need hybrid cgroups, which the runners lack. Each job makes its own builds.
      - id: list
        shell: bash
        run: |
          suites=$(.ci/long --list | awk '$1 !~ /^(deployments|fabric-platforms)$/ && $1 !~ /-build$/ { print $1 }' | jq -cnR '[inputs]')
          echo "suites=$suites" >>"$GITHUB_OUTPUT"

  long:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    uses: ./.github/workflows/script.yml
    with:
      command: .ci/long --full ${{ matrix.suite }}
      needs-fabric: ${{ startsWith(matrix.suite, 'fabric-') }}
