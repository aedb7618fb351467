"""The Python that every package carries: conda-forge's build, as ``images/interpreter.toml`` pins it."""

import json
import shutil
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.appliance.image.plan import ARCHITECTURES
from tools.packing.commands import PIP, ROOT, WORK, own_architecture, run

PINS_FILE: Final = ROOT / "images" / "interpreter.toml"
PINS: Final = tomllib.loads(PINS_FILE.read_text())
VERSION: Final[str] = PINS["packages"]["python"]["version"].rpartition(".")[0]
LIBRARY: Final = Path("lib", f"python{VERSION}")
PREFIX: Final = Path("/opt/forebay")
OLDEST_RELEASE: Final = "bookworm"  # what runs there also runs on the later releases

_BUILD_PINS: Final = ROOT / "requirements" / "builder.txt"
_PLATFORMS: Final = {"amd64": "linux-64", "arm64": "linux-aarch64"}
# Python and OpenSSL look for these below their prefix. The links lead them to the system's own.
_SYSTEM_LINKS: Final = {"ssl": "/usr/lib/ssl", "share/zoneinfo": "/usr/share/zoneinfo"}
# The parts of the standard library that serve only builds, tests, windows and interactive use
_LEFT_OUT: Final = shutil.ignore_patterns(
    *("__pycache__", "site-packages", "config-3*", "ensurepip", "_sysconfigdata*conda*", "*.orig"),
    *("test", "_test*", "_ctypes_test*", "_xxtestfuzz*", "xx*"),
    *("idlelib", "tkinter", "_tkinter*", "turtle*"),
    *("curses", "_curses*", "readline.*.so", "pydoc_data"),
)


def debian_packages(release: str) -> list[str]:
    """Return the packages of a Debian release that the interpreter needs."""
    return list(PINS["releases"][release]["debian"])


def unpacked(architecture: str, release: str) -> Path:
    """Return a folder with the whole interpreter, including its headers, set up to run from /opt/forebay."""
    folder = WORK / "python" / f"{release}-{architecture}"
    if not _is_current(folder, PINS_FILE):
        _create(folder, architecture, release, PREFIX)
        _mark_current(folder, PINS_FILE)
    return folder


def builder() -> Path:
    """Return the path of the same interpreter for this machine, with the pinned libraries of a build."""
    folder = WORK / "builder"
    python = folder / "bin" / "python3"
    if not _is_current(folder, PINS_FILE, _BUILD_PINS):
        _create(folder, own_architecture(), OLDEST_RELEASE, folder)
        shutil.rmtree(folder / "ssl")
        _link_to_system(folder)
        run(python, "-m", "ensurepip")
        run(python, *PIP, "--no-warn-script-location", "--require-hashes", "--no-deps", "-r", _BUILD_PINS)
        _mark_current(folder, PINS_FILE, _BUILD_PINS)
    return python


def install(home: Path, architecture: str, release: str) -> None:
    """Copy what a gateway needs of the interpreter into ``home``, which becomes /opt/forebay."""
    source = unpacked(architecture, release)
    shutil.copytree(source / LIBRARY, home / LIBRARY, ignore=_LEFT_OUT)
    for library in source.glob("lib/lib*.so.*"):
        shutil.copy(library, home / "lib", follow_symlinks=False)
    (home / "bin").mkdir()
    program = Path(shutil.copy(source / "bin" / f"python{VERSION}", home / "bin"))
    for name in ("python", "python3"):
        (home / "bin" / name).symlink_to(program.name)
    strip = f"{ARCHITECTURES[architecture]}-linux-gnu-strip"
    run(strip, "--strip-unneeded", program, *sorted(home.glob(f"{LIBRARY}/lib-dynload/*.so")))
    _link_to_system(home)
    for record in source.glob("conda-meta/*.json"):
        _describe(json.loads(record.read_text()), home / "share" / "carried")


def newer_versions() -> Iterator[str]:
    """Yield a sentence for each pinned package of which the channel has a newer patch version."""
    for name, pin in PINS["packages"].items():
        series = pin["version"].rpartition(".")[0]
        found = json.loads(_micromamba("search", "--json", f"--platform={_PLATFORMS['amd64']}", f"{name}={series}"))
        versions = [package["version"] for package in found["result"]["pkgs"]]
        patches = [int(patch) for version in versions if (patch := version.rpartition(".")[2]).isdigit()]
        newest = max(patches, default=0)
        if newest > int(pin["version"].rpartition(".")[2]):
            yield f"{PINS['channel']} has {name} {series}.{newest}, but images/interpreter.toml pins {pin['version']}"


def _create(folder: Path, architecture: str, release: str, prefix: Path) -> None:
    """Unpack the pinned packages, without their dependencies. micromamba refuses a package with another hash."""
    wanted = []
    for name in PINS["releases"][release]["carried"]:
        pin = PINS["packages"][name]
        wanted.append(f"{name}[version={pin['version']},sha256={pin['sha256'][architecture]}]")
    shutil.rmtree(folder, ignore_errors=True)
    options = ("--quiet", "--yes", "--no-deps", "--always-copy", f"--platform={_PLATFORMS[architecture]}")
    _micromamba("create", *options, f"--prefix={folder}", f"--relocate-prefix={prefix}", *wanted)


def _micromamba(*arguments: str) -> str:
    channel = ("--override-channels", f"--channel={PINS['channel']}")
    return run("micromamba", *arguments, *channel, env={"MAMBA_ROOT_PREFIX": str(WORK / "downloads")})


def _link_to_system(home: Path) -> None:
    for name, target in _SYSTEM_LINKS.items():
        (home / name).parent.mkdir(exist_ok=True)
        (home / name).symlink_to(target)


def _describe(record: dict[str, str], carried: Path) -> None:
    """Give a carried package a folder with its licence texts, and with the facts that a bill of materials lists."""
    folder = carried / record["name"]
    shutil.copytree(Path(record["extracted_package_dir"], "info", "licenses"), folder)
    facts = {key: record[key] for key in ("name", "version", "build", "subdir", "license", "sha256")}
    (folder / "package.json").write_text(json.dumps(facts | {"channel": PINS["channel"]}, indent=2) + "\n")


def _stamp(*pins: Path) -> str:
    return "".join(path.read_text() for path in pins)


def _is_current(folder: Path, *pins: Path) -> bool:
    return (folder / "pins").is_file() and (folder / "pins").read_text() == _stamp(*pins)


def _mark_current(folder: Path, *pins: Path) -> None:
    (folder / "pins").write_text(_stamp(*pins))
