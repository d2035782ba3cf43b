# Tries what users have and Cargo.lock does not: other versions of the dependencies and of Rust, and macOS.
name: Versions

on:
  schedule:
    - cron: '17 4 * * 1'
  workflow_dispatch:
  pull_request:
    paths: ['**/Cargo.toml', .github/workflows/versions.yml]

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: '0'

jobs:
  lowest:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make check-lowest

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: check the published crates with the rust-version of Cargo.toml
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          cargo "+$version" check --locked --all-features -p oncebox -p oncebox-testing -p oncebox-cli

  newest:
    # A release of somebody else must not fail a pull request.
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: stable
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup update stable && cargo update
      - run: make demo
      - run: make test
      - run: make test-rust

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo test --locked --workspace --features fault-injection --test consumer --test puts --test relay --test http --test router
      - run: make demo
      - name: follow getting started
        run: |
          python3 infra/local/bootstrap.py emulator runner
          cd infra/local && ../../.local/emulator/bin/python -m tests.starter_test
