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
