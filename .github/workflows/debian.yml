# Runs a command on the system that the scripts in .ci need: see docs/testing.md#run-the-tests.
name: Run on Debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      artifact:
        description: A folder in `target` to upload under its own name. Only one job of a run may upload each name.
        type: string

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    env:
      # The image sets no locale, so some tools would take their input for ASCII.
      LANG: C.UTF-8
      # Each new Rust has new lints, which would fail a run that has changed nothing.
      RUSTUP_TOOLCHAIN: 1.100.1
    container:
      image: rust:1.100-bookworm
      # The tests mount file systems and loop devices, and leave orphans to be reaped. They also write overlays to /tmp,
      # which therefore can't be on the container's own overlay. Docker's 64 MB of shared memory are too few for Chromium.
      options: --privileged --init --volume /tmp --shm-size 2g
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      # GitHub promises only 14 GB of disk, for the image, several builds and all tools. Other machines keep their SDKs.
      - name: Free disk space
        if: runner.environment == 'github-hosted'
        run: |
          find /unused -mindepth 2 -delete
          df --human-readable .
      - uses: actions/checkout@v5
        with:
          # The last release and the clients' branches are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Prepare the system
        run: |
          git config --system safe.directory '*'
          apt-get update
          apt-get install --yes procps
          micromamba create --yes --prefix /opt/tools --channel conda-forge python=3.15 openjdk=25 maven
          echo /opt/tools/bin >>"$GITHUB_PATH"
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile minimal --component rustfmt,clippy
          # Some checks call cargo with --offline.
          cargo fetch --locked
      - run: ${{ inputs.command }}
      - uses: actions/upload-artifact@v6
        if: inputs.artifact
        with:
          name: ${{ inputs.artifact }}
          path: target/${{ inputs.artifact }}
          if-no-files-found: error
