# docs/advanced/release.md describes the setup. Started by hand on a branch, this builds everything and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: release

env:
  TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
  CONTAINER_REGISTRY: ghcr.io

jobs:
  plan:
    name: Check the tag and list the parts
    runs-on: ubuntu-24.04
    outputs:
      python: ${{ steps.plan.outputs.python }}
      debian: ${{ steps.plan.outputs.debian }}
      previews: ${{ steps.plan.outputs.previews }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - id: plan
        run: make --silent release-plan >>"$GITHUB_OUTPUT"

  test:
    name: Test
    needs: plan
    uses: ./.github/workflows/ci.yml

  python:
    name: Build and start ${{ matrix.part }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.python) }}
    runs-on: ${{ endsWith(matrix.part, 'arm64') && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - run: make release-part
        env:
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.part }}
          path: dist/parts/${{ matrix.part }}
          if-no-files-found: error

  debian:
    name: Build and start ${{ matrix.part }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.debian) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 200
    continue-on-error: ${{ contains(fromJSON(needs.plan.outputs.previews), matrix.part) }}
    environment: release
    # The builds need Debian's tools, and mount file systems in their chroots.
    container:
      image: debian:bookworm
      options: --privileged --init
    steps:
      - name: Prepare the container
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends ca-certificates git make openssl procps
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - run: make release-part
        timeout-minutes: 180 # a step that runs out of time fails, but a job is cancelled, and would stop the release
        env:
          PART: ${{ matrix.part }}
          STORAGE_DRIVER: vfs # buildah cannot use overlays inside a container
          FOREBAY_MAINTAINER: ${{ vars.MAINTAINER }}
          # Only images are signed.
          CA_CERTIFICATE: ${{ startsWith(matrix.part, 'image-') && vars.CA_CERTIFICATE || '' }}
          SIGNER_CERTIFICATE: ${{ startsWith(matrix.part, 'image-') && vars.SIGNER_CERTIFICATE || '' }}
          SIGNER_KEY: ${{ startsWith(matrix.part, 'image-') && secrets.SIGNER_KEY || '' }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.part }}
          path: dist/parts/${{ matrix.part }}
          if-no-files-found: error
          compression-level: 0

  assemble:
    name: Join the parts and sign them
    needs: [python, debian]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    container:
      image: debian:bookworm
    steps:
      - name: Prepare the container
        run: |
          apt-get -qq update
          apt-get -qq install -y --no-install-recommends ca-certificates git make openssl procps
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist/parts
      - run: make release
        env:
          CA_CERTIFICATE: ${{ vars.CA_CERTIFICATE }}
          SIGNER_CERTIFICATE: ${{ vars.SIGNER_CERTIFICATE }}
          SIGNER_KEY: ${{ secrets.SIGNER_KEY }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: release
          path: |
            dist
            !dist/parts
          if-no-files-found: error
          compression-level: 0

  publish:
    name: Publish the files and the container
    if: github.ref_type == 'tag'
    needs: [assemble, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # to create the release
      packages: write # to push the container
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/python
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: dist
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}

  manual:
    name: Publish the manual on GitHub Pages
    needs: publish
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write # to deploy the site
      id-token: write # to prove where it comes from
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: python
          path: dist
      - run: unzip -q dist/*-manual.zip -d site
      - uses: actions/upload-pages-artifact@7b1f4a764d45c48632c6b24a0339c27f5614fb0b # v4.0.0
        with:
          path: site
      - uses: actions/deploy-pages@d6db90164ac5ed86f2b6aed7e0febac5b3c0c03e # v4.0.5

  pypi:
    name: Publish to PyPI
    needs: publish
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write # for trusted publishing
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "{python,wheel-*}"
          path: dist
          merge-multiple: true
      - run: rm dist/revision dist/*-manual.zip
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2
