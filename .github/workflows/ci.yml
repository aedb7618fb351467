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
      - run: .ci/run
