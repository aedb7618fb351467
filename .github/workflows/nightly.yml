name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: nightly

jobs:
  test:
    name: Run all tests on the optimised build
    runs-on: ubuntu-24.04
    timeout-minutes: 300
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
      - run: tools/prepare-debian slow
      - uses: ./.github/actions/python
        with:
          also: gcc=16 go=1.27 maven=3.10 nodejs=26 openjdk=25 rust=1.100
      - run: make test-all
        env:
          FOREBAY_REQUIRE_PEERS: "1"
