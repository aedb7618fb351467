"""Wall clock jumps of two weeks, one year and ten years must not affect the gateway's monotonic time.

A real broker runs under libfaketime. The clock jumps while it runs and while it is stopped.
"""

import contextlib
import datetime
import ssl
import subprocess
import sys
import time
from pathlib import Path

import pytest
import trustme

from gateway.broker_access.control_client import ask
from gateway.common.errors import RefusedError
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for

JUMPS = ["+14d", "-1y", "+10y"]
SHORT_S = 20  # expiry of what ends during a test
ROUNDING_S = 2  # an expiry interval has whole seconds
TAKEN_OVER_S = 1.2  # libfaketime looks at its file once a second
SLACK_S = 10.0  # of a loaded machine; the core looks at its clients once a second
PROBE = "import time; print(time.time(), time.clock_gettime(time.CLOCK_BOOTTIME), time.monotonic())"
AWAY = [(mqtt.SESSION_EXPIRY, 3600)]

pytestmark = [
    pytest.mark.needs("faketime"),
]


def wall_clock(broker: Broker) -> float:
    """Return the wall clock offset that a process in the broker's environment sees."""
    shown = subprocess.run(
        [sys.executable, "-c", PROBE], env=broker.environment(), capture_output=True, text=True, check=True
    ).stdout
    wall, boottime, monotonic = map(float, shown.split())
    assert abs(boottime - time.clock_gettime(time.CLOCK_BOOTTIME)) < 60, "this libfaketime moves CLOCK_BOOTTIME too"
    assert abs(monotonic - time.monotonic()) < 60, "this libfaketime moves CLOCK_MONOTONIC too"
    return wall - time.clock_gettime(time.CLOCK_REALTIME)


def jump(broker: Broker, offset: str) -> None:
    """Step the broker's wall clock, and wait until the broker has noticed."""
    broker.set_faketime(offset)
    time.sleep(TAKEN_OVER_S)
    assert abs(wall_clock(broker)) > 13 * 86_400


def has_session(broker: Broker, client_id: str) -> bool:
    with contextlib.suppress(RefusedError):
        ask(broker.data_dir / "control.sock", {"cmd": "session", "client_id": client_id})
        return True
    return False


def wait_until_gone(broker: Broker, client_id: str) -> float:
    """Wait until the session has expired, and return that time."""
    give_up = time.monotonic() + SHORT_S + 30
    while has_session(broker, client_id):
        assert time.monotonic() < give_up, "the session does not expire"
        time.sleep(0.05)
    return time.monotonic()


