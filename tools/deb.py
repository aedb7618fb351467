"""Build Forebay's Debian package: /opt/forebay with pinned dependencies, the systemd units and the user.

    python3 tools/deb.py [--output DIR] [--version VERSION] [--architecture arm64] [--release trixie] [--interpreted]
    python3 tools/deb.py --builder          only the environment that it is built in

Needs Debian's python3 (3.11 or newer) with venv and headers, gcc and dpkg-deb; for another architecture than this
machine's Debian's cross compiler. A package for another Debian release is built in a chroot, which needs root and
mmdebstrap instead. Two builds of the same tree are byte for byte the same. The last line of the output is its path.
"""

import argparse
import gzip
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parents[1]
WORK: Final = ROOT / "build" / "deb"
PREFIX: Final = Path("opt/forebay")
PARTS: Final = (
    "gateway",
    "sparkplug",
    "firmware_profiles",
    "systemd",
    "docs",
    "pyproject.toml",
    "README.md",
    "LICENSE",
    "tools/build_hook.py",
    "tools/manual",
)
LIBRARIES: Final = """The Python libraries in /opt/forebay have their own licences, in their .dist-info folders.
Among them, asyncua is under the LGPL-3.0-or-later, and psycopg under the LGPL-3.0-only:
see /usr/share/common-licenses/LGPL-3.

Forebay itself is under this licence:

"""
PINS: Final = ROOT / "requirements" / "deb.txt"
BUILD_PINS: Final = ROOT / "requirements" / "builder.txt"
SCRIPTS: Final = ROOT / "images" / "deb"
MAINTAINER: Final = os.environ.get("FOREBAY_MAINTAINER") or "Forebay <forebay@localhost>"
MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64"}  # as Debian and as Python call them
COMPLETIONS: Final = {  # where the shells look for them
    "bash": "usr/share/bash-completion/completions/forebay",
    "fish": "usr/share/fish/vendor_completions.d/forebay.fish",
    "zsh": "usr/share/zsh/vendor-completions/_forebay",
}
RELEASES: Final = ("bookworm", "trixie")
HOST_FILES: Final = ("etc/resolv.conf", "etc/hosts", "etc/pip.conf", "etc/ssl/certs/ca-certificates.crt")  # for pip
GLIBC: Final = range(36, 16, -1)  # minor versions that a wheel for Debian 12 may ask for


class Target(NamedTuple):
    """The target architecture. ``env`` is for the compiler and ``wheels`` for pip; both are empty in a native build."""

    architecture: str
    env: Mapping[str, str]
    wheels: Sequence[str]


ENTRY: Final = """#!/opt/forebay/bin/python3 -I
import os

from gateway.cli.main import main

os.environ.setdefault("FOREBAY_CONFIG", "/etc/forebay/forebay.toml")
main()
"""


def main() -> None:
    asked = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    asked.add_argument("--output", type=Path, default=WORK)
    asked.add_argument("--version", default="", help="package version (default: that of the sources)")
    asked.add_argument("--python", default="/usr/bin/python3", help="the Debian Python that the package will run on")
    asked.add_argument("--architecture", choices=tuple(MACHINES), default=run("dpkg", "--print-architecture").strip())
    asked.add_argument(
        "--builder", action="store_true", help="print the path of the builder's Python, and build nothing"
    )
    asked.add_argument("--release", choices=RELEASES, help="Debian release of the package (default: this machine's)")
    asked.add_argument("--interpreted", action="store_true", help="skip mypyc: a quick build of a slower broker")
    options = asked.parse_args()
    os.umask(0o022)
    WORK.mkdir(parents=True, exist_ok=True)
    if options.builder:
        print(_builder(options.python), flush=True)
        return
    if options.release not in (None, platform.freedesktop_os_release().get("VERSION_CODENAME")):
        print(_in_chroot(options), flush=True)
        return
    target = _target(options.architecture, options.python, options.interpreted)
    python = _builder(options.python)
    tree = WORK / "tree"
    shutil.rmtree(tree, ignore_errors=True)
    _environment(tree, options.python, python, _wheel(python, target, options.interpreted), target)
    _units(tree)
    _manual(tree, python)
    _completions(tree, python)
    version = options.version or _version() + _release_suffix()
    print(_package(tree, options.python, version, options.output, target), flush=True)


