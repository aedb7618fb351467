"""Join the parts into the folder of a release, and sign its checksums: ``make release``."""

import shutil
from pathlib import Path
from typing import Final

from gateway import __version__
from gateway.appliance.image.keys import find_signing
from gateway.appliance.image.manifest import digest, verify
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.signing import Signing, check, sign
from tools.releasing import contents, repository, sources
from tools.releasing.building import REVISION
from tools.releasing.commands import tell
from tools.releasing.contents import ROOT, Part, missing_in
from tools.releasing.imager import imager_list

FILE_BYTES_MAX: Final = (2 << 30) - 1  # of a GitHub release


def assemble(output: Path, parts_folder: Path, images: Path, is_partial: bool) -> None:
    """Create the release folder, or replace an earlier one once the new one is finished. Raises BuildError.

    With ``is_partial``, missing files are only reported. Such a folder cannot be published.
    """
    if output.exists() and any(output.iterdir()) and not (output / contents.SUMS).is_file():
        raise BuildError(f"{output}: is not a release: expected a new folder")
    ready = _ready_parts(parts_folder, is_partial)
    if not is_partial and not repository.address():
        raise BuildError(f"{contents.IMAGER_LIST} needs an address: set GITHUB_SERVER_URL and GITHUB_REPOSITORY")
    signing, folder = find_signing(None, images, tell), output.with_name(output.name + ".new")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for part in ready:
        for pattern in part.files:
            for path in (parts_folder / part.name).glob(pattern):
                shutil.copyfile(path, folder / path.name)
    for image in folder.glob("*.img.xz"):
        verify(image, signing.authority)  # a gateway must take the updates of the CA that the release names
    _add_own_files(folder)
    for path in folder.iterdir():
        if path.stat().st_size > FILE_BYTES_MAX:
            raise BuildError(f"{path.name}: GitHub takes only files under 2 GiB")
    _sign(folder, signing)
    missing = missing_in(folder, contents.expected_files(folder))
    if missing and not is_partial:
        raise BuildError(f"the release lacks {', '.join(missing)}")
    shutil.rmtree(output, ignore_errors=True)
    folder.rename(output)
    if missing:
        tell(f"this release is incomplete, and cannot be published. It lacks {', '.join(missing)}")


def _ready_parts(parts_folder: Path, is_partial: bool) -> list[Part]:
    """Return the parts that can be released. Raises BuildError if a part is missing that the release needs."""
    ready, faults, revision = [], [], repository.revision()
    for part in contents.parts():
        fault = _fault_of(part, parts_folder / part.name, revision)
        if not fault:
            ready.append(part)
        elif part.is_preview:
            tell(f"the release goes without the preview {part.name}: {fault}")
        else:
            faults.append(f"{part.name}: {fault}")
    report = "\n  ".join(["these parts are missing; build each with make release-part PART=NAME", *faults])
    if faults and not (is_partial and ready):
        raise BuildError(report)
    if faults:
        tell(report)
    return ready


def _fault_of(part: Part, folder: Path, revision: str) -> str:
    if not (folder / REVISION).is_file():
        return "not built, or it has failed its check"
    if missing := missing_in(folder, part.files):
        return f"lacks {', '.join(missing)}"
    if (folder / REVISION).read_text() != revision:
        return "built from other sources"
    return ""


def _add_own_files(folder: Path) -> None:
    compose = (ROOT / "images/container/compose.yaml").read_text()
    if published := repository.container_name():
        compose = compose.replace(f"image: forebay:{__version__}", f"image: ${{FOREBAY_CONTAINER_IMAGE:-{published}}}")
    (folder / contents.COMPOSE).write_text(compose)
    if repository.address() and (listed := imager_list(folder)):
        (folder / contents.IMAGER_LIST).write_text(listed)
        shutil.copyfile(ROOT / "gateway/web/static/icon.svg", folder / contents.ICON)
    if bills := sorted(folder.glob(f"*{contents.BILL}")):
        sources.write_archive(sources.needed_by(bills), folder / contents.SOURCES)


def _sign(folder: Path, signing: Signing) -> None:
    sums, signature = folder / contents.SUMS, folder / contents.SIGNATURE
    shutil.copyfile(signing.authority, folder / contents.AUTHORITY)
    sums.write_text("".join(f"{digest(path)}  {path.name}\n" for path in sorted(folder.iterdir())))
    sign(signing, sums, signature)
    check(sums, signature, signing.authority)
