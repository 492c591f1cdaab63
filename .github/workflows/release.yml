# Builds and publishes a release for a tag such as v0.5.0. See "Releasing" in CONTRIBUTING.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: "1.100.1"
  # The install script downloads from here, and so does ctl for a host of another platform.
  WHERRY_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the workspace's version
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version"
            exit 1
          fi

  test-all:
    needs: version
    uses: ./.github/workflows/test.yml
    with:
      target: test-all

  advisories:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo install cargo-audit --version 0.22.1 --locked
      - name: Fail if RustSec knows a vulnerability in a dependency
        run: cargo audit

  linux:
    needs: version
    strategy:
      matrix:
        include:
          - { arch: x86_64, runner: ubuntu-24.04 }
          - { arch: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: make dist LTO=1
        env:
          TARGETS: ${{ matrix.arch }}
      - uses: actions/upload-artifact@v7
        with:
          name: linux-${{ matrix.arch }}
          path: dist/
          if-no-files-found: error

  ctl:
    needs: version
    strategy:
      matrix:
        include:
          - { name: macos-aarch64, target: aarch64-apple-darwin, runner: macos-15 }
          - { name: macos-x86_64, target: x86_64-apple-darwin, runner: macos-15 }
          - { name: windows-x86_64, target: x86_64-pc-windows-msvc, runner: windows-2025 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      NAME: ${{ matrix.name }}
      TRIPLE: ${{ matrix.target }}
      # So that ctl.exe needs no Visual C++ runtime.
      CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update --target "$TRIPLE"
      - run: cargo build --locked --release --package cli --bin ctl --target "$TRIPLE"
      - name: Check that it starts and reads a Compose file
        # The runner is an arm64 Mac.
        if: matrix.name != 'macos-x86_64'
        run: |
          "target/$TRIPLE/release/ctl" config -f examples/hello/compose.yaml
      - name: Pack it
        run: |
          name=ctl-${GITHUB_REF_NAME#v}-$NAME
          mkdir dist "$name"
          python packaging/licences "$TRIPLE" >"$name/licences.txt"
          cp "$name/licences.txt" "dist/$name.licences.txt"
          cp LICENSE CHANGELOG.md "$name"
          if [[ $RUNNER_OS == Windows ]]; then
            cp "target/$TRIPLE/release/ctl.exe" "$name"
            7z a "dist/$name.zip" "$name"
          else
            cp "target/$TRIPLE/release/ctl" "$name"
            COPYFILE_DISABLE=1 tar -czf "dist/$name.tar.gz" "$name"
          fi
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: dist/
          if-no-files-found: error

  # The only job that may write. It runs no code of the repository.
  publish:
    needs: [test-all, advisories, linux, ctl]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - name: Add the checksums of ctl, and verify all
        working-directory: dist
        run: |
          for file in ctl-*; do
            sha256sum "$file" >"$file.sha256"
          done
          sha256sum --check ./*.sha256
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          flags=(--verify-tag --title "Wherry ${GITHUB_REF_NAME#v}")
          [[ $GITHUB_REF_NAME != *-* ]] || flags+=(--prerelease)
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          cat >notes.md <<END
          To install ctl on Linux or macOS, run:

              curl -fsSL $WHERRY_RELEASE_URL/install.sh | sh

          Read the [changelog]($changelog) before you upgrade.
          END
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" --notes-file notes.md dist/*
