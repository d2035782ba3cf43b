# Builds the functions, and the tool `oncebox` for Linux and macOS, for both architectures. It attaches them to a release, so that
# their users need no Rust. The release stays a draft, and nothing is published to a registry.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  draft:
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --draft --prerelease
        env:
          GH_TOKEN: ${{ github.token }}

  build:
    needs: draft
    strategy:
      matrix:
        include:
          - { architecture: x86-64, runner: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { architecture: arm64, runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: write
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      TARGET: ${{ matrix.target }}
      # The oldest glibc on which the tool starts: that of Amazon Linux 2.
      GLIBC: '2.26'
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make build-release ARCH="--$ARCHITECTURE"
      - run: make check-release
      - name: build the tool with zig, which can link against an old glibc
        # The optimisations of cargo-lambda are for the processors of Lambda.
        run: |
          PATH="$PWD/.local/zig/bin:$PATH" cargo lambda build --release --locked --package oncebox-cli --bin oncebox \
            --target "$TARGET.$GLIBC" --disable-optimizations --lambda-dir target/tool
          target/tool/oncebox/bootstrap --version
          needed=$(objdump -T target/tool/oncebox/bootstrap | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -1)
          printf '%s\n' "$needed" "$GLIBC" | sort -V --check
      - name: list the packages in each program (SBOM)
        run: |
          cargo install --locked cargo-cyclonedx --version 0.5.10
          cargo cyclonedx --format json
      - name: collect the files with their checksums
        run: |
          mkdir release
          for zip in target/lambda/*/bootstrap.zip; do
            cp "$zip" "release/$(basename "$(dirname "$zip")")-$ARCHITECTURE.zip"
          done
          cp target/tool/oncebox/bootstrap "release/oncebox-$ARCHITECTURE"
          for list in functions/*/*.cdx.json infra/cli/*.cdx.json; do
            cp "$list" "release/$(basename "$list" .cdx.json)-$ARCHITECTURE.cdx.json"
          done
          cd release
          sha256sum -- * > "SHA256SUMS-$ARCHITECTURE"
      - run: gh release upload "$GITHUB_REF_NAME" release/*
        env:
          GH_TOKEN: ${{ github.token }}

  starter:
    # What people deploy. On this runner, it needs no QEMU.
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make check-arm64

  compat:
    # CI leaves out the programs of the releases between the oldest and the newest.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: make compat

  packages:
    needs: draft
    # The bundle's functions are for arm64, and the emulator runs them.
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Install Node
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/node" --override-channels --channel conda-forge nodejs=26.10.0
          echo "$RUNNER_TEMP/node/bin" >> "$GITHUB_PATH"
      - run: make package ARCH=--arm64
      - run: make check-bundle
      - name: add the checksums
        working-directory: target/packages
        run: sha256sum -- * > ../SHA256SUMS-packages
      - run: gh release upload "$GITHUB_REF_NAME" target/packages/* target/SHA256SUMS-packages
        env:
          GH_TOKEN: ${{ github.token }}

  macos:
    needs: draft
    strategy:
      matrix:
        include:
          - { architecture: x86-64, target: x86_64-apple-darwin }
          - { architecture: arm64, target: aarch64-apple-darwin }
    runs-on: macos-15
    timeout-minutes: 90
    permissions:
      contents: write
    env:
      NAME: macos-${{ matrix.architecture }}
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install && rustup target add "$TARGET"
      - run: cargo build --release --locked --package oncebox-cli --target "$TARGET"
      - name: list the packages in the tool (SBOM)
        run: |
          cargo install --locked cargo-cyclonedx --version 0.5.10
          cargo cyclonedx --format json --target "$TARGET"
      - name: collect the files with their checksums
        run: |
          mkdir release
          cp "target/$TARGET/release/oncebox" "release/oncebox-$NAME"
          cp infra/cli/oncebox-cli.cdx.json "release/oncebox-cli-$NAME.cdx.json"
          cd release
          shasum --algorithm 256 -- * > "SHA256SUMS-$NAME"
      - run: gh release upload "$GITHUB_REF_NAME" release/*
        env:
          GH_TOKEN: ${{ github.token }}
