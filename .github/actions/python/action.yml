name: Install Python
description: Installs micromamba and the Python of .python-version from conda-forge, since Debian has neither.

inputs:
  also:
    description: Further packages of conda-forge, whose programs then precede Debian's
    default: ""

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
        micromamba-binary-path: /usr/local/bin/micromamba
    - shell: sh
      env:
        ALSO: ${{ inputs.also }}
      run: |
        version=$(cat .python-version)
        micromamba create --quiet --yes --channel conda-forge --prefix /opt/python "python=$version" pip
        ln -s "/opt/python/bin/python$version" /usr/local/bin
        [ -n "$ALSO" ] || exit 0
        micromamba create --quiet --yes --channel conda-forge --prefix /opt/toolchains $ALSO
        ln -s /opt/toolchains/bin/gcc /usr/local/bin/cc
        echo /opt/toolchains/bin >>"$GITHUB_PATH"
