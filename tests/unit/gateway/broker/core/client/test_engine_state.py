"""The state that the broker core keeps for an external log engine."""

from gateway.broker.core.client.engine_state import CLOSED, FILTERS, EngineEvent, EngineState, engine_of
from gateway.broker.core.model.session import Connection
from tests.support.core.core_rig import core_of, fill
from tests.support.core.engine_rig import port_of, taken, with_engine
from tests.unit.gateway.broker.core.known_state import with_fields


def test_only_topics_that_match_the_capture_filters_are_captured() -> None:
    engine = EngineState()
    engine.capture = ["plant/#", "+/alarm"]
    assert engine.captures("plant/line1/count")
    assert engine.captures("plant")
    assert engine.captures("x/alarm")
    assert not engine.captures("x/y/alarm")
    assert not engine.captures("$SYS/alarm")


def test_only_the_last_of_consecutive_filter_changes_is_kept() -> None:
    engine = EngineState()
    engine.add_event(FILTERS, "a", ["x"])
    engine.add_event(FILTERS, "a", ["x", "y"])
    engine.add_event(FILTERS, "b", ["z"])
    engine.add_event(CLOSED, "a", [])
    engine.add_event(FILTERS, "a", ["w"])
    assert [(e.kind, e.client_id, e.filters) for e in engine.events] == [
        (FILTERS, "a", ["x", "y"]),
        (FILTERS, "b", ["z"]),
        (CLOSED, "a", []),
        (FILTERS, "a", ["w"]),
    ]


def test_engine_state_is_busy_while_work_waits_for_the_driver() -> None:
    engine = EngineState()
    assert not engine.busy()
    engine.settled.append(("a", 1))
    assert engine.busy()


def test_stored_cursor_events_and_a_closing_connection_are_work_for_the_driver():
    closing = with_fields(Connection(None, "", 100, 0), closing=True)
    for work in (
        {"is_cursor_stored": True},
        {"events": [EngineEvent(CLOSED, "a", [], False)]},
        {"connection": closing},
    ):
        assert with_fields(EngineState(), **work).busy()


def test_message_for_the_engine_keeps_the_driver_busy_until_it_is_taken():
    b = with_engine()
    fill(b, "plant/a", 1, qos=0)
    port_of(b).take_news()
    assert engine_of(core_of(b)).busy()
    taken(b)
    assert not engine_of(core_of(b)).busy()
