name: Gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
      # A cache for each pull request would push that of `main` out of GitHub's 10 GB.
      cache: ${{ github.event_name == 'push' && 'write' || 'read' }}
