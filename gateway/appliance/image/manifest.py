"""The signed manifest of a build: the names, sizes and SHA-256 digests of its files."""

import hashlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, TypedDict

from gateway.appliance.image.plan import BuildError, ImagePlan
from gateway.appliance.image.signing import check

SUFFIX: Final = ".manifest.json"
SIGNATURE: Final = ".manifest.sig"


class Manifest(TypedDict):
    board: str
    compatible: str
    version: str
    epoch: int
    disk: dict[str, int | str]  # bytes and sha256 of the uncompressed image
    partitions: list[dict[str, int | str]]  # name, start_mib and mib
    files: list[dict[str, int | str]]  # name, bytes and sha256


def digest(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def describe(plan: ImagePlan, version: str, epoch: int, disk: Path, files: Sequence[Path]) -> str:
    """Return the manifest's text; ``disk`` is the uncompressed image."""
    table: Manifest = {
        "board": plan.board,
        "compatible": plan.compatible,
        "version": version,
        "epoch": epoch,
        "disk": {"bytes": disk.stat().st_size, "sha256": digest(disk)},
        "partitions": [{"name": part.name, "start_mib": part.start, "mib": part.size} for part in plan.partitions()],
        "files": [{"name": path.name, "bytes": path.stat().st_size, "sha256": digest(path)} for path in files],
    }
    return json.dumps(table, indent=2) + "\n"


def stem(image: Path) -> Path:
    """Return the base name shared by a build's files: ``forebay-1.0.0-rpi`` for ``forebay-1.0.0-rpi.img.zst``."""
    for ending in (".img.zst", ".img.xz", ".img"):
        if image.name.endswith(ending):
            return image.with_name(image.name.removesuffix(ending))
    raise BuildError(f"{image}: expected a file that ends in .img.zst, .img.xz or .img")


def verify(image: Path, authority: Path) -> Manifest:
    """Verify the signature and checksums of an image and its companion files; return the manifest.

    Raises BuildError.
    """
    base = stem(image)
    text = base.with_name(base.name + SUFFIX)
    check(text, base.with_name(base.name + SIGNATURE), authority)
    try:
        table: Manifest = json.loads(text.read_text())
        rows = {str(row["name"]): (int(row["bytes"]), str(row["sha256"])) for row in table["files"]}
        disk = int(table["disk"]["bytes"]), str(table["disk"]["sha256"])
    except ValueError, KeyError, TypeError:
        raise BuildError(f"{text}: signed, but not the manifest of an image") from None
    if image.name.endswith(".img"):
        rows[image.name] = disk
    if image.name not in rows:
        raise BuildError(f"{text}: does not list {image.name}: expected the manifest of this image")
    for name, (size, expected) in rows.items():
        path = image.with_name(name)
        if not path.is_file():
            if path == image:
                raise BuildError(f"{path}: not found: expected an image")
            continue
        if path.stat().st_size != size:
            raise BuildError(f"{path}: {path.stat().st_size} bytes: expected {size}")
        if digest(path) != expected:
            raise BuildError(f"{path}: does not match the signed manifest: expected SHA-256 {expected}")
    return table
