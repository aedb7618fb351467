from unittest.mock import Mock

from gateway.appliance.updates import usb
from gateway.common.installation.slots import appliance
from tests.support.appliance.machine_root import machine_root


def test_bundles_are_told_apart_by_their_signature_and_versions_compare_as_numbers(tmp_path, monkeypatch):
    def installs(version):
        monkeypatch.setattr(usb, "updater_for", lambda _: Mock(check=lambda *_: {"version": version}))
        (tmp_path / "bundle").write_bytes(bytes(70_000) + version.encode())
        return usb.install_once(tmp_path, tmp_path / "bundle")[0]

    appliance(machine_root(tmp_path)).state_dir.mkdir(parents=True)
    assert list(map(installs, ["1.10.0", "1.2.0", "1.10.0"])) == [True, True, False]
