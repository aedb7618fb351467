import json
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from gateway.appliance.image.plan import read_plan
from gateway.appliance.image.sbom import Part, debian, document, installed, python

IMAGES = Path(__file__).parents[5] / "images"
STATUS = """Package: libc6
Status: install ok installed
Architecture: amd64
Version: 2:2.36-9+deb12u10
Description: a library
 with: a colon

Package: gone
Status: deinstall ok config-files
Architecture: all
Version: 1
"""


def test_debian_packages_are_listed_from_dpkg_status() -> None:
    purl = "pkg:deb/debian/libc6@2%3A2.36-9%2Bdeb12u10?arch=amd64&distro=debian-13"
    assert list(debian(STATUS)) == [Part("libc6", "2:2.36-9+deb12u10", purl, sources=("libc6=2:2.36-9+deb12u10",))]


@pytest.mark.parametrize(
    ("fields", "sources"),
    [
        ("Source: glibc", ("glibc=1.0+b1",)),
        ("Source: glibc (1.0)", ("glibc=1.0",)),
        ("Source: signed (6+1)\nBuilt-Using: linux (= 6-1), gcc (= 1:14)", ("signed=6+1", "linux=6-1", "gcc=1:14")),
    ],
)
def test_debian_sources_are_named(fields, sources):
    (part,) = debian(f"Package: p\nStatus: install ok installed\nVersion: 1.0+b1\n{fields}\n")
    assert part.sources == sources


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("Format: 1.0\n\nFiles: *\nLicense: GPL-2+\n text\n\nFiles: a\nLicense: MIT\n", ("GPL-2+", "MIT")),
        ("See /usr/share/common-licenses/LGPL-2.1.", ("LGPL-2.1",)),
    ],
)
def test_debian_licences_come_from_the_copyright_file(tmp_path, text, names):
    for name, content in (("var/lib/dpkg/status", STATUS), ("usr/share/doc/libc6/copyright", text)):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(content)
    assert [part.licence_names for part in installed(tmp_path)] == [names]


def test_python_packages_are_listed_from_dist_info(tmp_path: Path) -> None:
    folder = tmp_path / "Rich_Text-15.0.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text("Name: Rich_Text\nVersion: 15.0\nLicense-Expression: MIT\n\nText: more\n")
    assert list(python([tmp_path])) == [Part("Rich_Text", "15.0", "pkg:pypi/rich-text@15.0", "MIT")]


def test_the_carried_python_is_listed_with_its_channel_and_licence(tmp_path):
    folder = tmp_path / "opt/forebay/share/carried/python"
    folder.mkdir(parents=True)
    facts = {"name": "python", "version": "3.15.1", "build": "h1_100", "subdir": "linux-64", "license": "Python-2.0"}
    (folder / "package.json").write_text(json.dumps(facts | {"channel": "conda-forge"}))
    purl = "pkg:conda/python@3.15.1?build=h1_100&channel=conda-forge&subdir=linux-64"
    assert installed(tmp_path) == [Part("python", "3.15.1", purl, "Python-2.0")]


def test_sbom_is_cyclonedx_and_reproducible() -> None:
    plan = read_plan(IMAGES, "rpi")
    parts = [Part("b", "2", "pkg:pypi/b@2", "MIT"), Part("a", "1", "pkg:deb/debian/a@1", "", ("GPL-2+",), ("a=1",))]
    text = document(plan, "1.0.0", parts)
    assert text == document(plan, "1.0.0", reversed(parts))
    found = json.loads(text)
    assert "timestamp" not in found["metadata"]
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    assert (found["bomFormat"], found["specVersion"]) == ("CycloneDX", "1.5")
    assert found["metadata"]["component"]["version"] == "1.0.0"
    assert [row["name"] for row in found["components"]] == ["a", "b"]
    assert found["components"][1]["licenses"] == [{"expression": "MIT"}]
    assert found["serialNumber"] != json.loads(document(plan, "1.0.0", parts[:1]))["serialNumber"]
