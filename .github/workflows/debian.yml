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
      cache:
        description: >-
          `read` starts from the cache, and `write` also saves it. A release uses `none`, because the code of any earlier
          run on `main` could have changed the cache.
        type: string
        default: none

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
      # Maven takes root's home from the user database. The tests take theirs from HOME, which GitHub sets.
      CACHED_PATHS: |
        /usr/local/cargo/registry/cache
        /usr/local/cargo/registry/index
        /root/.m2/repository
        ~/.cache/lockstead-tests
        target/debug
        target/lints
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
          apt-get install --yes procps zstd
          micromamba create --yes --prefix /opt/tools --channel conda-forge python=3.15 openjdk=25
          echo /opt/tools/bin >>"$GITHUB_PATH"
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile minimal --component rustfmt,clippy
      # Neither Debian nor conda-forge has Maven 3.10.
      - name: Install Maven
        env:
          VERSION: 3.10.3
          SHA512: 7d3df2acfb4fd2a6e0e2bd19509e336484cc7c205e6c26bdba4cf5656a6513ee64d97e8de0350eb484b8e905c9b4b0058b9a14086293fed788599b593a3c16ff
        run: |
          archive=$RUNNER_TEMP/maven.tar.gz
          curl --fail --silent --show-error --location --retry 3 --output "$archive" \
            "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz"
          echo "$SHA512  $archive" | sha512sum --check
          tar --extract --file "$archive" --directory /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      # Each week starts with an empty cache. That drops unused files, and shows whether the tools still install.
      - id: week
        run: date --utc +week=%G-%V >>"$GITHUB_OUTPUT"
      - id: cache
        if: inputs.cache == 'read' || inputs.cache == 'write'
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.week.outputs.week }}-${{ hashFiles('.github/workflows/debian.yml') }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'tests/support/tools.py', 'tests/support/product.py') }}
          restore-keys: ${{ steps.week.outputs.week }}-${{ hashFiles('.github/workflows/debian.yml') }}-
      # Some checks call cargo with --offline.
      - run: cargo fetch --locked
      - run: ${{ inputs.command }}
      # Cargo compares only the times of source files. So the cache keeps no build of our code, which might pass for a
      # build of another commit.
      - name: Remove our own builds
        id: cleaned
        if: inputs.cache == 'write' && steps.cache.outputs.cache-hit != 'true'
        run: |
          cargo clean --workspace
          cargo clean --workspace --target-dir target/lints
          rm -rf target/lints/doc /root/.m2/repository/lockstead
      - if: steps.cleaned.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.cache.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v6
        if: inputs.artifact
        with:
          name: ${{ inputs.artifact }}
          path: target/${{ inputs.artifact }}
          if-no-files-found: error
