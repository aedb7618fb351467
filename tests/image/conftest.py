"""Fixtures for the image that ``make image`` built. These tests boot it, so they run only with ``make image
TASK=test``.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.image.machine import KINDS, Machine, machine
from tests.system.netspace import Namespace, possible

BUILD = "interpreted" if os.environ.get("FOREBAY_INTERPRETED") else "compiled"


class Built(NamedTuple):
    """A built image. ``image`` is the compressed file."""

    folder: Path
    image: Path
    manifest: dict[str, Any]


@pytest.fixture(scope="session")
def built() -> Built:
    folder = Path(os.environ.get("FOREBAY_IMAGE", "/var/tmp/forebay-image/x86-64"))
    (image,) = folder.glob("forebay-*.img.zst")
    manifest = json.loads(next(folder.glob("forebay-*.manifest.json")).read_text())
    return Built(folder, image, manifest)


@pytest.fixture(scope="module")
def isolated() -> Iterator[None]:
    """Run in a network namespace without routes, so that a test time server can use port 123 and the CLI cannot reach
    real addresses.
    """
    assert possible(), "this test needs a network namespace: run it as root, with iproute2 installed"
    with Namespace(os.getpid() % 16_000) as space, space.inside():
        yield


@pytest.fixture(scope="module")
def gateway(built: Built, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """One machine for all tests of a module, which run in order."""
    kind = KINDS[built.manifest["board"]]
    with machine(tmp_path_factory.mktemp("machine"), built.image, kind, built.manifest) as found:
        yield found
