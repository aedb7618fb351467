"""A restart is requested only if it can repair the database."""

from unittest.mock import create_autospec

from gateway.broker.store import damage
from gateway.broker.store.damage import Damage
from gateway.broker.store.db.connection import DATABASE, SUSPECT
from gateway.broker.store.startup import Startup


def test_salvage_waits_for_room_with_one_warning(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(damage, "can_salvage", create_autospec(damage.can_salvage, side_effect=[False, False, True]))
    report = Damage(tmp_path / DATABASE)
    for reason in ("", "", "broken"):
        report.found(OSError("broken"))
        assert (report.reason, (tmp_path / (DATABASE + SUSPECT)).exists()) == (reason, bool(reason))
    assert len(caplog.records) == 1


def test_no_restart_for_a_salvage_that_the_start_would_postpone(opened, monkeypatch):
    monkeypatch.setattr(Startup, "has_bad_sectors", lambda _: True)
    monkeypatch.setattr(damage, "can_salvage", lambda path, has_bad_sectors: not has_bad_sectors)
    report = opened(durability="os").store._writer.damage
    report.found(OSError("broken"))
    assert report.reason == ""
