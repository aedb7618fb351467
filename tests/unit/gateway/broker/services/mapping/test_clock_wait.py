"""Messages wait for the clock only while no receiver would get them."""

from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.services.mapping.clock_wait import CHECK_MS, ClockWait
from gateway.common.base.destinations import ENGINE_ID, MAPPING_ID
from gateway.common.settings.groups.mapping import mapping_of

REPLAY = "$sparkplug/host"


def session(name="collector", topic="spBv1.0/#", online=False, browses=False):
    return SimpleNamespace(
        client_id=name, subscriptions=[topic], connection=SimpleNamespace(is_topic_browser=browses) if online else None
    )


def mapping_with(time_field):
    row = {"name": "m", "topic": "line/+", "group": "g", "node": "n{2}", "time_field": time_field}
    return mapping_of(row)


def waiting(sessions, replay="disconnected", time_fields=("", "ts"), booting=False):
    context = Mock(service_status=lambda _: [{"session": REPLAY, "state": replay}])
    context.turn.now.return_value, context.turn.router.all_sessions = 0, lambda: sessions
    context.turn.router.port(StatePort).waits_for_clock = lambda: booting
    wait = ClockWait(context)
    wait.configure([mapping_with(field) for field in time_fields], "uns")
    return wait, context.turn


@pytest.mark.parametrize(
    ("other", "waits"),
    [
        (session("b", "spBv1.0/g/DDATA/n1/d", True), False),
        (session("b", "$share/s/uns/#", True), False),
        (session(ENGINE_ID), False),
        (session("b", "spBv1.0/other/#", True), True),
        (session("b", "#", True, browses=True), True),
        (session(MAPPING_ID, "#", True), True),
    ],
)
def test_one_real_receiver_ends_the_wait_at_the_next_check(other, waits):
    sessions = [session()]
    wait, turn = waiting(sessions)
    assert wait.check()
    sessions.append(other)
    turn.now.return_value = CHECK_MS
    assert (wait.check(), wait.for_host) == (waits, False)


@pytest.mark.parametrize(("state", "waits"), [("live", False), ("replaying", False), ("waiting_for_host", True)])
def test_wait_for_a_host_is_remembered_after_its_end(state, waits):
    sessions = [session(REPLAY)]
    wait, turn = waiting(sessions, state)
    assert wait.check() == waits
    sessions.clear()
    turn.now.return_value = CHECK_MS
    assert (wait.check(), wait.for_host) == (False, waits)


@pytest.mark.parametrize(("time_field", "waits"), [("", True), ("ts", False)])
def test_only_values_without_their_own_time_wait_after_a_boot_and_only_once(time_field, waits):
    wait, turn = waiting([], time_fields=[time_field], booting=True)
    assert wait.check() == waits
    wait.end([7])
    assert not wait.check()
    assert turn.router.port(ArrivalPort).note_dated_by.call_args_list == [call(MAPPING_ID, 7)] * waits
