"""The one list of a release's files. The workflow's jobs, and the check that nothing is missing, come from it.

A part is a group of files that one job builds, into ``dist/parts/NAME``. ``make release`` joins the parts.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final, Literal, NamedTuple

from gateway import __version__
from gateway.appliance.image.apt_sources import RELEASES
from gateway.appliance.image.plan import ARCHITECTURES, boards

ROOT: Final = Path(__file__).resolve().parents[2]
STEM: Final = f"forebay-{__version__}"
PYTHONS: Final = ("cp315",)
PREVIEW_BOARDS: Final = ("rpi5",)  # a release may lack their images
PURE_WHEEL: Final = f"{STEM}-py3-none-any.whl"
MANUAL: Final = f"{STEM}-manual.zip"  # the site in the wheel
BILL: Final = ".cdx.json"
_IMAGE_ENDINGS: Final = (".img.xz", ".img.zst", ".img.bmap", ".manifest.json", ".manifest.sig", ".raucb", BILL)

# The files that ``make release`` adds to those of the parts
COMPOSE: Final = "compose.yaml"
IMAGER_LIST: Final = "forebay-imager.json"
ICON: Final = "forebay.svg"
SOURCES: Final = f"{STEM}-third-party-sources.tar"
AUTHORITY: Final = "signing-ca.crt"
SUMS: Final = "SHA256SUMS"
SIGNATURE: Final = "SHA256SUMS.sig"
ADDED: Final = (COMPOSE, IMAGER_LIST, ICON, SOURCES, AUTHORITY, SUMS, SIGNATURE)


class Part(NamedTuple):
    """``files`` are glob patterns, each for one file. ``variant`` is the Python, Debian release or board."""

    kind: Literal["python", "wheel", "deb", "container", "image"]
    files: tuple[str, ...]
    variant: str = ""
    architecture: str = ""

    @property
    def name(self) -> str:
        return "-".join(word for word in (self.kind, self.variant, self.architecture) if word)

    @property
    def is_preview(self) -> bool:
        return self.kind == "image" and self.variant in PREVIEW_BOARDS


def parts() -> list[Part]:
    found = [Part("python", (f"{STEM}.tar.gz", PURE_WHEEL, MANUAL))]
    for architecture, machine in ARCHITECTURES.items():
        for python in PYTHONS:
            wheel = f"{STEM}-{python}-{python}-manylinux*_{machine}.whl"
            found.append(Part("wheel", (wheel,), python, architecture))
        for release, number in RELEASES.items():
            stem = f"forebay_{__version__}+deb{number}_{architecture}"
            found.append(Part("deb", (f"{stem}.deb", stem + BILL), release, architecture))
        stem = f"{STEM}-container-{architecture}"
        found.append(Part("container", (f"{stem}.tar.zst", stem + BILL), architecture=architecture))
    for board in boards(ROOT / "images"):
        files = [f"{STEM}-{board}{ending}" for ending in _IMAGE_ENDINGS]
        found.append(Part("image", (*files, f"forebay-{board}.json"), board))  # the last is the update index
    return found


def absent_previews(folder: Path) -> list[Part]:
    """Return the previews of which a release folder has no file at all."""
    return [part for part in parts() if part.is_preview and missing_in(folder, part.files) == list(part.files)]


def expected_files(folder: Path) -> list[str]:
    """Return the patterns that a release folder needs. It may lack a preview, but only as a whole."""
    absent = absent_previews(folder)
    return [pattern for part in parts() if part not in absent for pattern in part.files] + list(ADDED)


def missing_in(folder: Path, patterns: Iterable[str]) -> list[str]:
    """Return the patterns that match no file with content."""
    return [pattern for pattern in patterns if not any(path.stat().st_size for path in folder.glob(pattern))]
