"""Faults of the settings are reported while they last."""

from unittest.mock import ANY, Mock, call, create_autospec

import pytest

from gateway.broker.net.tls_files import TlsError
from gateway.broker.server import last_good
from gateway.broker.server.settings_faults import SettingsFaults, note_management
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log


@pytest.fixture(autouse=True)
def runtime_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path))


def test_fault_is_logged_once_and_ends_with_its_cause(tmp_path):
    log, settings = Mock(), Settings(data_dir=tmp_path, http_listen=[("127.0.0.1", 1883)])
    faults = SettingsFaults(log, supervised=True)
    note_management(["earlier run"])
    faults.started(settings, True)
    note_management(["this run"])
    faults.update(settings, ["durability"])
    assert [fault["text"] for fault in faults.report()["settings_faults"]] == [
        "listen: 127.0.0.1:1883 is not opened, because management uses that port",
        "this run",
    ]
    assert (log.warning.call_count, faults.report()["restart_pending"]) == (1, ["durability"])
    faults.update(Settings(data_dir=tmp_path), [])
    assert faults.report() == {"settings_faults": [], "restart_pending": [], "syslog_error": None}


@pytest.mark.parametrize(
    ("supervised", "is_proven", "is_kept"), [(True, True, True), (True, False, False), (False, True, False)]
)
def test_only_settings_that_a_service_runs_with_are_good(tmp_path, monkeypatch, supervised, is_proven, is_kept):
    monkeypatch.setattr(last_good, "keep", create_autospec(last_good.keep))
    SettingsFaults(Mock(spec=Log), supervised).update(Settings(data_dir=tmp_path), ["durability"], is_proven)
    assert last_good.keep.mock_calls == [call(ANY, ["durability"])] * is_kept


@pytest.mark.parametrize("has_substitute", [False, True])
def test_repaired_certificate_ends_its_fault_unless_another_is_served(tmp_path, monkeypatch, has_substitute):
    cert, usable = tmp_path / "plant.crt", {"gateway.crt"} if has_substitute else set()

    def load(cert, _key):
        if cert.name not in usable:
            raise TlsError("junk")

    monkeypatch.setattr(last_good, "server_context", load)
    faults = SettingsFaults(Mock(spec=Log), supervised=False)
    faults.started(Settings(data_dir=tmp_path, http_listen_tls=[("::1", 8443)], tls_cert=cert, tls_key=cert), True)
    [fault] = faults.report()["settings_faults"]
    usable.add(cert.name)
    assert faults.report()["settings_faults"] == [fault] * has_substitute
    assert ("HTTPS is closed" in fault["text"]) != has_substitute
