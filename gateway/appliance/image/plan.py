"""Read and validate the description of an image, ``images/BOARD/image.toml``."""

import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from gateway.common.errors import reraised

MIB: Final = 1 << 20
SETTINGS_MIB: Final = 16
FIRST_MIB: Final = 1  # where the first partition begins
ARCHITECTURES: Final = {"amd64": "x86_64", "arm64": "aarch64"}  # as Debian and as Python call them
EFI: Final = "efi"
PI: Final = "pi"


class BuildError(Exception):
    """A build or verification failed. The message is one line."""


@final
@dataclass(frozen=True, slots=True)
class Partition:
    """A partition of the image. ``start`` and ``size`` are in MiB; ``kind`` is the partition type for genimage."""

    name: str
    start: int
    size: int
    kind: str


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ImagePlan:
    """The description of one image. ``modules_early``: kernel modules loaded by the initrd; ``modules_keep``: path
    prefixes of the modules that stay in the root file system.
    """

    board: str
    folder: Path
    description: str
    arch: str
    kernel: str  # its Debian package
    boot: str  # EFI or PI
    serial_ports: tuple[str, ...]  # a serial console is on the first of them that exists
    compatible: str  # an update bundle must have the same value
    packages: tuple[str, ...]
    efi_loader: tuple[str, ...]  # its path in the root file system, and its path on the boot partition
    device_trees: tuple[str, ...]
    components: tuple[str, ...]  # of Debian, beside those of the build machine
    backports: tuple[str, ...] = ()  # packages to take from backports, as patterns
    kernel_options: tuple[str, ...] = ()
    boot_mib: int
    slot_mib: int
    data_mib: int
    modules_early: tuple[str, ...]
    modules_keep: tuple[str, ...]

    @property
    def is_gpt(self) -> bool:
        return self.boot == EFI

    @property
    def data_number(self) -> int:
        """Return the data partition's number. It is the last one, so that it can grow."""
        return len(self.partitions())

    def partitions(self) -> list[Partition]:
        """List the partitions in disk order. The settings get their own partition if the partition table has room."""
        data, linux = ("L", "L") if self.is_gpt else ("0x83", "0x83")
        rows = [("boot", self.boot_mib, "U" if self.is_gpt else "0x0c")]
        rows += [("root-a", self.slot_mib, linux), ("root-b", self.slot_mib, linux)]
        if self.is_gpt:
            rows.append(("settings", SETTINGS_MIB, "F"))
        rows.append(("data", self.data_mib, data))
        found, at = [], FIRST_MIB
        for name, size, kind in rows:
            found.append(Partition(name, at, size, kind))
            at += size
        return found

    def command_line(self, slot: str) -> str:
        """Return the kernel command line of one slot."""
        words = [
            f"forebay.slot={slot}",
            f"rauc.slot={slot}",
            f"forebay.boot={self.boot}",
            f"forebay.data={self.data_number}",
        ]
        words += ["console=tty0", *self.kernel_options]  # serial ports belong to the plant
        words.append("net.naming_scheme=v252")  # ports keep the names that they had under Debian 12
        return " ".join([*words, "systemd.gpt_auto=0", "quiet", "panic=10"])


_TEXTS: Final = ("description", "arch", "kernel", "boot", "compatible")
_LISTS: Final = ("serial_ports", "packages", "efi_loader", "device_trees", "components", "backports", "kernel_options")
_SIZES: Final = ("boot_mib", "slot_mib", "data_mib")
_CHOICES: Final = {"arch": tuple(ARCHITECTURES), "boot": (EFI, PI)}


def boards(images: Path) -> list[str]:
    """The boards that an image can be built for."""
    return sorted(path.parent.name for path in images.glob("*/image.toml"))


def read_plan(images: Path, board: str) -> ImagePlan:
    """Read and validate a board's ``image.toml``. Raises BuildError."""
    path = images / board / "image.toml"
    with reraised((OSError, ValueError), as_=BuildError, about=f"{path}: cannot be read"):
        table = tomllib.loads(path.read_text())
    modules = table.get("modules", {})
    known = {*_TEXTS, *_LISTS, *_SIZES, "modules"}
    for key in table.keys() - known:
        raise BuildError(f"{path}: {key}: unknown key; expected {', '.join(sorted(known))}")
    for key in _TEXTS:
        allowed = _CHOICES.get(key)
        if not isinstance(table.get(key), str) or (allowed and table[key] not in allowed):
            raise BuildError(f"{path}: {key} = {table.get(key)!r}: expected {' or '.join(allowed or ('text',))}")
    for key in _SIZES:
        if type(table.get(key)) is not int or table[key] < 1:
            raise BuildError(f"{path}: {key} = {table.get(key)!r}: expected a number of MiB")
    found = {key: table[key] for key in (*_TEXTS, *_SIZES)}
    found |= {key: _list(path, key, table.get(key, [])) for key in _LISTS}
    early, keep = (_list(path, key, modules.get(key, [])) for key in ("early", "keep"))
    return ImagePlan(board=board, folder=path.parent, modules_early=early, modules_keep=keep, **found)


def _list(path: Path, key: str, value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise BuildError(f"{path}: {key} = {value!r}: expected a list of strings")
    return tuple(value)
