"""Gather a release in dist/, with signed checksums: ``make release``.

It builds the pure wheel and the sdist, and copies the compiled wheels, Debian packages, container archives, images and
update bundles that were built from the current sources. The keys are those that sign the images.
"""

import argparse
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from gateway import __version__
from gateway.appliance.image.keys import find_signing
from gateway.appliance.image.manifest import digest
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.signing import check, sign

ROOT: Final = Path(__file__).resolve().parents[1]
SOURCES: Final = ("gateway", "sparkplug", "firmware_profiles", "systemd", "images", "requirements", "pyproject.toml")
SUMS: Final = "SHA256SUMS"


def main() -> None:
    asked = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    asked.add_argument("--output", type=Path, default=ROOT / "dist" / f"forebay-{__version__}")
    asked.add_argument("--build", type=Path, default=ROOT / "build", help="the folder with wheel/, deb/, container/")
    asked.add_argument("--images", type=Path, default=os.environ.get("FOREBAY_IMAGES", "/var/tmp/forebay-image"))
    options = asked.parse_args()
    try:
        gather(options.output, options.build, options.images)
    except (BuildError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"release: {error}")
    print(*sorted(path.name for path in options.output.iterdir()), options.output, sep="\n")


def gather(output: Path, build: Path, images: Path) -> None:
    """Create the release folder, or replace an earlier one once the new one is complete."""
    if output.exists() and any(output.iterdir()) and not (output / SUMS).is_file():
        raise BuildError(f"{output}: is not a release: expected a new folder")
    signing, folder = find_signing(None, images, print), output.with_name(output.name + ".new")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    # without the compiler, so that the one wheel installs on every system
    line = [sys.executable, "-m", "hatchling", "build", "--directory", str(folder.absolute())]
    subprocess.run(line, cwd=ROOT, env={**os.environ, "HATCH_BUILD_HOOKS_ENABLE": "0"}, check=True, stdout=sys.stderr)
    for path in (*_current(_built(build, images)), ROOT / "images/container/compose.yaml"):
        shutil.copyfile(path, folder / path.name)
    shutil.copyfile(signing.authority, folder / "signing-ca.crt")
    (folder / SUMS).write_text("".join(f"{digest(path)}  {path.name}\n" for path in sorted(folder.iterdir())))
    sign(signing, folder / SUMS, folder / f"{SUMS}.sig")
    check(folder / SUMS, folder / f"{SUMS}.sig", signing.authority)
    shutil.rmtree(output, ignore_errors=True)
    folder.rename(output)


def _built(build: Path, images: Path) -> Iterator[Path]:
    for folder in ("wheel", "deb/wheel/*/*", "deb/*/work/wheel/*/*"):  # of make compile, and of each package
        yield from build.glob(f"{folder}/forebay-{__version__}-cp*.whl")
    yield from build.glob(f"deb/forebay_{__version__}[+_]*.deb")
    yield from build.glob(f"container/forebay-{__version__}-*.tar.zst")
    yield from images.glob(f"*/forebay-{__version__}-*")
    for index in images.glob("*/forebay-*.json"):  # the update index, which names the newest bundle
        if index.stem == f"forebay-{index.parent.name}" and f"forebay-{__version__}-" in index.read_text():
            yield index


def _current(paths: Iterable[Path]) -> Iterator[Path]:
    """Leave out the files that are older than the sources, since they have the same version in their names."""
    tops = [ROOT / name for name in SOURCES]
    files = (path for top in tops for path in (top, *top.rglob("*")) if path.is_file() and path.suffix != ".pyc")
    changed = max(path.stat().st_mtime for path in files)
    for path in paths:
        if path.stat().st_mtime >= changed:
            yield path
        else:
            print(f"release: {path} is left out: it is older than the sources", file=sys.stderr)


if __name__ == "__main__":
    main()