class Queued:
    """Test sessions: one that expires soon, and two offline sessions that hold a short-lived and a one-hour message."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        for name in ("soon", "late"):
            with Wire.connect(broker.port, name, 5, clean=False, props=AWAY) as away:
                away.subscribe("t", qos=1)
                away.disconnect()
        with Wire.connect(broker.port, "brief", 5, clean=False, props=[(mqtt.SESSION_EXPIRY, SHORT_S)]) as brief:
            brief.subscribe("b", qos=1)
            self.brief_left = time.monotonic()  # or a moment later
            brief.disconnect()
        self.sent_from = time.monotonic()
        with Wire.connect(broker.port, "p", 5) as publisher:
            publisher.publish_done("t", b"soon", props=[(mqtt.MESSAGE_EXPIRY, SHORT_S)])
            publisher.publish_done("t", b"1 h", props=[(mqtt.MESSAGE_EXPIRY, 3600)])
            publisher.publish_done("r", b"soon", retain=True, props=[(mqtt.MESSAGE_EXPIRY, SHORT_S)])
            publisher.publish_done("r/long", b"1 h", retain=True, props=[(mqtt.MESSAGE_EXPIRY, 3600)])
        self.sent_until = time.monotonic()

    def check(self, name: str) -> None:
        """Check the messages of a session, and the retained messages, against the time that has really passed."""
        age_min = time.monotonic() - self.sent_until - ROUNDING_S
        with Wire.connect(self.broker.port, name, 5, clean=False, props=AWAY, present=1) as away:
            queued = away.take(1)
            if queued[0]["payload"] == b"soon":
                queued += away.take(1)
            away.expect_nothing()
        with Wire.connect(self.broker.port, "looks", 5) as looks:
            looks.subscribe("r/#")
            looks.ping()  # what is retained has come before its answer
            retained = list(looks.waiting)
        age_max = time.monotonic() - self.sent_from + ROUNDING_S
        for packets in (queued, retained):
            left = {packet["payload"]: packet.prop(mqtt.MESSAGE_EXPIRY) for packet in packets}
            assert age_min <= 3600 - left[b"1 h"] <= age_max
            if b"soon" in left:
                assert age_min <= SHORT_S - left[b"soon"] <= age_max
            else:
                assert age_max >= SHORT_S, "the short-lived message has expired early"

    def check_the_end(self) -> None:
        """Check that the short-lived items expire on time and the long-lived ones remain."""
        due = max(self.brief_left + SHORT_S, time.monotonic())  # a start on a loaded machine can take longer
        gone = wait_until_gone(self.broker, "brief")
        assert self.brief_left + SHORT_S <= gone <= due + SLACK_S
        time.sleep(max(0.0, self.sent_until + SHORT_S + ROUNDING_S - time.monotonic()))
        self.check("late")


def test_expiry_stays_exact_over_clock_jumps_while_the_broker_runs(tmp_path: Path) -> None:
    with Broker(tmp_path / "data", faketime="+0") as broker:
        queued = Queued(broker)
        for offset in JUMPS:
            jump(broker, offset)
        queued.check("soon")
        queued.check_the_end()


@pytest.mark.parametrize(("offset", "kind"), [("+14d", "sigterm"), ("-1y", "kill9"), ("+10y", "kill9")])
def test_expiry_is_exact_over_a_jump_and_a_restart(tmp_path: Path, offset: str, kind: str) -> None:
    with Broker(tmp_path / "data", faketime="+0") as broker:
        queued = Queued(broker)
        if kind == "sigterm":
            assert broker.sigterm() == 0
        else:
            broker.kill9()
        broker.set_faketime(offset)
        broker.start()
        assert abs(wall_clock(broker)) > 13 * 86_400
        queued.check("soon")
        queued.check_the_end()


def test_clock_jumps_do_not_affect_connections_and_keep_alive(tmp_path: Path) -> None:
    """A jump disconnects no client, and a silent one still times out after 1.5 times its keep alive."""
    with Broker(tmp_path / "data", faketime="+0") as broker:
        long = Wire.connect(broker.port, "long", keepalive=3600)
        alive = Wire.connect(broker.port, "alive", keepalive=60)
        idle = Wire.connect(broker.port, "idle", keepalive=0)
        with long, alive, idle:
            for offset in [*JUMPS, "+14d"]:
                jump(broker, offset)
                for wire in (long, alive, idle):
                    wire.ping()
            heard = time.monotonic()  # or a moment later
            with Wire.connect(broker.port, "silent", keepalive=2) as silent:
                broker.set_faketime("-1y")
                silent.expect_closed()
            assert 3 <= time.monotonic() - heard <= 3 + 1 + SLACK_S
            for wire in (long, idle):
                wire.ping()
        assert "Traceback" not in broker.log()


@pytest.mark.parametrize("offset", ["-1y"])
def test_clock_jump_does_not_affect_deferred_writes(tmp_path: Path, offset: str) -> None:
    """The window in which a receiver's acknowledgement avoids the write ends after 20 ms, regardless of
    the wall clock.
    """
    with Broker(tmp_path / "data", faketime="+0") as broker:
        with (
            Wire.connect(broker.port, "r", 5, clean=False, props=AWAY) as receiver,
            Wire.connect(broker.port, "p", 5) as publisher,
        ):
            receiver.subscribe("t", qos=1)
            publisher.publish("t", b"before", 1)
            receiver.take(1)
            publisher.expect(mqtt.PUBACK)
            jump(broker, offset)
            asked = time.monotonic()
            publisher.publish("t", b"after", 1)
            receiver.expect(mqtt.PUBLISH, payload=b"after")
            publisher.expect(mqtt.PUBACK)
            assert time.monotonic() - asked < SLACK_S  # it is at once if another commit happens to be due
        broker.kill9()
        broker.start()
        with Wire.connect(broker.port, "r", 5, clean=False, props=AWAY, present=1) as receiver:
            assert [packet["payload"] for packet in receiver.take(1)] == [b"after"]


def lets_in(port: int, trust: ssl.SSLContext) -> bool:
    """Tell whether a client with this certificate can connect. TLS 1.3 refuses only after the handshake."""
    try:
        Wire.connect(port, "again", tls=trust).close()
    except OSError, WireError:
        return False
    return True


def wait_until(port: int, trust: ssl.SSLContext, *, let_in: bool) -> None:
    wait_for(lambda: lets_in(port, trust) == let_in)


def test_certificates_follow_the_wall_clock_and_open_connections_stay(tmp_path: Path) -> None:
    """Ten years ahead, a client's certificate has expired. With the correct time it is accepted again."""
    authority, port = trustme.CA(), free_port()
    in_a_year = datetime.datetime.fromtimestamp(time.clock_gettime(time.CLOCK_REALTIME) + 31_536_000, datetime.UTC)
    server = authority.issue_cert("127.0.0.1", "localhost")
    device = authority.issue_cert("device", common_name="device", not_after=in_a_year)
    (tmp_path / "server.pem").write_bytes(b"".join(blob.bytes() for blob in server.cert_chain_pems))
    server.private_key_pem.write_to_path(tmp_path / "server.key")
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    trust = ssl.create_default_context(ssl.Purpose.SERVER_AUTH)
    authority.configure_trust(trust)
    device.configure_cert(trust)
    settings = {
        "listeners.mtls": f"127.0.0.1:{port}",
        "tls.cert": tmp_path / "server.pem",
        "tls.key": tmp_path / "server.key",
        "tls.client_ca": tmp_path / "ca.pem",
        "allow_anonymous": "true",
    }
    with Broker(tmp_path / "data", settings, faketime="+0") as broker:
        wait_until(port, trust, let_in=True)
        with Wire.connect(port, "stays", keepalive=3600, tls=trust) as stays:
            jump(broker, "+10y")
            wait_until(port, trust, let_in=False)
            stays.ping()
            broker.set_faketime("+0")
            wait_until(port, trust, let_in=True)
            stays.ping()
        assert "Traceback" not in broker.log()
