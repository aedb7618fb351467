"""Write the bill of materials of a Debian package or a container archive, beside it. An image's build has its own."""

import json
import tempfile
from pathlib import Path

from cyclonedx.model.component import ComponentType

from gateway import __version__
from gateway.appliance.image import sbom
from tools.releasing.commands import run
from tools.releasing.contents import BILL


def write_for_package(package: Path) -> None:
    with tempfile.TemporaryDirectory() as root:
        run("dpkg-deb", "--extract", package, root)
        subject = sbom.Subject("forebay", "Debian package", ComponentType.APPLICATION)
        text = sbom.bill(subject, __version__, sbom.installed(Path(root)))
    package.with_name(package.name.removesuffix(".deb") + BILL).write_text(text)


def write_for_container(archive: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        unpacked, root = Path(name), Path(name, "root")
        root.mkdir()
        run("tar", "--extract", "--zstd", "--file", archive, "--directory", unpacked)
        (image,) = json.loads((unpacked / "manifest.json").read_text())
        for layer in image["Layers"]:
            run("tar", "--extract", "--exclude=dev/*", "--file", unpacked / layer, "--directory", root)
        subject = sbom.Subject("forebay-container", "Container image", ComponentType.CONTAINER)
        text = sbom.bill(subject, __version__, sbom.installed(root))
    archive.with_name(archive.name.removesuffix(".tar.zst") + BILL).write_text(text)
