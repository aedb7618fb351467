"""Build Forebay's Debian package: /opt/forebay with its own Python and pinned libraries, the units and the user.

    tools/deb.py [--output DIR] [--version VERSION] [--architecture arm64] [--release trixie] [--interpreted]
    tools/deb.py --builder          only the environment that it is built in

Needs micromamba, binutils, gcc and dpkg-deb; for another architecture than this machine's, Debian's cross compiler.
Except on Debian 12, the core is compiled in a chroot, which needs root and mmdebstrap instead of a compiler.
Two builds of the same tree are byte for byte the same. The last line of the output is the package's path.
"""

import argparse
import gzip
import hashlib
import os
import platform
import re
import shutil
import sys
from pathlib import Path
from typing import Final

lazy from gateway import __version__
lazy from gateway.appliance.image.apt_sources import RELEASES, SUITE
lazy from gateway.appliance.image.plan import ARCHITECTURES
lazy from tools.packing import interpreter, wheel
lazy from tools.packing.commands import PIP, ROOT, WORK, epoch, own_architecture, run

LIBRARIES: Final = """Python and its C libraries in /opt/forebay have their own licences, in /opt/forebay/share/carried.
So have the Python libraries, in their .dist-info folders.
Among them, asyncua is under the LGPL-3.0-or-later, and psycopg under the LGPL-3.0-only:
see /usr/share/common-licenses/LGPL-3.

Forebay itself is under this licence:

"""
MAINTAINER: Final = os.environ.get("FOREBAY_MAINTAINER") or "Forebay <forebay@localhost>"
SERVICE_NEEDS: Final = ("systemd", "init-system-helpers", "debconf (>= 0.5) | debconf-2.0")
COMPLETIONS: Final = {  # where the shells look for them
    "bash": "usr/share/bash-completion/completions/forebay",
    "fish": "usr/share/fish/vendor_completions.d/forebay.fish",
    "zsh": "usr/share/zsh/vendor-completions/_forebay",
}
GLIBC: Final = range(36, 16, -1)  # minor versions that a wheel for Debian 12 may ask for
ENTRY: Final = """#!/opt/forebay/bin/python3 -I
import os

from gateway.cli.main import main

os.environ.setdefault("FOREBAY_CONFIG", "/etc/forebay/forebay.toml")
main()
"""


def main() -> None:
    own_release = platform.freedesktop_os_release().get("VERSION_CODENAME")
    asked = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    asked.add_argument("--output", type=Path, default=WORK)
    asked.add_argument("--version", default="", help="package version (default: that of the sources)")
    asked.add_argument("--architecture", choices=tuple(ARCHITECTURES), default=own_architecture())
    asked.add_argument(
        "--builder", action="store_true", help="print the path of the builder's Python, and build nothing"
    )
    asked.add_argument(
        "--release",
        choices=tuple(RELEASES),
        default=own_release if own_release in RELEASES else SUITE,
        help="Debian release of the package (default: this machine's)",
    )
    asked.add_argument("--interpreted", action="store_true", help="skip mypyc: a quick build of a slower broker")
    options = asked.parse_args()
    os.umask(0o022)
    WORK.mkdir(parents=True, exist_ok=True)
    python = interpreter.builder()
    if options.builder:
        print(python, flush=True)
        return
    tree = WORK / "tree"
    shutil.rmtree(tree, ignore_errors=True)
    home = tree / interpreter.PREFIX.relative_to("/")
    interpreter.install(home, options.architecture, options.release)
    _libraries(home, python, wheel.build(options.architecture, options.interpreted), options.architecture)
    without_columns = ("-X", "no_debug_ranges")  # saves memory; a traceback still has its lines
    run(python, *without_columns, ROOT / "tools/packing/bytecode.py", tree, env={"PYTHONHASHSEED": "0"})
    _write(home / "bin/forebay", ENTRY, 0o755)
    (tree / "usr/bin").mkdir(parents=True)
    (tree / "usr/bin/forebay").symlink_to(interpreter.PREFIX / "bin/forebay")
    _units(tree)
    _manual(tree, python)
    _completions(tree, python)
    # The suffix makes apt replace the package after a release upgrade.
    version = options.version or f"{__version__}+deb{RELEASES[options.release]}"
    _control(tree, version, options.architecture, options.release)
    print(_pack(tree, options.output / f"forebay_{version}_{options.architecture}.deb"), flush=True)


