from pathlib import Path

import pytest

from gateway import __version__
from gateway.appliance.image.keys import create_signing
from gateway.appliance.updates.bundle import read_bundle
from gateway.broker.store.db.migrations import SCHEMA
from tests.support.appliance.build_output import built
from tests.support.appliance.signed_bundles import needs_rauc
from tests.support.process.command import Forebay

TREE = str(Path(__file__).parents[5])
pytestmark = pytest.mark.usefixtures("lasting_keys")


@needs_rauc
def test_bundle_is_created_from_a_build(forebay: Forebay, tmp_path: Path, lasting_keys: Path) -> None:
    create_signing(lasting_keys)
    built(tmp_path / "out" / "x86-64")
    code, out, err = forebay("image", "bundle", "--board", "x86-64", "--out", str(tmp_path / "out"), "--tree", TREE)
    assert code == 0, err
    bundle = tmp_path / f"out/x86-64/forebay-{__version__}-x86-64.raucb"
    assert out == f"{bundle}\n"
    holds = read_bundle(bundle, (f"--keyring={lasting_keys}/ca.crt",)).holds
    assert (holds.version, holds.schema) == (__version__, SCHEMA)


def test_bad_input_gives_a_one_line_error(forebay: Forebay, tmp_path: Path, lasting_keys: Path) -> None:
    create_signing(lasting_keys)
    for board, wanted, said in (("x86-64", 1, "squashfs: not found"), ("none", 2, "--board none: expected one of")):
        code, _, err = forebay("image", "bundle", "--board", board, "--out", str(tmp_path / "out"), "--tree", TREE)
        assert code == wanted and said in err and err.count("\n") == 1


def test_mistyped_folder_gets_no_new_keys(forebay: Forebay, tmp_path: Path) -> None:
    folders = ("--out", str(tmp_path), "--signing", str(tmp_path / "typo"), "--tree", TREE)
    code, _, err = forebay("image", "bundle", "--board", "x86-64", *folders)
    assert code == 1 and "typo/ca.crt: not found" in err and not (tmp_path / "typo").exists()
