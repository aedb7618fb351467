"""What the broker process decides. It runs whole, on a virtual clock, and is asked through its control commands."""

import contextlib
import select
import signal
import socket
import time
from types import SimpleNamespace

import pytest

from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.server import broker, safe_mode
from gateway.broker.server.broker import CLOCK_READING_MS, DISK_CHECK_MS
from gateway.broker_access.control_client import RefusedError, open_tunnel
from gateway.common.control import commands
from gateway.common.system.confirmation import is_confirmed, see_witness
from gateway.common.system.sd_daemon import EXIT_RESTART, Systemd
from gateway.mqtt.reasons import NOT_AUTHORIZED, SERVER_SHUTTING_DOWN
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_machine import VirtualMachine
from tests.support.history_files import T0
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

DISK_CHECK_S = DISK_CHECK_MS // 1000
SAFE_MODE_S = 10


class Gateway(VirtualGateway):
    """A gateway that may log errors and stop by itself. All its runs share one boot of the machine."""

    def __init__(self, folder, machine):
        super().__init__(folder, beside=SimpleNamespace(machine=machine))
        self.machine = machine
        self.write_settings("")

    def write_settings(self, text):
        self.config.write_text(f'data_dir = "{self.folder / "data"}"\n{text}')

    def record_crash(self):
        (self.folder / "data").mkdir()
        safe_mode.CrashHistory(self.folder / "data", safe_mode.boot_id(), self.machine.uptime_ms, 1).begun()

    def wire(self, client_id, version=4, clean=True, props=(), password=None):
        """Connect anonymously, since a change of users closes the clients whose user does not exist."""
        wire = self.enter_context(Wire(open_tunnel(self._control, vouched=False), version))
        wire.send(mqtt.connect(client_id, version, clean, 0, None, props))
        wire.expect(mqtt.CONNACK, code=0)
        return wire

    @property
    def exit_status(self):
        """None while it runs."""
        return self._serving.result() if self._serving.done() else None

    def stop(self):
        if "INFO stopping" not in self.log.getvalue():  # a second signal would end the process of the tests
            self._terminate()
        self.machine.loop.run_until_complete(self._serving)


@pytest.fixture
def machine():
    with VirtualMachine(T0) as machine:
        yield machine


@pytest.fixture
def gateway(tmp_path, machine):
    return Gateway(tmp_path, machine)


@pytest.fixture
def disk(monkeypatch, machine):
    """Why the data folder would not last, and why it cannot be written."""
    disk = SimpleNamespace(volatile="", read_only="")
    monkeypatch.setattr(broker, "volatile_reason", lambda: disk.volatile)
    monkeypatch.setattr(broker, "read_only_reason", lambda _: disk.read_only)
    return disk


