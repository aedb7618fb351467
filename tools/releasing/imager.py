"""The list of images that Raspberry Pi Imager reads as a custom repository."""

import datetime
import json
from pathlib import Path
from typing import Final, NamedTuple

from gateway.appliance.image.manifest import SUFFIX, Manifest
from tools.releasing import repository
from tools.releasing.contents import ICON, PREVIEW_BOARDS, STEM


class Device(NamedTuple):
    """A choice on Imager's first page. ``tag`` is Imager's own name for it."""

    name: str
    tag: str
    board: str


DEVICES: Final = (
    Device("Raspberry Pi 4 and Compute Module 4", "pi4-64bit", "rpi"),
    Device("Raspberry Pi 3 and Zero 2 W", "pi3-64bit", "rpi"),
    Device("Raspberry Pi 5", "pi5-64bit", "rpi5"),
)


def imager_list(folder: Path) -> str:
    """Return the list of the Raspberry Pi images in a release folder; "" if it has none."""
    devices = [device for device in DEVICES if (folder / f"{STEM}-{device.board}{SUFFIX}").is_file()]
    if not devices:
        return ""
    choices = [{"name": device.name, "description": "64-bit", "tags": [device.tag]} for device in devices]
    images = [_entry(folder, board) for board in dict.fromkeys(device.board for device in devices)]
    return json.dumps({"imager": {"devices": choices}, "os_list": images}, indent=2) + "\n"


def _entry(folder: Path, board: str) -> dict[str, object]:
    manifest: Manifest = json.loads((folder / f"{STEM}-{board}{SUFFIX}").read_text())
    download = next(file for file in manifest["files"] if file["name"] == f"{STEM}-{board}.img.xz")
    devices = [device for device in DEVICES if device.board == board]
    preview = " (preview)" if board in PREVIEW_BOARDS else ""
    return {
        "name": f"Forebay {manifest['version']}{preview}",
        "description": "MQTT gateway. After writing, enter its settings in forebay.toml on the card.",
        "icon": repository.download_url(ICON),
        "website": repository.address(),
        "url": repository.download_url(str(download["name"])),
        "image_download_size": download["bytes"],
        "image_download_sha256": download["sha256"],
        "extract_size": manifest["disk"]["bytes"],
        "extract_sha256": manifest["disk"]["sha256"],
        "release_date": datetime.datetime.fromtimestamp(manifest["epoch"], datetime.UTC).date().isoformat(),
        "devices": [device.tag for device in devices],
        "init_format": "none",  # the gateway does not read Imager's own settings
    }