def run(*command: str | Path, env: Mapping[str, str] | None = None, cwd: Path = ROOT) -> str:
    """Return the command's output, or exit if it fails."""
    done = subprocess.run(
        [str(word) for word in command], env=env, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"deb: {' '.join(str(word) for word in command[:6])} ...: exit status {done.returncode}")
    return done.stdout


def _in_chroot(options: argparse.Namespace) -> Path:
    """Run this script in a chroot of the release, with a work folder of its own. Return the package's path."""
    if os.geteuid() != 0 or shutil.which("mmdebstrap") is None:
        sys.exit(f"deb: a package for {options.release} is built in a chroot: run as root, with mmdebstrap installed")
    root, work = WORK / options.release / "root", WORK / options.release / "work"
    if not root.exists():
        _bootstrap(options.release, root)
    for name in HOST_FILES:
        if Path("/", name).is_file():
            (root / name).unlink(missing_ok=True)
            shutil.copyfile(Path("/", name), root / name)
    work.mkdir(exist_ok=True)
    (root / "src").mkdir(exist_ok=True)
    # the mounts end with their namespace
    mounts = 'mount --bind "$2" "$1/src" && mount --bind "$3" "$1/src/build/deb" && mount -t proc proc "$1/proc"'
    script = f'{mounts} && mount --rbind /dev "$1/dev" && root=$1 && shift 3 && exec chroot "$root" "$@"'
    inside: list[str | Path] = ["unshare", "--mount", "sh", "-c", script, "sh", root, ROOT, work]
    env = {**os.environ, "SOURCE_DATE_EPOCH": _epoch(), "TMPDIR": "/tmp", "DEBIAN_FRONTEND": "noninteractive"}
    if not options.interpreted and options.architecture != run("dpkg", "--print-architecture").strip():
        compiler, packages = _cross_compiler(options.architecture)
        if not (root / "usr/bin" / compiler).exists():
            run(*inside, "apt-get", "-qq", "update", env=env)
            run(*inside, "apt-get", "-qq", "install", "-y", "--no-install-recommends", *packages, env=env)
    arguments = [f"--architecture={options.architecture}", f"--version={options.version}"]
    arguments += ["--interpreted"] if options.interpreted else []
    name = Path(run(*inside, "/usr/bin/python3", "/src/tools/deb.py", *arguments, env=env).splitlines()[-1]).name
    options.output.mkdir(parents=True, exist_ok=True)
    return Path(shutil.move(work / name, options.output / name)).resolve()


def _bootstrap(release: str, root: Path) -> None:
    print(f"creating a {release} chroot ...", file=sys.stderr, flush=True)
    listing = (
        "import pathlib, sys; from gateway.appliance.image.apt_sources import find\n"
        "for source in find(pathlib.Path('/etc/apt'), suite=sys.argv[1]): print(source.line())"
    )
    sources = run(sys.executable, "-B", "-c", listing, release, env={**os.environ, "PYTHONPATH": str(ROOT)})
    unfinished = root.with_name("root.new")
    shutil.rmtree(unfinished, ignore_errors=True)
    unfinished.parent.mkdir(exist_ok=True)
    options = ["--mode=root", "--variant=apt", "--quiet", '--aptopt=Acquire::Check-Valid-Until "false"']
    options.append("--include=ca-certificates,gcc,libc6-dev,python3-dev,python3-venv")
    run("mmdebstrap", *options, release, unfinished, *sources.splitlines())
    unfinished.rename(root)


def _release_suffix() -> str:
    """Return "+deb13" on Debian 13, so that apt replaces the package after a release upgrade."""
    system = platform.freedesktop_os_release()
    return f"+deb{system['VERSION_ID']}" if system.get("ID") == "debian" and "VERSION_ID" in system else ""


