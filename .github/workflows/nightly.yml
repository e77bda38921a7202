name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The script names its own steps, so a new step needs no change here.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.plan.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: plan
        run: |
          steps=$(.ci/full --jobs)
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  # GitHub ends a job after six hours, so each step has a job of its own. A step that needs `build` runs that first.
  full:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.steps) }}
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/full ${{ matrix.step }}
      cache: read

  advisories:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/advisories
