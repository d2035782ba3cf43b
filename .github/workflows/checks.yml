# Runs the checks that are too slow for each commit, with one job for each. CONTRIBUTING.md says what they check.
name: Checks

on:
  schedule:
    - cron: '43 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: '0'

jobs:
  check:
    name: ${{ matrix.make }}
    # It has rustup, Python 3.12, a C compiler, conda, Chrome, curl, jq and the AWS CLI.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { make: check-adoption, micromamba: true }
          - { make: check-changes }
          - { make: check-copies, micromamba: true }
          - { make: check-deletion }
          - { make: check-filters }
          - { make: check-install, node: true }
          - { make: check-laptop, node: true }
          - { make: check-ledger, node: true }
          - { make: check-localstack, micromamba: true, node: true }
          - { make: check-page, node: true }
          - { make: check-providers, micromamba: true }
          - { make: check-recipes }
          - { make: check-repairs }
          - { make: check-routes }
          - { make: check-scale }
          - { make: check-services }
          - { make: check-shells, zsh: true }
          - { make: check-terraform, micromamba: true }
          - { make: check-timers, node: true, micromamba: true }
          - { make: check-tutorial }
          - { make: check-upgrade, node: true }
          - { make: check-webhooks }
          - { make: check-whole }
          - { make: compat }
          - { make: explore }
          - { make: features }
          - { make: sim }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # some checks deploy an earlier release
      - name: Install micromamba, with which the target gets its other programs
        if: matrix.micromamba
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/micromamba" --override-channels --channel conda-forge micromamba=2.9.0
          sudo ln -s "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
      - name: Install Node
        if: matrix.node
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/node" --override-channels --channel conda-forge nodejs=26.10.0
          echo "$RUNNER_TEMP/node/bin" >> "$GITHUB_PATH"
      - name: Install zsh
        if: matrix.zsh
        run: sudo apt-get update && sudo apt-get install --yes zsh
      - name: Install Rust, and download the crates for the checks that build offline
        run: rustup toolchain install && cargo fetch --locked
      - run: make ${{ matrix.make }}
