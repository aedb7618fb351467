"""Write the software bill of materials of an image, a container or a package, in CycloneDX 1.5."""

import json
import re
import uuid
from collections.abc import Iterable, Iterator
from email.parser import HeaderParser
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote

from cyclonedx.model import Property
from cyclonedx.model.bom import Bom, BomMetaData
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.model.license import DisjunctiveLicense, License, LicenseExpression
from cyclonedx.output.json import JsonV1Dot5
from debian.deb822 import Deb822
from packageurl import PackageURL

from gateway.appliance.image.apt_sources import RELEASES, SUITE
from gateway.appliance.image.plan import ImagePlan

SOURCE_PROPERTY: Final = "forebay:debian-source"  # NAME=VERSION
_SITES: Final = "opt/forebay/lib/python3*/site-packages"
_CARRIED: Final = "opt/forebay/share/carried/*/package.json"  # the interpreter and its libraries
_DISTRO: Final = f"debian-{RELEASES[SUITE]}"
_SPACE: Final = uuid.UUID("5f7f26b0-7f2e-4bd5-9a4b-4a2f3f1a7c11")


class Part(NamedTuple):
    name: str
    version: str
    purl: str
    licence: str = ""  # an SPDX expression
    licence_names: tuple[str, ...] = ()  # without one: the licences of the package's files, in its own words
    sources: tuple[str, ...] = ()  # the Debian source packages that it was built from, as NAME=VERSION


class Subject(NamedTuple):
    """What a bill describes."""

    name: str
    description: str
    kind: ComponentType


def installed(root: Path) -> list[Part]:
    """List the Debian packages in a root file system, and the interpreter and Python packages of Forebay."""
    status = root / "var/lib/dpkg/status"
    packages = debian(status.read_text()) if status.exists() else ()
    licensed = [part._replace(licence_names=_debian_licences(root, part.name)) for part in packages]
    return [*licensed, *map(_carried, root.glob(_CARRIED)), *python(sorted(root.glob(_SITES)))]


def _carried(path: Path) -> Part:
    facts = json.loads(path.read_text())
    qualifiers = {key: facts[key] for key in ("build", "channel", "subdir")}
    purl = PackageURL("conda", name=facts["name"], version=facts["version"], qualifiers=qualifiers)
    return Part(facts["name"], facts["version"], purl.to_string(), facts["license"])


def debian(status: str) -> Iterator[Part]:
    """List the installed packages in dpkg's ``status`` file."""
    for fields in Deb822.iter_paragraphs(status, use_apt_pkg=False):
        if fields.get("Status", "").endswith(" installed"):
            name, version, arch = fields["Package"], fields["Version"], fields.get("Architecture", "")
            where = f"pkg:deb/debian/{quote(name)}@{quote(version, safe='')}?arch={arch}&distro={_DISTRO}"
            yield Part(name, version, where, sources=() if name == "forebay" else _debian_sources(fields))


def _debian_sources(fields: Deb822) -> tuple[str, ...]:
    """Return a package's own source, and those that are built into it, such as the kernel in a signed kernel."""
    name, _, version = fields.get("Source", fields["Package"]).partition(" ")
    own = f"{name}={version.strip('()') or fields['Version']}"
    built_in = re.findall(r"([^\s,]+) \(= ([^)]+)\)", fields.get("Built-Using", ""))
    return (own, *(f"{name}={version}" for name, version in built_in))


def _debian_licences(root: Path, package: str) -> tuple[str, ...]:
    """Return the licences in a package's copyright file. One in free text names only Debian's common licences."""
    path = root / "usr/share/doc" / package / "copyright"
    text = path.read_text(errors="replace") if path.is_file() else ""
    if text.startswith("Format:"):
        names = re.findall(r"^License:[ \t]*(\S.*?)\s*$", text, re.MULTILINE)
    else:
        names = re.findall(r"/usr/share/common-licenses/([\w.-]*\w)", text)
    return tuple(sorted(set(names)))


def python(folders: Iterable[Path]) -> Iterator[Part]:
    """List the Python packages installed in these directories."""
    for folder in folders:
        for path in sorted(folder.glob("*.dist-info/METADATA")):
            fields = HeaderParser().parsestr(path.read_text(errors="replace"))
            name, version = str(fields["Name"]), str(fields["Version"])
            purl = f"pkg:pypi/{quote(name.lower().replace('_', '-'))}@{quote(version)}"
            if expression := fields.get("License-Expression"):
                yield Part(name, version, purl, str(expression))
            else:
                classifiers = [row for row in fields.get_all("Classifier", []) if row.startswith("License ::")]
                names = [row.rpartition(":: ")[2] for row in classifiers] or fields.get("License", "").splitlines()[:1]
                yield Part(name, version, purl, licence_names=tuple(names))


def document(plan: ImagePlan, version: str, parts: Iterable[Part]) -> str:
    """Return the bill of an image."""
    return bill(Subject(f"forebay-{plan.board}", plan.description, ComponentType.FIRMWARE), version, parts)


def bill(subject: Subject, version: str, parts: Iterable[Part]) -> str:
    """Return reproducible CycloneDX JSON."""
    rows = sorted(set(parts), key=lambda part: part.purl)
    components = [_component(part) for part in rows]
    whole = Component(
        type=subject.kind, name=subject.name, bom_ref=subject.name, version=version, description=subject.description
    )
    metadata = BomMetaData(component=whole)
    metadata.timestamp = None  # type: ignore[assignment]  # the default, the current time, is not reproducible
    serial = uuid.uuid5(_SPACE, json.dumps([subject.name, version, rows]))
    bom = Bom(components=components, metadata=metadata, serial_number=serial)
    bom.register_dependency(whole, components)
    return JsonV1Dot5(bom).output_as_string(indent=2) + "\n"


def _component(part: Part) -> Component:
    licences: list[License] = [DisjunctiveLicense(name=name) for name in part.licence_names]
    return Component(
        name=part.name,
        version=part.version,
        bom_ref=part.purl,
        purl=PackageURL.from_string(part.purl),
        licenses=[LicenseExpression(part.licence)] if part.licence else licences,
        properties=[Property(name=SOURCE_PROPERTY, value=source) for source in part.sources],
    )
