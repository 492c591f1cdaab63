# Runs the linters and `make test` for each change. The release workflow calls it for `make test-all`.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      target:
        description: The target of the Makefile that runs the tests.
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Get micromamba, with which the scripts install some linters and programs
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # The target directory has the copy of the sources that it was built from, so any earlier one is safe to use.
      - uses: actions/cache@v6
        with:
          path: ${{ runner.temp }}/cache
          key: build-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-${{ github.sha }}
          restore-keys: build-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-
      - run: sudo modprobe --all br_netfilter fuse vxlan
      # The tests need Debian's packages, root, and a Docker Engine that they may disturb.
      - name: Lint and test in Debian
        env:
          TARGET: ${{ inputs.target || 'test' }}
        run: |
          docker run --rm --privileged --init --volume /var/lib/docker --volume /var/tmp --volume /tmp \
            --volume "$GITHUB_WORKSPACE:/wherry" --workdir /wherry \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            --volume "$RUNNER_TEMP/cache/target:/root/.cache/wherry-target" \
            --volume "$RUNNER_TEMP/cache/registry:/usr/local/cargo/registry" \
            rust:1.100-bookworm sh -c \
            'git config --global safe.directory /wherry && rustup component add clippy rustfmt && .ci/run "$1"' sh "$TARGET"
      - name: Make the build readable, and small enough for the cache
        run: |
          sudo rm -rf "$RUNNER_TEMP/cache/target/debug/incremental"
          sudo chown -R "$USER" "$RUNNER_TEMP/cache"