def _cross_compiler(architecture: str) -> tuple[str, tuple[str, str]]:
    """Return the cross compiler's name and its Debian packages."""
    machine = MACHINES[architecture]
    return f"{machine}-linux-gnu-gcc", (f"gcc-{machine.replace('_', '-')}-linux-gnu", f"libc6-dev-{architecture}-cross")


def _builder(python: str) -> Path:
    """Create or reuse the pinned build environment."""
    folder = WORK / "builder"
    stamp = folder / "pins"
    if not stamp.exists() or stamp.read_bytes() != BUILD_PINS.read_bytes():
        shutil.rmtree(folder, ignore_errors=True)
        run(python, "-m", "venv", folder)
        run(
            folder / "bin/python",
            "-m",
            "pip",
            "-q",
            "--disable-pip-version-check",
            "install",
            "--require-hashes",
            "-r",
            BUILD_PINS,
        )
        shutil.copyfile(BUILD_PINS, stamp)
    return folder / "bin/python"


def _target(architecture: str, debian: str, interpreted: bool = False) -> Target:
    """Set up a native or cross build. The target's sysconfig data and headers come from Debian packages."""
    if run("dpkg", "--print-architecture").strip() == architecture:
        return Target(architecture, {}, ())
    machine, version = MACHINES[architecture], _version_of(debian)
    names = [f"manylinux_2_{minor}" for minor in GLIBC] + ["manylinux2014", "linux"]
    wheels = ["--only-binary=:all:", f"--python-version={version}", "--implementation=cp"]
    wheels += [f"--abi={abi}" for abi in ("cp" + version.replace(".", ""), "abi3", "none")]
    wheels += [f"--platform={name}_{machine}" for name in names]
    if interpreted:
        return Target(architecture, {}, wheels)
    compiler, packages = _cross_compiler(architecture)
    if shutil.which(compiler) is None:
        sys.exit(f"deb: {compiler}: not found: apt-get install {' '.join(packages)}")
    root = WORK / "cross" / f"{architecture}-{version}"
    settings = root / f"usr/lib/python{version}" / f"_sysconfigdata__{machine}-linux-gnu.py"
    if not settings.exists():
        _unpack_headers(architecture, version, root)
    apart = root / "settings"  # keeps the target's standard library off the path
    apart.mkdir(exist_ok=True)
    shutil.copyfile(settings, apart / settings.name)
    env = {
        "PYTHONPATH": str(apart),
        "_PYTHON_SYSCONFIGDATA_NAME": settings.stem,
        "_PYTHON_HOST_PLATFORM": f"linux-{machine}",
        "CPPFLAGS": f"-I{root}/usr/include/python{version} -I{root}/usr/include",
    }
    return Target(architecture, env, wheels)


def _unpack_headers(architecture: str, version: str, root: Path) -> None:
    """Download and unpack the target's headers with a private apt state, so that the host need not enable a foreign
    architecture.
    """
    apt = root.with_name(root.name + ".apt")
    shutil.rmtree(root, ignore_errors=True)
    for folder in ("state/lists/partial", "cache/archives/partial", "packages"):
        (apt / folder).mkdir(parents=True, exist_ok=True)
    (apt / "status").write_text("")
    options = [f"APT::Architecture={architecture}", f"APT::Architectures={architecture}", f"Dir::State={apt}/state"]
    options += [f"Dir::State::status={apt}/status", f"Dir::Cache={apt}/cache", "APT::Sandbox::User=root"]
    get = ["apt-get", "-qq", *(word for option in options for word in ("-o", option))]
    run(*get, "update")
    packages = [f"libpython{version}-{part}" for part in ("dev", "minimal", "stdlib")]
    run(*get, "download", *packages, cwd=apt / "packages")
    for package in sorted((apt / "packages").glob("*.deb")):
        run("dpkg-deb", "-x", package, root)
    shutil.rmtree(apt)


def _version_of(debian: str) -> str:
    return run(debian, "-c", "import sys; print('%d.%d' % sys.version_info[:2])").strip()


