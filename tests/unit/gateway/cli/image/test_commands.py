import json
from pathlib import Path

from gateway.appliance.image.keys import create_signing
from gateway.appliance.image.manifest import describe
from gateway.appliance.image.plan import read_plan
from gateway.appliance.image.signing import sign
from tests.support.process.command import Forebay

TOP = Path(__file__).parents[5]


def test_image_command_group_exists(forebay: Forebay) -> None:
    result = forebay("image", "--help")
    assert result.code == 0
    for name in ("build", "verify", "flash"):
        assert name in result.out


def test_unknown_board_error_lists_the_known_boards(forebay: Forebay, tmp_path: Path) -> None:
    result = forebay("image", "build", "--board", "toaster", "--deb", "x", "--tree", str(TOP), "--out", str(tmp_path))
    assert result.code == 2
    assert result.err == "forebay: --board toaster: expected one of arm64, rpi, rpi5, x86-64\n"


def test_missing_deb_package_is_a_usage_error(forebay: Forebay, tmp_path: Path) -> None:
    result = forebay("image", "build", "--board", "rpi", "--deb", "x.deb", "--tree", str(TOP), "--out", str(tmp_path))
    assert result.code == 2
    assert result.err == "forebay: --deb x.deb: expected a .deb file\n"


def test_verify_accepts_a_signed_image_and_rejects_a_modified_one(forebay: Forebay, tmp_path: Path) -> None:
    image = tmp_path / "f-1-rpi.img"
    image.write_bytes(b"disk")
    signing = create_signing(tmp_path / "signing")
    manifest = tmp_path / "f-1-rpi.manifest.json"
    manifest.write_text(describe(read_plan(TOP / "images", "rpi"), "1", 7, image, []))
    sign(signing, manifest, tmp_path / "f-1-rpi.manifest.sig")
    good = forebay("image", "verify", str(image), "--ca", str(signing.authority))
    assert (good.code, good.out) == (0, f"{image}: signature valid: Forebay 1 for rpi\n")
    told = forebay("image", "verify", str(image), "--ca", str(signing.authority), "--json")
    assert json.loads(told.out)["board"] == "rpi"
    image.write_bytes(b"disc")
    bad = forebay("image", "verify", str(image), "--ca", str(signing.authority))
    assert bad.code == 1
    assert bad.err.startswith(f"forebay: {image}: does not match the signed manifest")
