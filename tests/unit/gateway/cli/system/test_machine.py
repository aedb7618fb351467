"""``forebay restart``, ``reboot`` and ``time``."""

import time

import pytest

from gateway.common.errors import NoBrokerError, NotStartedError
from tests.unit.gateway.cli.scripted import Scripted

OLD = {"uptime_s": 900, "settings_faults": [{"text": "known"}]}
GONE, STANDING_BY = NoBrokerError("gone"), NotStartedError("port taken")


@pytest.mark.parametrize(
    ("answers", "code", "waited_s"),
    [
        ((OLD, GONE, OLD | {"uptime_s": 0}), 0, 1),
        (({"uptime_s": 0, "settings_faults": [{"text": "undone"}]},), 1, 1),
        ((GONE, STANDING_BY), 1, 0.5),
        ((STANDING_BY,), 1, 25.5),
        ((OLD,), 3, 300),
    ],
)
def test_restart_is_judged_by_the_new_process(answers, code, waited_s):
    gateway = Scripted({"broker.status": (OLD, *answers), "machine.restart": {}})
    assert (gateway.run("restart").code, gateway.waited_s) == (code, waited_s)


def test_reboot_needs_consent():
    assert Scripted().run("reboot", "n\n").code == 1


@pytest.mark.parametrize(("when", "time_ms"), [("1970-01-01T02:00:01+02:00", 1000), ("", 7000)])
def test_clock_is_set_in_utc_milliseconds(monkeypatch, when, time_ms):
    monkeypatch.setattr(time, "time_ns", lambda: 7 * 10**9)
    gateway = Scripted({"machine.set_time": {}})
    gateway.run(f"time set {when}")
    assert gateway.sent("machine.set_time") == [{"time_ms": time_ms}]


@pytest.mark.parametrize(
    ("synchronised", "by_hand", "state"),
    [(True, True, "synchronised"), (False, True, "set by hand, not synchronised"), (False, False, "not synchronised")],
)
def test_clock_is_shown_with_its_origin(synchronised, by_hand, state):
    gateway = Scripted({"machine.clock": {"time_ms": 2000, "synchronised": synchronised, "set_by_hand": by_hand}})
    assert gateway.run("time show").out == f"1970-01-01T00:00:02.000Z, {state}\n"


def test_unsynchronised_clock_is_shown_as_confirmed():
    gateway = Scripted({"machine.clock": {"time_ms": 2000, "synchronised": False, "confirmed": True}})
    assert gateway.run("time show").out.endswith(", not synchronised, but confirmed by another clock\n")
