# Sourced by the build scripts, from the top of the tree.
version=$(sed -n 's/^__version__.*"\(.*\)".*/\1/p' gateway/__init__.py)
kind=compiled
[ -z "${FOREBAY_INTERPRETED:-}" ] || kind=interpreted
# What a package or a container must pass, as a script for sh -e
DEMO="forebay --version | grep -F '($kind)' || { echo 'forebay: this build is not $kind' >&2; exit 1; }; forebay demo"

say() { echo "forebay: $*" >&2; }

helper() { PYTHONPATH=. /usr/bin/python3 -B -c "$@"; }

need_root() { [ "$(id -u)" = 0 ] || { say "$1 needs root" && exit 1; }; }

need() {  # need PROGRAM:PACKAGE...
    missing=
    for pair in "$@"; do
        PATH="$PATH:/usr/sbin:/sbin" command -v "${pair%%:*}" >/dev/null || missing="$missing ${pair#*:}"
    done
    [ -z "$missing" ] && return
    say "installing$missing ..."
    # shellcheck disable=SC2086
    tools/apt $missing
}

debian_sources() {  # debian_sources RELEASE: print a sources.list with this machine's mirrors
    helper 'import pathlib, sys; from gateway.appliance.image.apt_sources import find
for source in find(pathlib.Path("/etc/apt"), suite=sys.argv[1]): print(source.line())' "$1"
}

allow_programs_of() {  # allow_programs_of ARCH: let qemu-user run them, if they are not this machine's
    [ "$1" = "$(dpkg --print-architecture)" ] || need qemu-aarch64-static:qemu-user-static arch-test:arch-test
    helper 'import sys; from gateway.appliance.image.emulation import allow; allow(sys.argv[1])' "$1"
    # The oldest supported processor. On QEMU's default, Debian 13's pointer authentication makes Python three times slower.
    export QEMU_CPU=cortex-a53
}

package_for() {  # package_for ARCH [RELEASE]: print the path of the Debian package, which is built unless FOREBAY_DEB names it
    release=${2:-trixie}
    need mmdebstrap:mmdebstrap /usr/bin/python3:python3
    /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || need ensurepip:python3-venv
    [ -n "${FOREBAY_DEB:-}${FOREBAY_INTERPRETED:-}" ] || /usr/bin/python3 tools/compile_memory.py require || exit
    compiles=  # for another release than this machine's, a chroot has the compiler
    if [ -z "${FOREBAY_DEB:-}${FOREBAY_INTERPRETED:-}" ] && grep -q "^VERSION_CODENAME=$release" /etc/os-release; then
        compiles=yes
        need gcc:gcc /usr/bin/python3-config:python3-dev
        [ -e /usr/include/stdio.h ] || need stdio.h:libc6-dev
    fi
    if [ "$1" != "$(dpkg --print-architecture)" ]; then
        need qemu-aarch64-static:qemu-user-static arch-test:arch-test
        if [ -n "$compiles" ]; then
            need aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu
            [ -e /usr/aarch64-linux-gnu/include/stdio.h ] || need stdio.h:libc6-dev-arm64-cross
        fi
    fi
    built=${FOREBAY_DEB:-$(/usr/bin/python3 tools/deb.py --release "$release" --architecture "$1" ${FOREBAY_INTERPRETED:+--interpreted})} || exit
    echo "$built" | tail -n 1
}
