"""Find the appliance's boot disk, its two slots, and the running slot."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from gateway.common.errors import reraised
from gateway.common.installation.facts import Facts, about, read

SLOTS: Final = ("a", "b")
BOOT_ENV: Final = "run/forebay-boot.env"  # the boot disk, its slots and the data partition, as the initramfs found them
TRIAL: Final = "run/forebay-trial"  # created by the initramfs; the machine reboots unless it is removed in time
SWITCHING: Final = "run/forebay-switching"  # another version boots next
REFUSED: Final = "run/forebay-refused"  # the version on trial must not touch the data; the units that write it check
ABOUT: Final = "usr/lib/forebay/image.json"


class NoApplianceError(Exception):
    """This is not an A/B appliance, or it is not ready for an update. The message is one line for the user."""


def other(slot: str) -> str:
    """The inactive slot."""
    return SLOTS[1 - SLOTS.index(slot)]


@final
@dataclass(frozen=True)
class Appliance:
    """The paths and devices of an appliance. ``root`` is / except in tests.

    ``devices`` has each slot's partition of ``disk``. Labels are never used, because a second flashed disk has the same
    ones.
    """

    root: Path
    facts: Facts
    devices: dict[str, Path]
    compatible: str  # forebay-BOARD
    version: str

    @property
    def disk(self) -> Path:
        return Path(self.facts.disk)

    @property
    def slot(self) -> str:
        return self.facts.slot

    @property
    def boot(self) -> Path:
        """The mounted partition of the boot loader."""
        return self.root / "boot"

    @property
    def own(self) -> Path:
        """The folder of this machine's own settings on the data partition, which only root can change."""
        return self.root / "data/appliance"

    @property
    def state_dir(self) -> Path:
        """The folder for update state on the data partition."""
        return self.own / "update"

    @property
    def boot_id(self) -> str:
        return (self.root / "proc/sys/kernel/random/boot_id").read_text().strip()


def appliance(root: Path) -> Appliance:
    """Describe the running appliance. Raises NoApplianceError."""
    env = root / BOOT_ENV
    with reraised((OSError, ValueError), as_=NoApplianceError, about=f"not an appliance with A/B slots: {env}"):
        facts = read(env)
    if facts is None or facts.slot not in SLOTS or not (facts.root_a and facts.root_b):
        raise NoApplianceError(f"not an appliance with A/B slots: {env} does not name the running slot")
    image = about(root / ABOUT)
    compatible, version = image.get("compatible"), image.get("version")
    if not isinstance(compatible, str) or not isinstance(version, str):
        raise NoApplianceError(f"{root / ABOUT}: missing or invalid image description")
    return Appliance(root, facts, {"a": Path(facts.root_a), "b": Path(facts.root_b)}, compatible, version)


def require_own_disk(where: Appliance) -> None:
    """Raise NoApplianceError unless both slots are partitions of the disk that was booted from."""
    for device in where.devices.values():
        found = where.root / "sys/class/block" / device.name
        if not (found / "partition").exists() or found.resolve().parent.name != where.disk.name:
            raise NoApplianceError(f"{device}: not a partition of the boot disk {where.disk}")


def require_data(where: Appliance) -> None:
    """Raise NoApplianceError unless the data partition can be written."""
    if not where.facts.is_writable:
        reason = f": {where.facts.data_reason}" if where.facts.data_reason else ""
        raise NoApplianceError(f"the data partition is {where.facts.data_state}{reason}; an update needs it")
