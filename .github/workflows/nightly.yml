name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # GitHub's runners have cgroup v2, so the step `statefulset` skips its tests here.
  full:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/full