@pytest.fixture
def central():
    """The listening socket of an uplink's broker."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener


def safe_mode_settings(central):
    return f"""
        safe_mode.crashes = 1
        safe_mode.within = {SAFE_MODE_S}
        [[uplink]]
        name = "central"
        addresses = ["mqtt://127.0.0.1:{central.getsockname()[1]}"]
        rules = [{{ direction = "out", filter = "line/#" }}]
    """


def was_dialled(central):
    return bool(select.select([central], [], [], 0)[0])


def test_reload_leaves_out_the_settings_that_need_a_restart(gateway):
    with gateway:
        gateway.write_settings('durability = "os"\nstore.max_bytes = 500_000_000')
        assert [gateway.ask("reload") for _ in range(2)] == [["durability"]] * 2
        assert gateway.ask("settings")["durability"] == '"fsync"'
        assert gateway.ask("status")["store"]["max_bytes"] == 500_000_000


def test_change_of_users_keeps_the_reloaded_settings(gateway):
    with gateway:
        gateway.write_settings("store.max_bytes = 500_000_000")
        gateway.ask("reload")
        gateway.ask("reload_users")
        assert gateway.ask("status")["store"]["max_bytes"] == 500_000_000


def test_change_of_users_applies_at_once_but_not_to_the_messages_that_were_waiting(gateway):
    with gateway:
        historian = gateway.collector("historian", "line/#")
        plc, banned = gateway.wire("plc", version=5), gateway.wire("banned")
        plc.publish("line/a", b"before", 1)
        (gateway.folder / "data" / "access.toml").write_text("""
            rules = [{ deny = "write", client_id = "plc", topic = "line/#" }, { allow = "readwrite", topic = "#" }]
            bans = [{ client_id = "banned" }]
        """)
        gateway.ask("reload_users")
        plc.expect(mqtt.PUBACK, code=0)
        assert plc.publish_done("line/a", b"after")["code"] == NOT_AUTHORIZED
        time.sleep(1)
        assert [packet["payload"] for packet in historian.received] == [b"before"]
        banned.expect_closed()


def test_report_has_a_gap_from_the_moment_that_a_change_of_users_denies_a_subscription(gateway):
    with gateway:
        gateway.collector("historian", "line/#")
        time.sleep(5)
        (gateway.folder / "data" / "access.toml").write_text(
            'rules = [{ deny = "read", client_id = "historian", topic = "line/#" }]'
        )
        changed_at = gateway.machine.utc_ms
        gateway.ask("reload_users")
        (gap,) = gateway.json("report")["gaps"]
    assert (gap["destination"], gap["source"]) == ("historian", "line/#")
    assert changed_at - 2000 <= gap["from"] <= changed_at


def test_fixed_commit_interval_applies_until_it_is_removed(gateway):
    found = []
    with gateway:
        for text in ("store.commit_interval_ms = 70", "nonsense = 1", ""):
            gateway.write_settings(text)
            gateway.machine.loop.call_soon(gateway.machine.loop.signal_handlers[signal.SIGHUP])
            pacing = gateway.ask("status")["store"]["pacing"]
            found.append((pacing["fixed"], pacing["interval_ms"]))
    assert found == [(True, 70), (True, 70), (False, 0)]


@pytest.mark.parametrize("read_only", ["", "I/O error"])
def test_safe_mode_ends_only_with_valid_settings_and_uplinks_need_a_writable_disk(
    gateway, disk, central, monkeypatch, read_only
):
    told = []
    monkeypatch.setattr(Systemd, "tell", lambda _, *lines: told.append(lines))
    disk.read_only = read_only
    gateway.write_settings(safe_mode_settings(central))
    gateway.record_crash()
    with gateway:
        gateway.write_settings("nonsense = 1")
        with pytest.raises(RefusedError, match="nonsense"):
            gateway.ask("safe_mode_leave")
        assert "READY=1" in told[-1]  # otherwise systemd would wait for the end of the reload
        assert gateway.ask("status")["safe_mode"]["ends_in_s"] == SAFE_MODE_S
        assert not was_dialled(central)

        gateway.write_settings(safe_mode_settings(central))
        gateway.ask("safe_mode_leave")
        time.sleep(1)
        assert (gateway.ask("status")["safe_mode"], was_dialled(central)) == (None, not read_only)


def test_safe_mode_ends_by_itself_once_the_run_has_lasted(gateway, central):
    gateway.write_settings(safe_mode_settings(central))
    gateway.record_crash()
    with gateway:
        time.sleep(gateway.ask("status")["safe_mode"]["ends_in_s"] - 1)
        assert (gateway.ask("status")["safe_mode"]["crashes"], was_dialled(central)) == (1, False)
        time.sleep(3)
        assert (gateway.ask("status")["safe_mode"], was_dialled(central)) == (None, True)


@pytest.mark.parametrize(("pause_ms", "is_followed"), [(CLOCK_READING_MS, True), (CLOCK_READING_MS + 1, False)])
def test_clock_reading_counts_only_without_a_pause_around_it(gateway, machine, monkeypatch, pause_ms, is_followed):
    def slow_time_ns():
        reading = time.time_ns()
        machine.uptime_ms += pause_ms
        return reading

    machine.is_synchronised = False
    with gateway:
        monkeypatch.setattr(broker, "time", SimpleNamespace(time_ns=slow_time_ns))
        commits = gateway.ask("status")["store"]["commits"]
        machine.step_clock(3600)
        time.sleep(2)
        behind_ms = machine.utc_ms - gateway.ask("completeness")["now"]
        is_saved = gateway.ask("status")["store"]["commits"] > commits
    assert (behind_ms, is_saved) == ((0, True) if is_followed else (3_600_000, False))


@pytest.fixture
def core(gateway, machine, monkeypatch):
    """The core of a running gateway that has no time server."""
    ports, set_utc = [], broker.StatePort.set_utc
    monkeypatch.setattr(broker.StatePort, "set_utc", lambda port, *given: (ports.append(port), set_utc(port, *given)))
    machine.is_synchronised = False
    with gateway:
        yield ports[0]._core


def test_live_device_confirms_the_clock_until_it_is_stepped(gateway, machine, core):
    arrivals, dating = core.arrivals, conversion_of(core).watch.dating
    assert not arrivals.is_confirmed
    dating._has_witness = True
    time.sleep(2)
    assert (arrivals.is_confirmed, dating.take_witness()) == (True, False)
    assert is_confirmed(gateway.folder / "data")
    dating._has_witness = True  # by the time before the step
    machine.step_clock(3600)
    time.sleep(2)
    assert not arrivals.is_confirmed


def test_report_of_an_output_confirms_the_clock_at_once(gateway, machine, core):
    see_witness(gateway.folder / "data", machine.utc_ms)
    with contextlib.suppress(RefusedError):
        gateway.ask(commands.output_expected, name="db")
    assert core.arrivals.is_confirmed


def test_lost_store_stops_the_broker(gateway):
    with gateway, pytest.MonkeyPatch.context() as patch:
        patch.setattr(broker.Store, "damage", lambda _: "the database is gone")
        time.sleep(2)
        assert gateway.exit_status == 1
    assert "ERROR the database is gone" in gateway.log.getvalue()


@pytest.mark.parametrize("fault", ["volatile", "read_only"])
def test_read_only_broker_restarts_at_the_first_check_that_finds_its_disk_writable_and_lasting(gateway, disk, fault):
    setattr(disk, fault, "the reason")
    with gateway:
        time.sleep(DISK_CHECK_S)
        assert gateway.ask("status")["read_only"] == "the reason"
        setattr(disk, fault, "")
        time.sleep(DISK_CHECK_S / 2)
        assert gateway.exit_status is None
        time.sleep(DISK_CHECK_S)
        assert gateway.exit_status == EXIT_RESTART


def test_stop_disconnects_the_clients_and_stores_what_has_arrived(gateway, machine):
    with gateway:
        historian = gateway.wire("historian", clean=False)
        historian.subscribe("line/#", qos=1)
        historian.close()
        gateway.wire("plc").publish("line/a", b"last", 1)
        watcher = gateway.wire("watcher", version=5)
        machine.loop.call_soon(machine.loop.signal_handlers[signal.SIGTERM])
        watcher.expect(mqtt.DISCONNECT, code=SERVER_SHUTTING_DOWN)
    assert (gateway.exit_status, "WARNING" in gateway.log.getvalue()) == (0, False)
    with Gateway(gateway.folder, machine) as restarted:
        assert restarted.ask("session", client_id="historian")["queue_messages"] == 1
        assert restarted.ask("status")["exact"]


def test_stop_before_the_last_commit_is_not_recorded_as_clean(gateway, machine):
    with pytest.MonkeyPatch.context() as patch, gateway:
        patch.setattr(broker.Store, "submit", lambda *_: None)  # the disk hangs
        gateway.wire("plc").publish("line/a", b"last", 1, retain=True)
        time.sleep(1)
    assert "the last commit not on disk" in gateway.log.getvalue()
    with Gateway(gateway.folder, machine) as restarted:
        assert not restarted.ask("status")["exact"]


def test_socket_error_in_the_event_loop_is_no_defect(gateway):
    with gateway:
        for error in (OSError("reset"), KeyError("key"), None):
            gateway.machine.loop.call_exception_handler({"message": "callback", "exception": error})
        assert gateway.log.getvalue().splitlines()[-3:] == [
            "INFO socket error: reset",
            "ERROR callback: KeyError: 'key'",
            "INFO event loop: callback",
        ]
