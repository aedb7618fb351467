from pathlib import Path

import pytest

from gateway.appliance.image.keys import create_signing
from gateway.appliance.image.manifest import describe, stem, verify
from gateway.appliance.image.plan import BuildError, read_plan
from gateway.appliance.image.signing import Signing, sign

IMAGES = Path(__file__).parents[5] / "images"


@pytest.fixture
def built(tmp_path: Path) -> tuple[Path, Signing]:
    image, bmap, disk = tmp_path / "f-1-rpi.img.zst", tmp_path / "f-1-rpi.img.bmap", tmp_path / "f-1-rpi.img"
    image.write_bytes(b"packed")
    bmap.write_bytes(b"map")
    disk.write_bytes(b"unpacked")
    signing = create_signing(tmp_path / "signing")
    text = describe(read_plan(IMAGES, "rpi"), "1", 7, disk, [image, bmap])
    (tmp_path / "f-1-rpi.manifest.json").write_text(text)
    sign(signing, tmp_path / "f-1-rpi.manifest.json", tmp_path / "f-1-rpi.manifest.sig")
    return image, signing


def test_compressed_and_uncompressed_images_both_verify(built: tuple[Path, Signing]) -> None:
    image, signing = built
    assert verify(image, signing.authority)["board"] == "rpi"
    assert verify(image.with_suffix(""), signing.authority)["compatible"] == "forebay-rpi"
    (image.parent / "f-1-rpi.img.bmap").unlink()  # what is not there harms nothing
    verify(image, signing.authority)


@pytest.mark.parametrize(
    ("name", "data", "said"),
    [
        ("f-1-rpi.img.zst", b"packeD", "does not match the signed manifest"),
        ("f-1-rpi.img.zst", b"packe", "5 bytes: expected 6"),
        ("f-1-rpi.img.bmap", b"mAp", "f-1-rpi.img.bmap: does not match the signed manifest"),
        ("f-1-rpi.manifest.json", b"{}", "invalid signature"),
        ("f-1-rpi.manifest.sig", b"", "invalid signature"),
    ],
)
def test_corrupted_file_fails_verification(built: tuple[Path, Signing], name: str, data: bytes, said: str) -> None:
    image, signing = built
    (image.parent / name).write_bytes(data)
    with pytest.raises(BuildError) as error:
        verify(image, signing.authority)
    assert said in str(error.value)


def test_manifest_that_does_not_describe_an_image_is_refused(built: tuple[Path, Signing]) -> None:
    image, signing = built
    manifest = image.parent / "f-1-rpi.manifest.json"
    manifest.write_text('{"files": 7}')
    sign(signing, manifest, image.parent / "f-1-rpi.manifest.sig")
    with pytest.raises(BuildError, match="not the manifest of an image"):
        verify(image, signing.authority)


def test_stem_strips_image_suffixes_and_rejects_others() -> None:
    assert stem(Path("/x/f-1-rpi.img.zst")) == stem(Path("/x/f-1-rpi.img")) == Path("/x/f-1-rpi")
    with pytest.raises(BuildError, match=r"expected a file that ends in \.img\.zst, \.img\.xz or \.img"):
        stem(Path("x.iso"))
