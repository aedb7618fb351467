"""Build Forebay's wheel for a package.

The core is compiled once for each architecture, and again only when its sources change. It is compiled on the oldest
supported Debian, since it would otherwise need a newer C library. On another system, a chroot has the compiler.
"""

import os
import platform
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.appliance.image import apt_sources
from gateway.appliance.image.plan import ARCHITECTURES
from tools.packing import interpreter
from tools.packing.commands import ROOT, WORK, epoch, own_architecture, run

_FOLDERS: Final = ("gateway", "sparkplug", "firmware_profiles", "systemd", "docs", "tools")
_FILES: Final = ("pyproject.toml", "README.md", "LICENSE")
_SOURCE: Final = WORK / "source"  # a copy, since the compiler writes beside the sources
# In place of the flags that conda-forge has built Python with. mypyc adds the optimisation.
_CFLAGS: Final = "-DNDEBUG -fPIC -fno-strict-overflow -fstack-protector-strong -fstack-clash-protection"
# Takes the chroot, the work folder and a command. The mounts end with their namespace.
_ENTER: Final = """
mkdir -p "$1$2" && mount --bind "$2" "$1$2" && mount -t proc proc "$1/proc"
root=$1 && shift 2 && PATH=/usr/sbin:/usr/bin exec chroot "$root" "$@"
"""


def build(architecture: str, interpreted: bool) -> Path:
    python = interpreter.builder()
    shutil.rmtree(_SOURCE, ignore_errors=True)
    for folder in _FOLDERS:
        shutil.copytree(ROOT / folder, _SOURCE / folder, ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    for file in _FILES:
        shutil.copyfile(ROOT / file, _SOURCE / file)
    print("packing ...", file=sys.stderr, flush=True)
    output = WORK / "wheel"
    pure = _hatchling((), python, output, {"HATCH_BUILD_HOOKS_ENABLE": "0"})
    if not interpreted:
        run(python, ROOT / "tools/compiled.py", "merge", _core(python, architecture), pure)
    return next(output.glob("*.whl"))


def compiler_environment(architecture: str, target: Path) -> dict[str, str]:
    """Return the variables that make setuptools compile for the interpreter in ``target``, of any architecture."""
    machine = ARCHITECTURES[architecture]
    compiler = "gcc" if architecture == own_architecture() else f"{machine}-linux-gnu-gcc"
    settings = target / interpreter.LIBRARY / f"_sysconfigdata__linux_{machine}-linux-gnu.py"
    apart = target / "settings"  # keeps the target's standard library off the path
    apart.mkdir(exist_ok=True)
    shutil.copy(settings, apart)
    return {
        "HATCH_BUILD_HOOKS_ENABLE": "1",
        "PYTHONPATH": str(apart),
        "_PYTHON_SYSCONFIGDATA_NAME": settings.stem,
        "_PYTHON_HOST_PLATFORM": f"linux-{machine}",
        "CC": compiler,
        "CFLAGS": _CFLAGS,
        # Compiled code embeds the paths of its sources and headers, so they are mapped to a fixed one.
        "CPPFLAGS": f"-I{target}/include/python{interpreter.VERSION} -g0 -ffile-prefix-map={WORK}=/forebay",
        "LDSHARED": f"{compiler} -shared",
        "LDFLAGS": "-Wl,--build-id=none -s",
    }


def _core(python: Path, architecture: str) -> Path:
    """Return a wheel whose extension modules are those of the present sources."""
    env = compiler_environment(architecture, interpreter.unpacked(architecture, interpreter.OLDEST_RELEASE))
    is_oldest_release = platform.freedesktop_os_release().get("VERSION_CODENAME") == interpreter.OLDEST_RELEASE
    launcher = () if is_oldest_release else _chroot(architecture)
    key = run(*launcher, python, _SOURCE / "tools/compiled.py", "key", _SOURCE, env=env).strip()
    cache = WORK / "core" / architecture
    if not list(cache.glob(f"{key}/*.whl")):
        run(python, ROOT / "tools/compile_memory.py", "require")
        print("compiling ...", file=sys.stderr, flush=True)
        shutil.rmtree(cache, ignore_errors=True)
        _hatchling(launcher, python, cache / key, env)
    return next(cache.glob(f"{key}/*.whl"))


def _hatchling(launcher: Sequence[str | Path], python: Path, output: Path, env: dict[str, str]) -> Path:
    shutil.rmtree(output, ignore_errors=True)
    reproducible = {"SOURCE_DATE_EPOCH": epoch(), "PYTHONHASHSEED": "0"}
    in_source = ("env", "--chdir", _SOURCE)
    run(*launcher, *in_source, python, "-m", "hatchling", "build", "-t", "wheel", "-d", output, env=env | reproducible)
    return next(output.glob("*.whl"))


def _chroot(architecture: str) -> tuple[str | Path, ...]:
    """Return the words that run a command in the oldest Debian, where the work folder has the same path."""
    release = interpreter.OLDEST_RELEASE
    if os.geteuid() != 0:
        sys.exit(f"deb: the core is compiled in a chroot of Debian {apt_sources.RELEASES[release]}: run as root")
    root = WORK / "chroot" / architecture
    if not root.exists():
        print(f"creating a {release} chroot ...", file=sys.stderr, flush=True)
        packages = ["gcc", "libc6-dev", *interpreter.debian_packages(release)]
        if architecture != own_architecture():
            machine = ARCHITECTURES[architecture].replace("_", "-")
            packages += [f"gcc-{machine}-linux-gnu", f"libc6-dev-{architecture}-cross"]
        sources = [source.line() for source in apt_sources.find(Path("/etc/apt"), suite=release)]
        unfinished = root.with_suffix(".new")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.parent.mkdir(exist_ok=True)
        options = ["--mode=root", "--variant=essential", "--quiet", '--aptopt=Acquire::Check-Valid-Until "false"']
        run("mmdebstrap", *options, f"--include={','.join(packages)}", release, unfinished, *sources)
        unfinished.rename(root)
    return ("unshare", "--mount", "sh", "-ec", _ENTER, "sh", root, WORK)
