"""What the broker process decides. Its parts are mocks here. The system tests run the real ones."""

from unittest.mock import AsyncMock, Mock, call, create_autospec

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.net.control import CommandError
from gateway.broker.server import broker
from gateway.broker.server.broker import CLOCK_READING_MS, DISK_CHECK_MS, Broker
from gateway.common.settings.table import Sources, load
from tests.support.history_files import T0

PARTS = "safe_mode access driver page faults bridge store turn services router recorder history ticker commands".split()
PARTS += ["revisions"]


@pytest.fixture
def rig(tmp_path):
    rig = Mock(config=tmp_path / "forebay.toml")
    rig.config.touch()
    rig.broker = Broker(load(Sources(rig.config, (f"data_dir={tmp_path}",)), {}), rig.log, rig.systemd)
    rig.broker.now = lambda: 500
    for name in PARTS:
        setattr(rig.broker, f"_{name}", getattr(rig, name))
    rig.driver.fatal, rig.safe_mode.safe = "", False
    rig.router.take_alarms.return_value = rig.router.take_log.return_value = []
    return rig


def test_reload_leaves_out_the_settings_that_need_a_restart(rig):
    rig.config.write_text('durability = "os"\nstore.max_bytes = 500_000_000\n')
    for _ in range(2):
        assert rig.broker._reload() == ["durability"]
    new = rig.commands.settings
    assert (new.durability, new.store_max_bytes) == ("fsync", 500_000_000)


def test_waiting_messages_are_handled_and_recorded_before_the_users_change(rig):
    rig.broker._reload_users()
    assert [name for name, *_ in rig.mock_calls] == [
        "access.reread",
        "turn.catch_up",
        "recorder.collect",
        "access.limits",
        "router.reload",
        "recorder.reloaded",
        "access.apply_users",
    ]


@pytest.mark.parametrize("read_only", ["", "I/O error"])
def test_safe_mode_ends_only_with_valid_settings_and_services_need_a_writable_disk(rig, read_only):
    rig.safe_mode.safe, rig.broker._read_only = True, read_only
    rig.config.write_text("nonsense = 1")
    with pytest.raises(CommandError):
        rig.broker._leave_safe_mode()
    assert (rig.safe_mode.stays.called, rig.systemd.ready.called, rig.safe_mode.left.called) == (True, True, False)
    rig.config.write_text("")
    rig.broker._leave_safe_mode()
    assert (rig.safe_mode.left.called, rig.services.release.called) == (True, not read_only)


@pytest.mark.parametrize("pause_ms", [CLOCK_READING_MS, CLOCK_READING_MS + 1])
def test_pause_around_a_clock_reading_is_no_step(rig, monkeypatch, pause_ms):
    monkeypatch.setattr(broker, "time", Mock(time_ns=lambda: T0 * 10**6))
    monkeypatch.setattr(broker, "ntp_synchronised", lambda: False)
    rig.broker.now = Mock(side_effect=[530, 530 + pause_ms])
    calls = [
        call.recorder.collect(),
        call.router.port(BridgePort),
        call.router.port().set_utc(T0 - 30, False, 500),
        call.recorder.tick(),
        call.driver.stamp_now(),
    ]
    assert (rig.broker._read_wall_clock(500), rig.mock_calls) == (
        (1500, calls) if pause_ms == CLOCK_READING_MS else (500, [])
    )


def test_lost_store_stops_the_broker(rig):
    rig.driver.fatal = "gone"
    rig.broker._chores(7)
    assert rig.broker._stopping.is_set()


def test_read_only_broker_restarts_once_its_disk_is_writable_and_lasting(rig, monkeypatch):
    monkeypatch.setattr(broker, "volatile_reason", create_autospec(broker.volatile_reason, side_effect=["in RAM", ""]))
    rig.broker._read_only = "in RAM"
    for now in (0, DISK_CHECK_MS - 1, DISK_CHECK_MS):
        rig.broker._chores(now)
        assert rig.broker._restarts == (now == DISK_CHECK_MS)


@pytest.mark.parametrize("is_idle", [True, False])
async def test_stop_is_recorded_as_clean_only_after_the_last_commit(rig, monkeypatch, is_idle):
    monkeypatch.setattr(broker, "DRAIN_S", 0)
    monkeypatch.setattr(broker, "asyncio", Mock(sleep=AsyncMock(), wait=AsyncMock()))
    rig.broker._loop, rig.services.finish = Mock(time=lambda: 0), AsyncMock()
    rig.driver.idle, rig.turn.open_connections = is_idle, 0
    await rig.broker._drain()
    first = [
        "access.close",
        "commands.close",
        "services.stop",
        "turn.catch_up",
        "bridge.leave",
        "router.shutdown",
        "services.finish",
        "history.finish",
    ]
    clean, last = ["bridge.stop", "recorder.stopping", "driver.finish"], ["recorder.stopped"]
    assert [name for name, *_ in rig.mock_calls if name in first + clean + last] == first + clean * is_idle + last
    assert rig.log.warning.called != is_idle


@pytest.mark.parametrize("has_lasted", [True, False])
def test_safe_mode_ends_by_itself_once_the_run_has_lasted(rig, has_lasted):
    rig.safe_mode.safe, rig.safe_mode.lasted.return_value = True, has_lasted
    rig.broker._chores(7)
    assert rig.services.release.called == has_lasted


def test_disk_that_is_still_read_only_causes_no_restart(rig, monkeypatch):
    monkeypatch.setattr(broker, "volatile_reason", lambda: "")
    monkeypatch.setattr(broker, "read_only_reason", lambda _: "I/O error")
    rig.broker._read_only = "I/O error"
    rig.broker._chores(7)
    assert not rig.broker._stopping.is_set()


def test_fixed_commit_interval_applies_until_it_is_removed(rig):
    for text, fixed_ms in (("store.commit_interval_ms = 70", 70), ("nonsense = 1", 70), ("", None)):
        rig.config.write_text(text)
        rig.broker._on_hangup()
        assert rig.driver.pacer.configure.call_args.args[0] == fixed_ms


@pytest.mark.parametrize(("error", "is_defect"), [(OSError(), False), (KeyError(), True), (None, False)])
def test_socket_error_in_the_event_loop_is_no_defect(rig, error, is_defect):
    rig.broker._on_loop_exception(None, {"exception": error})
    assert (rig.log.defect.called, rig.log.noise.called) == (is_defect, not is_defect)


def test_change_of_users_keeps_the_reloaded_settings(rig):
    rig.config.write_text("store.max_bytes = 500_000_000")
    rig.broker._reload()
    rig.broker._reload_users()
    assert rig.access.limits.call_args.args[0].store_max_bytes == 500_000_000
