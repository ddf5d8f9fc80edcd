name: Check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.head_ref && github.ref || github.sha }}
  cancel-in-progress: true

jobs:
  check:
    uses: ./.github/workflows/script.yml
    with:
      command: .ci/run
