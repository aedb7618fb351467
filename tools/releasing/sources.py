"""Collect the source code that the GPL and the LGPL require beside the images, containers and packages.

The bills of materials say what was shipped. All of their Debian source packages are taken, since nearly every one has
some file under the GPL, and the Python libraries that are under the GPL or the LGPL.
"""

import json
import re
import sys
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from gateway.appliance.image.apt_sources import find
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.sbom import SOURCE_PROPERTY
from tools.releasing.commands import run

_COPYLEFT: Final = re.compile(r"GPL|General Public")
_SDIST_NAMES: Final = {"psycopg-binary": "psycopg-c"}  # the binary wheel is built from this project's sources
_README: Final = """\
This archive has the source code of the third-party software in this release of Forebay.

debian/  The Debian source packages of the images and containers. Unpack one with: dpkg-source -x FILE.dsc
python/  The Python libraries that are under the GPL or the LGPL.

Each *.cdx.json file of the release lists the versions in one image, container or package.
Forebay's own source code, with the scripts that build the images, is in the release's forebay-VERSION.tar.gz.
"""


class Needed(NamedTuple):
    debian: list[str]  # NAME=VERSION, for apt
    python: list[str]  # NAME==VERSION, for pip


def needed_by(bills: Iterable[Path]) -> Needed:
    debian: set[str] = set()
    python: set[str] = set()
    for bill in bills:
        for component in json.loads(bill.read_text()).get("components", []):
            debian.update(row["value"] for row in component.get("properties", []) if row["name"] == SOURCE_PROPERTY)
            if component["purl"].startswith("pkg:pypi/") and _COPYLEFT.search(str(component.get("licenses"))):
                name = component["name"].lower().replace("_", "-")
                python.add(f"{_SDIST_NAMES.get(name, name)}=={component['version']}")
    return Needed(sorted(debian), sorted(python))


def write_archive(needed: Needed, archive: Path, apt: Path = Path("/etc/apt")) -> None:
    """Download the sources into one tar file. Raises BuildError if a version cannot be had."""
    with tempfile.TemporaryDirectory(dir=archive.parent) as name:
        work, content = Path(name).absolute(), Path(name).absolute() / archive.stem
        for folder in ("debian", "python"):
            (content / folder).mkdir(parents=True)
        (content / "README.txt").write_text(_README)
        if needed.debian:
            _download_debian(needed.debian, content / "debian", work, apt)
        if needed.python:
            _download_python(needed.python, content / "python")
        with tarfile.open(archive, "w") as tar:
            tar.add(content, content.name)


def _download_debian(packages: list[str], folder: Path, work: Path, apt: Path) -> None:
    """Use a private apt state, so that the machine need not have source entries or the images' Debian release."""
    mirrors = find(apt, ["non-free-firmware"], backports=True)
    (work / "sources.list").write_text("".join(f"deb-src{mirror.line().removeprefix('deb')}\n" for mirror in mirrors))
    (work / "status").touch()
    for name in ("state/lists/partial", "cache", "no-parts"):
        (work / name).mkdir(parents=True)
    options = {
        "Dir::Etc::SourceList": work / "sources.list",
        "Dir::Etc::SourceParts": work / "no-parts",
        "Dir::State": work / "state",
        "Dir::State::status": work / "status",
        "Dir::Cache": work / "cache",
        "APT::Sandbox::User": "root",
        "Acquire::Check-Valid-Until": "false",  # the mirror may be a snapshot
        "Acquire::Retries": "3",
    }
    get = ["apt-get", "-qq", *(f"-o{key}={value}" for key, value in options.items())]
    run(*get, "update", "--error-on=any")
    try:
        run(*get, "source", "--download-only", "--only-source", *packages, cwd=folder)
    except BuildError:
        raise BuildError(
            "the source of a Debian package cannot be downloaded (see above). If Debian has replaced that version "
            "since the images and containers were built, build them again"
        ) from None


def _download_python(requirements: list[str], folder: Path) -> None:
    run("sh", "-c", ". tools/need.sh && need pg_config:libpq-dev")  # pip runs psycopg-c's setup.py, which looks for it
    names = ",".join(requirement.partition("==")[0] for requirement in requirements)
    options = ("--quiet", "--disable-pip-version-check", "--no-deps", f"--no-binary={names}", "--dest", folder)
    for requirement in requirements:  # one at a time, since two parts may have different versions of a library
        run(sys.executable, "-m", "pip", "download", *options, requirement)
