"""An appliance with an old version in slot a, which installs a new version into slot b."""

from pathlib import Path

from gateway.appliance.updates.update_history import Pending, Version
from gateway.appliance.updates.update_steps import Updates
from gateway.common.installation.slots import appliance
from tests.support.appliance.machine_root import ENTRY, boots, kernel

OLD, NEW = Version("1.2.0", 3, 3), Version("1.3.0", 4, 3)


def updates(root: Path) -> Updates:
    where = appliance(root)
    return Updates(where, OLD if where.slot == "a" else NEW, lambda: "now")


def installed(root: Path, no_rollback: bool = False) -> None:
    """Set up the state after installing the new version into slot b."""
    bundle = root / "run/rauc/bundle/boot"
    bundle.mkdir(parents=True, exist_ok=True)
    (bundle / "vmlinuz").write_bytes(kernel("1.3.0"))
    (bundle / "entry.conf").write_text(ENTRY.replace("=a", "=@").replace("/a/", "/@/"))
    made = updates(root)
    made.place("b")
    made.journal.slots = {"a": OLD, "b": NEW}
    made.journal.pending = Pending("b", "1.3.0", made.where.boot_id, no_rollback)
    made.journal.write()


def boot_next(root: Path, boot_id: str) -> str:
    """Simulate the firmware's next boot."""
    entry = updates(root).loader.entries()[0]  # type: ignore[union-attr]
    if entry.left:
        entry.path.rename(entry.path.with_name(f"{entry.slot}+{entry.left - 1}-{3 - entry.left + 1}.conf"))
    boots(root, entry.slot, boot_id)
    return entry.slot


def healthy() -> str:
    return ""
