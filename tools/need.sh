# Sourced by the build scripts, from the top of the tree.
version=$(sed -n 's/^__version__.*"\(.*\)".*/\1/p' gateway/__init__.py)
kind=compiled
[ -z "${FOREBAY_INTERPRETED:-}" ] || kind=interpreted
# What a package or a container must pass, as a script for sh -e
DEMO="forebay --version | grep -F '($kind)' || { echo 'forebay: this build is not $kind' >&2; exit 1; }; forebay demo"
CHECK_PYTHON=tests/image/carried_python.py  # they must pass this too, as root

say() { echo "forebay: $*" >&2; }

python=$(tools/python)

helper() { PYTHONPATH=. "$python" -B -c "$@"; }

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
    need mmdebstrap:mmdebstrap
    [ "$1" = "$(dpkg --print-architecture)" ] || need qemu-aarch64-static:qemu-user-static arch-test:arch-test
    [ -z "${FOREBAY_DEB:-}" ] || { echo "$FOREBAY_DEB" && return; }
    need_compiler "$1"
    built=$("$python" -B tools/deb.py --release "${2:-trixie}" --architecture "$1" ${FOREBAY_INTERPRETED:+--interpreted}) || exit
    echo "$built" | tail -n 1
}

need_compiler() {  # need_compiler ARCH: on another system than Debian 12, a chroot has the compiler
    compiles_here=
    if [ "$kind" = compiled ] && grep -q '^VERSION_CODENAME=bookworm' /etc/os-release; then compiles_here=yes; fi
    if [ "$1" = "$(dpkg --print-architecture)" ]; then
        need strip:binutils ${compiles_here:+gcc:gcc}
        [ -z "$compiles_here" ] || [ -e /usr/include/stdio.h ] || need stdio.h:libc6-dev
    else
        need aarch64-linux-gnu-strip:binutils-aarch64-linux-gnu ${compiles_here:+aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu}
        [ -z "$compiles_here" ] || [ -e /usr/aarch64-linux-gnu/include/stdio.h ] || need stdio.h:libc6-dev-arm64-cross
    fi
}
