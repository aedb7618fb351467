name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call: # from a release

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: Lint and test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests install their peers from Debian, and create network namespaces.
    container:
      image: debian:trixie
      options: --privileged --init
    steps:
      - name: Install git for the checkout
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # tests/compat runs the released commits
          persist-credentials: false
      - run: tools/prepare-debian
      - uses: ./.github/actions/python
        with:
          also: gcc=16 go=1.27 maven=3.10 nodejs=26 openjdk=25 rust=1.100
      - run: .ci/run

  command:
    name: Run the command on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@a309ff8b426b58ec0e2a45f0f869d46889d02405 # v6.2.0
        with:
          python-version-file: .python-version
      - run: python -m pip install .
      - run: python -P tests/support/laptop/offline_check.py

  user:
    name: Run the fast tests as an ordinary user, on the oldest Debian
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: debian:bookworm
      options: --init
    steps:
      - name: Install what the README asks for
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - run: |
          useradd --create-home engineer
          chown -R engineer: .
          runuser -u engineer -- make test
