import subprocess
from pathlib import Path

import pytest

from gateway.appliance import systemd
from gateway.appliance.fat_mount import remounted, writable
from tests.support.appliance.loop_devices import loop_device


def test_boot_partition_is_writable_only_inside_the_context_manager(tmp_path: Path) -> None:
    (tmp_path / "disk").write_bytes(bytes(8 << 20))
    boot = tmp_path / "boot"
    boot.mkdir()
    with loop_device(tmp_path / "disk") as device:
        subprocess.run(["mkfs.ext4", "-q", device], check=True)
        subprocess.run(["mount", "-o", "ro", device, boot], check=True)
        try:
            with writable(boot):
                (boot / "file").write_text("x")
            with pytest.raises(OSError, match="Read-only"):
                (boot / "file").write_text("y")
            assert (boot / "file").read_text() == "x"
        finally:
            subprocess.run(["umount", boot], check=True)
    with writable(tmp_path):  # no mount of its own
        pass


def test_fat_partition_is_remounted_read_only_even_after_an_error(tmp_path: Path, monkeypatch) -> None:
    remounts = []
    monkeypatch.setattr(systemd, "run", lambda *command: remounts.append(command[2]))
    with pytest.raises(KeyError), remounted(tmp_path):
        raise KeyError
    assert remounts == ["remount,rw", "remount,ro"]
