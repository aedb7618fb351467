import struct
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from gateway.appliance.provisioning import boot_steps
from gateway.appliance.provisioning.boot_steps import FAT, PLACES, ask_for_reset
from gateway.common.system import addresses


def test_factory_reset_writes_the_flag_file_that_the_initrd_checks(tmp_path: Path) -> None:
    ask_for_reset(tmp_path)
    script = (Path(__file__).parents[5] / "images/initramfs/init").read_text()
    assert [path.name for path in tmp_path.iterdir()] == ["factory-reset"]
    assert "flag=/root/$settings_mount/factory-reset " in script


def test_paths_match_the_initrd_mounts() -> None:
    script = (Path(__file__).parents[5] / "images/initramfs/init").read_text()
    assert f"/root{PLACES.own}" in script
    assert f"/root{PLACES.settings.parent}" in script
    assert f"/root{FAT}" in script


@pytest.mark.parametrize("is_writable", [True, False])
def test_boot_runs_every_step_despite_failures_and_respects_a_disk_that_does_not_last(monkeypatch, is_writable):
    machine, said = MagicMock(), []
    for name in "grow about make_folder give_all apply ssh hostname socket Path hold_listeners systemd".split():
        monkeypatch.setattr(boot_steps, name, getattr(machine, name))
    machine.grow.side_effect = boot_steps.GrowthError("busy")
    machine.make_folder.side_effect = OSError("full")
    machine.apply.return_value = Mock(errors=["typo"], ssh_keys=("key",))
    boot_steps.start(Mock(is_writable=is_writable), 5, "stamp", said.append)
    assert (machine.grow.called, machine.apply.call_args.args[2:5]) == (is_writable, (5, "stamp", is_writable))
    assert said[1:] == ["full", "full", "typo"]
    assert machine.give_all.called and machine.socket.sethostname.called and machine.hold_listeners.called
    machine.ssh.enable.assert_called_once_with(("key",))
    machine.systemd.run.assert_called_once_with("systemctl", "daemon-reload")


@pytest.mark.parametrize(
    ("up_before", "broken", "first"), [("", "", "eth1"), ("eth0", "", "eth1"), ("", "eth1", "eth0")]
)
def test_probing_for_cables_leaves_the_ports_as_it_found_them(monkeypatch, up_before, broken, first):
    before = {port: 0x1002 | (port == up_before) for port in ("eth0", "eth1")}
    flags = dict(before)

    def ioctl(sock, request, argument):
        name, wanted = struct.unpack("16sH22x", argument)
        port = name.rstrip(b"\0").decode()
        if port == broken:
            raise OSError("no such device")
        if request == addresses._SIOCSIFFLAGS:
            flags[port] = wanted
        return struct.pack("16sH22x", name, flags[port])

    monkeypatch.setattr(addresses, "_ioctl", ioctl)
    monkeypatch.setattr(addresses, "interfaces", lambda: list(flags))
    for module in (addresses, boot_steps):
        monkeypatch.setattr(module, "has_cable", lambda port: port == "eth1" and bool(flags[port] & 1))
    monkeypatch.setattr(boot_steps, "systemd", Mock())
    monkeypatch.setattr(boot_steps, "_CABLE_S", 0)
    assert boot_steps._ports_at_boot()[0] == first
    assert flags == before