def _sources() -> Iterator[Path]:
    for part in PARTS:
        path = ROOT / part
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and "__pycache__" not in file.parts and file.suffix not in (".so", ".pyc"):
                yield file


def _wheel(python: Path, target: Target, interpreted: bool) -> Path:
    """Build the wheel, unless the sources are unchanged."""
    digest = hashlib.sha256(run(python, "-VV").encode())
    for file in _sources():
        digest.update(f"{file.relative_to(ROOT)}\0".encode() + file.read_bytes() + b"\0")
    cache = WORK / "wheel" / ("interpreted" if interpreted else target.architecture)
    folder = cache / digest.hexdigest()[:16]
    if not list(folder.glob("*.whl")):
        source = WORK / "source"
        shutil.rmtree(source, ignore_errors=True)
        for file in _sources():
            copy = source / file.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        # compiled code embeds its source path, so map that to a fixed one
        env = {**os.environ, "SOURCE_DATE_EPOCH": _epoch(), "PYTHONHASHSEED": "0"}
        env["HATCH_BUILD_HOOKS_ENABLE"] = "0" if interpreted else "1"
        flags = f"-g0 -ffile-prefix-map={source}=/forebay {target.env.get('CPPFLAGS', '')}"
        env |= {**target.env, "CPPFLAGS": flags, "LDFLAGS": "-Wl,--build-id=none -s"}
        print("packing ..." if interpreted else "compiling ...", file=sys.stderr, flush=True)
        shutil.rmtree(cache, ignore_errors=True)
        pip = (python, "-m", "pip", "-q", "--disable-pip-version-check")
        run(*pip, "wheel", "--no-deps", "--no-build-isolation", "-w", folder, source, env=env)
    return next(folder.glob("*.whl"))


def _environment(tree: Path, debian: str, python: Path, wheel: Path, target: Target) -> None:
    """Build /opt/forebay, a virtual environment without pip."""
    home = tree / PREFIX
    version = _version_of(debian)
    site = home / "lib" / f"python{version}" / "site-packages"
    (home / "bin").mkdir(parents=True)
    site.mkdir(parents=True)
    pip: tuple[str | Path, ...] = (
        python,
        "-m",
        "pip",
        "-q",
        "--disable-pip-version-check",
        "install",
        "--no-compile",
        "--no-deps",
        "--target",
        site,
        *target.wheels,
    )
    run(*pip, "--no-build-isolation", "--require-hashes", "-r", PINS)
    shutil.rmtree(site / "bin", ignore_errors=True)  # the scripts contain build paths
    run(*pip, wheel)
    shutil.rmtree(site / "bin")
    shutil.rmtree(site / "tests", ignore_errors=True)  # of gmqtt
    for folder in list(site.rglob("__pycache__")):
        shutil.rmtree(folder)
    for record in site.glob("*.dist-info/RECORD"):
        (record.parent / "direct_url.json").unlink(missing_ok=True)
        lines = record.read_text().splitlines()
        records = sorted(line for line in lines if not re.search(r"direct_url\.json|^\.\./|^bin/|\.pyc,|^tests/", line))
        record.write_text("\n".join(records) + "\n")
    (home / "pyvenv.cfg").write_text(f"home = /usr/bin\ninclude-system-site-packages = false\nversion = {version}\n")
    (home / "bin/python3").symlink_to(f"/usr/bin/python{version}")
    (home / "bin/python").symlink_to("python3")
    _write(home / "bin/forebay", ENTRY, 0o755)
    (tree / "usr/bin").mkdir(parents=True)
    (tree / "usr/bin/forebay").symlink_to("/opt/forebay/bin/forebay")
    line = (debian, "-m", "compileall", "-q", "-j", "1", "--invalidation-mode", "unchecked-hash")
    run(*line, "-s", str(tree), "-p", "/", home / "lib", env={**os.environ, "PYTHONHASHSEED": "0"})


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
    env = {**os.environ, "SOURCE_DATE_EPOCH": _epoch(), "PYTHONPATH": str(ROOT)}
    made = run(python, "-B", "-m", "gateway.cli.manual", env=env)
    page = tree / "usr/share/man/man1/forebay.1.gz"
    page.parent.mkdir(parents=True)
    page.write_bytes(gzip.compress(made.encode(), 9, mtime=0))
    page.chmod(0o644)