def _libraries(home: Path, python: Path, own_wheel: Path, architecture: str) -> None:
    """Install Forebay and its pinned libraries, in the same wheels for each Debian release."""
    site = home / interpreter.LIBRARY / "site-packages"
    platforms = [f"manylinux_2_{minor}" for minor in GLIBC] + ["manylinux2014", "linux"]
    pip = [*PIP, "--no-compile", "--no-deps", "--only-binary=:all:", f"--target={site}"]
    pip += [f"--platform={name}_{ARCHITECTURES[architecture]}" for name in platforms]
    run(python, *pip, "--require-hashes", "-r", ROOT / "requirements/deb.txt")
    shutil.rmtree(site / "bin", ignore_errors=True)  # the scripts contain build paths
    run(python, *pip, own_wheel)
    shutil.rmtree(site / "bin")
    shutil.rmtree(site / "tests", ignore_errors=True)  # of gmqtt
    for folder in list(site.rglob("__pycache__")):
        shutil.rmtree(folder)
    for record in site.glob("*.dist-info/RECORD"):
        (record.parent / "direct_url.json").unlink(missing_ok=True)
        lines = record.read_text().splitlines()
        records = sorted(line for line in lines if not re.search(r"direct_url\.json|^\.\./|^bin/|\.pyc,|^tests/", line))
        record.write_text("\n".join(records) + "\n")


def _units(tree: Path) -> None:
    systemd = ROOT / "systemd"
    for file in sorted(systemd.glob("forebay*.*")):
        _write(tree / "usr/lib/systemd/system" / file.name, file.read_text())
    for kind in ("sysusers.d", "tmpfiles.d"):
        _write(tree / "usr/lib" / kind / "forebay.conf", (systemd / kind / "forebay.conf").read_text())
    for page in sorted((ROOT / "docs").rglob("*.md")):
        _write(tree / "usr/share/doc/forebay" / page.relative_to(ROOT / "docs"), page.read_text())
    _write(tree / "usr/share/doc/forebay/copyright", LIBRARIES + (ROOT / "LICENSE").read_text())


def _manual(tree: Path, python: Path) -> None:
    """Generate the man page with the build environment's Python, since the package's Python may be for another
    architecture.
    """
    env = {"SOURCE_DATE_EPOCH": epoch(), "PYTHONPATH": str(ROOT)}
    made = run(python, "-B", "-m", "gateway.cli.manual", env=env)
    page = tree / "usr/share/man/man1/forebay.1.gz"
    page.parent.mkdir(parents=True)
    page.write_bytes(gzip.compress(made.encode(), 9, mtime=0))
    page.chmod(0o644)


def _completions(tree: Path, python: Path) -> None:
    """Generate the shell completion scripts."""
    for shell, path in COMPLETIONS.items():
        env = {"PYTHONPATH": str(ROOT), "_FOREBAY_COMPLETE": f"source_{shell}"}
        text = run(python, "-B", "-m", "gateway", env=env).strip() + "\n"
        if shell == "bash":  # no space after KEY=
            text = text.replace("    return 0", "    [[ $COMPREPLY != *= ]] || compopt -o nospace\n    return 0")
        if shell == "zsh":  # zsh runs the file on the first completion
            text += '\n_forebay_completion "$@"\n'
        _write(tree / path, text)


def _control(tree: Path, version: str, architecture: str, release: str) -> None:
    """Write what dpkg reads. The container installs only the packages of the field Interpreter-Needs."""
    files = sorted(path for path in tree.rglob("*") if path.is_file() and not path.is_symlink())
    control, scripts = tree / "DEBIAN", ROOT / "images/deb"
    installed = sum(path.stat().st_size for path in files) // 1024
    interpreter_needs = interpreter.debian_packages(release)
    _write(
        control / "control",
        f"Package: forebay\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: {MAINTAINER}\n"
        f"Installed-Size: {installed}\nSection: net\nPriority: optional\n{_homepage()}"
        f"Depends: {', '.join([*interpreter_needs, *SERVICE_NEEDS])}\n"
        f"Interpreter-Needs: {' '.join(interpreter_needs)}\n"
        "Description: store-and-forward MQTT gateway\n"
        " Receives MQTT messages from machines, stores them and forwards them to collectors.\n",
    )
    sums = (f"{hashlib.md5(path.read_bytes()).hexdigest()}  {path.relative_to(tree)}\n" for path in files)
    _write(control / "md5sums", "".join(sums))
    for script in ("config", "postinst", "prerm", "postrm"):
        _write(control / script, (scripts / script).read_text(), 0o755)
    _write(control / "templates", (scripts / "templates").read_text())


def _pack(tree: Path, package: Path) -> Path:
    time = int(epoch())
    for path in (tree, *tree.rglob("*")):
        if not path.is_symlink():
            path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)  # conda's files are writable for their group
        os.utime(path, (time, time), follow_symlinks=False)
    package.parent.mkdir(parents=True, exist_ok=True)
    options = ("--root-owner-group", "-Zzstd", "-z12", "--threads-max=1")
    run("dpkg-deb", *options, "--build", tree, package.resolve(), env={"SOURCE_DATE_EPOCH": str(time)})
    return package.resolve()


def _homepage() -> str:
    """Return the control file's line with the repository's address, if the environment has it."""
    server, name = os.environ.get("GITHUB_SERVER_URL"), os.environ.get("GITHUB_REPOSITORY")
    return f"Homepage: {server}/{name}\n" if server and name else ""


def _write(path: Path, text: str, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # the lazy imports above are from the top of the tree
    main()
