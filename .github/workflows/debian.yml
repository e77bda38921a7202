# Runs a command on the system that the scripts in .ci need: see docs/testing.md#run-the-tests.
name: Run on Debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    env:
      # Each new Rust has new lints, which would fail a run that has changed nothing.
      RUSTUP_TOOLCHAIN: 1.95.0
    container:
      image: rust:1.95-bookworm
      # The tests mount file systems and loop devices, and leave orphans to be reaped. They also write overlays to /tmp,
      # which therefore can't be on the container's own overlay.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release and the clients' branches are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Prepare the system
        run: |
          git config --system safe.directory '*'
          apt-get update
          apt-get install --yes procps python3-venv
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rustfmt,clippy
      - run: ${{ inputs.command }}
      - uses: actions/upload-artifact@v6
        with:
          name: release-files
          path: target/release-files
          if-no-files-found: ignore