def _completions(tree: Path, python: Path) -> None:
    """Generate the shell completion scripts."""
    for shell, path in COMPLETIONS.items():
        env = {**os.environ, "PYTHONPATH": str(ROOT), "_FOREBAY_COMPLETE": f"source_{shell}"}
        text = run(python, "-B", "-m", "gateway", env=env).strip() + "\n"
        if shell == "bash":  # no space after KEY=
            text = text.replace("    return 0", "    [[ $COMPREPLY != *= ]] || compopt -o nospace\n    return 0")
        if shell == "zsh":  # zsh runs the file on the first completion
            text += '\n_forebay_completion "$@"\n'
        _write(tree / path, text)


def _package(tree: Path, debian: str, version: str, output: Path, target: Target) -> Path:
    python = run(debian, "-c", "import sys; print('%d.%d %d.%d' % (*sys.version_info[:2], 3, sys.version_info[1] + 1))")
    at_least, below = python.split()
    files = sorted(path for path in tree.rglob("*") if path.is_file() and not path.is_symlink())
    control = tree / "DEBIAN"
    installed = sum(path.stat().st_size for path in files) // 1024
    _write(
        control / "control",
        f"Package: forebay\nVersion: {version}\nArchitecture: {target.architecture}\nMaintainer: {MAINTAINER}\n"
        f"Installed-Size: {installed}\nSection: net\nPriority: optional\n{_homepage()}"
        f"Depends: python3 (>= {at_least}), python3 (<< {below}), python{at_least}, systemd, init-system-helpers,"
        " debconf (>= 0.5) | debconf-2.0\n"
        "Description: store-and-forward MQTT gateway\n"
        " Receives MQTT messages from machines, stores them and forwards them to collectors.\n",
    )
    sums = (f"{hashlib.md5(path.read_bytes()).hexdigest()}  {path.relative_to(tree)}\n" for path in files)
    _write(control / "md5sums", "".join(sums))
    for script in ("config", "postinst", "prerm", "postrm"):
        _write(control / script, (SCRIPTS / script).read_text(), 0o755)
    _write(control / "templates", (SCRIPTS / "templates").read_text())
    epoch = int(_epoch())
    for path in (tree, *tree.rglob("*")):
        os.utime(path, (epoch, epoch), follow_symlinks=False)
    output.mkdir(parents=True, exist_ok=True)
    package = (output / f"forebay_{version}_{target.architecture}.deb").resolve()
    env = {**os.environ, "SOURCE_DATE_EPOCH": str(epoch)}
    run("dpkg-deb", "--root-owner-group", "-Zzstd", "-z12", "--threads-max=1", "--build", tree, package, env=env)
    return package


def _homepage() -> str:
    """Return the control file's line with the repository's address, if the environment has it."""
    server, name = os.environ.get("GITHUB_SERVER_URL"), os.environ.get("GITHUB_REPOSITORY")
    return f"Homepage: {server}/{name}\n" if server and name else ""


def _write(path: Path, text: str, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def _version() -> str:
    found = re.search(r'^__version__.*"(.+)"', (ROOT / "gateway/__init__.py").read_text(), re.MULTILINE)
    assert found is not None
    return found[1]


def _epoch() -> str:
    """Return SOURCE_DATE_EPOCH, or else the time of the last commit."""
    if "SOURCE_DATE_EPOCH" in os.environ:
        return os.environ["SOURCE_DATE_EPOCH"]
    done = subprocess.run(["git", "log", "-1", "--format=%ct"], cwd=ROOT, capture_output=True, text=True, check=False)
    return done.stdout.strip() or "0"


if __name__ == "__main__":
    main()
