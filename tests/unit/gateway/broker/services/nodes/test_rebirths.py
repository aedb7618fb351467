"""A rebirth is requested once, after the reorder timeout, within the rate limit, and not if the gap was filled."""

from typing import Any
from unittest.mock import Mock

import pytest

from gateway.broker.core.model.sparkplug_nodes import DOUBT, Event, Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.observer import Observer
from gateway.broker.services.nodes.rebirths import RebirthScheduler, can_rebirth
from sparkplug.payload import decode
from tests.conformance.client import Client
from tests.support.core.memory import UTC_OFFSET_MS
from tests.support.sparkplug.memory_plant import TOPIC, SparkplugRig, T
from tests.support.sparkplug.spb_bytes import data, metric, ndeath
from tests.support.sparkplug.spb_bytes import nbirth as deaf_birth

REBIRTH = metric("Node Control/Rebirth", 0, datatype=11)


def nbirth(bd_seq: int, seq: int = 0, time: int = T) -> bytes:
    """Return an NBIRTH with the rebirth metric."""
    return deaf_birth(bd_seq, seq, time, REBIRTH)


class Asked(SparkplugRig):
    """A test setup whose node subscribes to its NCMD topic."""

    def __init__(self, per_minute: int = 60, **limits: Any) -> None:
        super().__init__(**limits)
        self.observer = Observer()
        self.asking = RebirthScheduler(self.broker.router.port(BridgePort), self.observer)
        self.asking.configure(2000, per_minute)
        self.edge.subscribe(TOPIC.format("NCMD"), qos=0)

    def pass_on(self, seconds: float = 0) -> None:
        """Advance time, with a tick every half second."""
        left = round(seconds * 1000)
        while True:
            for event in self.broker.router.port(BridgePort).take_events():
                self.observer.event(event)
                self.asking.event(event, self.broker.now)
            self.asking.tick(self.broker.now)
            self.broker.pump()
            if left <= 0:
                return
            self.broker.advance(min(500, left))
            left -= 500

    def commands(self, client: Client | None = None) -> int:
        return len((client or self.edge).take_all())

    def facts(self) -> Any:
        return self.observer.report(self.node)


def test_unfilled_sequence_gap_is_recorded_and_triggers_one_rebirth() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    first = plant.broker.now
    plant.broker.advance(100)
    plant.say("NDATA", data(4, time=T + 4))
    plant.pass_on(1.5)
    assert plant.commands() == 0
    plant.pass_on(1)
    (command,) = plant.edge.take_all()
    (asked,) = decode(command.payload).metrics
    assert (asked.name, asked.value, asked.alias, decode(command.payload).seq) == (
        "Node Control/Rebirth",
        True,
        None,
        None,
    )
    (window,) = plant.facts()["loss_windows"]
    assert (window["why"], window["messages"], window["to_ms"] - window["from_ms"]) == ("seq_gap", 3, 100)
    assert window["from_ms"] - first == window["to_ms"] - first - 100
    assert plant.facts()["seq_gaps"] == 1
    plant.say("NBIRTH", nbirth(0, 0, T + 9))
    plant.pass_on(60)
    assert plant.commands() == 0
    assert (plant.facts()["rebirths_asked"], plant.facts()["rebirths_answered"]) == (1, 1)


def test_sequence_gap_that_is_filled_in_time_is_ignored() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    plant.observer.changed.clear()
    plant.say("NDATA", data(2, time=T + 2))
    plant.say("NDATA", data(4, time=T + 4))
    plant.pass_on(1)
    gap = plant.observer.of("g/e").gap
    assert gap is not None
    assert gap[2] == 2
    assert plant.observer.changed == {"g/e"}
    plant.observer.changed.clear()
    plant.say("NDATA", data(1, time=T + 1))
    plant.say("NDATA", data(3, time=T + 3))
    plant.pass_on(10)
    assert plant.commands() == 0
    assert plant.facts()["loss_windows"] == []
    assert plant.observer.of("g/e").gap is None
    assert plant.observer.changed == {"g/e"}


def test_rest_of_a_partly_filled_gap_is_recorded() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(5, time=T + 5))
    plant.say("NDATA", data(2, time=T + 2))
    plant.pass_on(3)
    assert plant.facts()["loss_windows"][0]["messages"] == 3


def test_loss_window_of_a_sequence_gap_includes_its_duration() -> None:
    """seq wraps at 256, so the loss window reports the time span, and its message count is only a minimum."""
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.broker.advance(60_000)
    plant.say("NDATA", data(3, time=T + 60_000))
    plant.pass_on(3)
    (window,) = plant.facts()["loss_windows"]
    assert (window["messages"], window["to_ms"] - window["from_ms"]) == (2, 60_000)


def test_new_birth_cancels_the_rebirth_request_but_the_gap_is_recorded() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(3, time=T + 3))
    plant.pass_on(0.5)
    plant.say("NBIRTH", nbirth(0, 0, T + 9))
    plant.pass_on(10)
    assert plant.commands() == 0
    assert plant.facts()["loss_windows"][0]["messages"] == 2


def test_no_rebirth_is_requested_if_the_birth_follows_the_data_shortly() -> None:
    plant = Asked()
    plant.say("NDATA", data(1))
    plant.pass_on(1)
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on(10)
    assert plant.commands() == 0


def test_data_without_a_birth_triggers_rebirth_requests_with_backoff() -> None:
    """A gateway that starts while a node is already publishing also sees data without a birth."""
    plant = Asked()
    plant.say("NDATA", data(1))
    for number in range(2, 50):
        plant.say("NDATA", data(number))
        plant.pass_on(0.5)
    first = plant.commands()
    assert 1 <= first <= 4
    plant.pass_on(600)
    assert plant.commands() <= 6


def reconnect(plant: Asked) -> None:
    plant.edge.disconnect()
    plant.come(0).subscribe(TOPIC.format("NCMD"))


def test_node_that_keeps_its_bdseq_and_answers_twice_is_not_asked_again() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    assert plant.asking.ask("g/e", plant.broker.now)
    for time in (T + 5, T + 6):
        plant.say("NDEATH", ndeath(0))
        plant.say("NBIRTH", nbirth(0, 0, time))
    plant.pass_on(400)
    assert plant.facts()["rebirths_asked"] == 1


def test_ambiguous_birth_triggers_a_rebirth_request() -> None:
    """The birth is ambiguous because an NBIRTH follows an NDEATH with the same bdSeq."""
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDEATH", ndeath(0), 1)
    plant.pass_on()
    reconnect(plant)
    plant.say("NBIRTH", nbirth(0, 0, T + 5), 1)
    plant.pass_on(1)
    assert plant.commands() == 1
    plant.say("NBIRTH", nbirth(0, 0, T + 6))
    plant.pass_on(20)
    assert plant.commands() == 0


def test_stale_death_triggers_no_rebirth_but_an_ambiguous_birth_does() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(1, 0, T + 9))
    plant.say("NDEATH", ndeath(0), 1)
    plant.pass_on(10)
    assert plant.commands() == 0
    plant.say("NBIRTH", nbirth(0, 0, T), 1)  # an older session's, but it has the bdSeq of the will
    plant.pass_on(4)
    assert plant.commands() == 1


def test_rebirth_requests_back_off_for_a_node_with_constant_gaps() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    asked = 0
    for turn in range(1, 100):
        plant.say("NDATA", data(5, time=T + 1000 * turn + 5))
        plant.pass_on(3)
        if plant.commands():
            asked += 1
            plant.say("NBIRTH", nbirth(0, 0, T + 1000 * turn + 9))
            plant.pass_on()
        else:
            plant.node.expected_seq = 1
    assert 2 <= asked <= 9


def test_global_rate_limit_bounds_the_rebirth_requests_of_all_nodes() -> None:
    plant = Asked(per_minute=6)
    clients = []
    for number in range(40):
        client = plant.come(0, name=f"edge{number}")
        client.subscribe(f"spBv1.0/g/NCMD/e{number}", qos=0)
        client.publish(f"spBv1.0/g/NDATA/e{number}", data(7))
        clients.append(client)
    plant.pass_on(3)
    assert sum(plant.commands(client) for client in clients) == 10
    plant.pass_on(60)
    assert sum(plant.commands(client) for client in clients) == 6


def test_gaps_are_recorded_even_if_the_rebirth_rate_limit_is_zero() -> None:
    plant = Asked(per_minute=0)
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(4, time=T + 4))
    plant.pass_on(30)
    assert plant.commands() == 0
    assert plant.facts()["seq_gaps"] == 1


def test_no_rebirth_is_requested_from_a_node_without_an_ncmd_subscription() -> None:
    plant = Asked()
    plant.edge.unsubscribe(TOPIC.format("NCMD"))
    plant.say("NDATA", data(1))
    plant.pass_on(60)
    assert plant.facts()["rebirths_asked"] == 0


@pytest.mark.parametrize(("more", "can"), [((), False), ((REBIRTH,), True)])
def test_rebirth_is_requested_only_from_nodes_that_support_it(more: tuple[bytes, ...], can: bool) -> None:
    plant = Asked()
    plant.say("NDATA", data(1))
    assert can_rebirth(plant.node)  # nothing says that it cannot
    plant.say("NBIRTH", deaf_birth(0, 0, T, *more))
    assert can_rebirth(plant.node) is can
    plant.say("NDATA", data(3, time=T + 3))
    plant.pass_on(10)
    assert bool(plant.commands()) is can


@pytest.mark.parametrize("reconnects", [False, True])
def test_death_before_the_answer_causes_no_second_request(reconnects: bool) -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(4, time=T + 4))
    plant.pass_on(3)
    assert plant.commands() == 1
    plant.say("NDEATH", ndeath(0))
    if reconnects:
        plant.edge.drop()
        plant.collector.take_all()
        plant.come(0).subscribe(TOPIC.format("NCMD"), qos=0)
    plant.say("NBIRTH", nbirth(0, 0, T + 9))
    plant.pass_on(60)
    assert plant.commands() == 0


def test_undefined_metric_causes_one_request_until_the_node_restarts() -> None:
    plant = Asked()

    def requests_for(label: str, offset: int = 1000) -> int:
        plant.asking.want_definitions(plant.node, {label: offset})
        plant.pass_on(1)
        count = plant.commands()
        if count:
            plant.say("NBIRTH", nbirth(0))
        plant.pass_on(30)
        return count

    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    assert [requests_for(label) for label in "aab"] == [1, 0, 1]
    assert requests_for("from before the last birth", 0) == 0
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    assert requests_for("a") == 1


@pytest.mark.parametrize(
    ("in_doubt", "was_misjudged", "counts"),
    [(True, False, [0, 1, 1, 2]), (False, True, [0, 1, 1, 2]), (False, False, [0] * 4)],
)
def test_a_doubt_that_lasts_or_did_harm_is_acted_on_every_half_minute(in_doubt, was_misjudged, counts) -> None:
    observer, node, found = Observer(), Node("g", "e"), []
    scheduler, node.in_doubt = RebirthScheduler(Mock(), observer), in_doubt
    for raised_at, due in ((0, 2000), (3000, 32_000)):
        for after_ms, misjudged in ((0, was_misjudged), (500, False)):
            event = Event(DOUBT, node, None, T)
            event.live_was_taken_for_late = misjudged
            scheduler.event(event, raised_at + after_ms)
        for now in (due - 1, due):
            scheduler.tick(now)
            found.append(observer.of("g/e").facts.doubts)
    assert found == counts


def test_a_wanted_rebirth_outlasts_a_reload_and_is_dated_in_utc() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    plant.asking.want(plant.node)
    plant.asking.configure(3000, 60)
    utc = plant.broker.now + UTC_OFFSET_MS
    plant.pass_on()
    assert [decode(got.payload).timestamp for got in plant.edge.take_all()] == [utc]


def test_a_gap_that_grows_ends_later_but_is_due_no_later() -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    for seq in (2, 5):
        plant.say("NDATA", data(seq, time=T + seq))
        plant.pass_on(1)
    assert [(window["messages"], window["to_ms"] - window["from_ms"]) for window in plant.facts()["loss_windows"]] == [
        (3, 1000)
    ]


@pytest.mark.parametrize(("after_ms", "requests"), [(60_000, 1), (60_001, 2)])
def test_ambiguous_birth_counts_as_an_answer_only_within_a_minute(after_ms: int, requests: int) -> None:
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on()
    asked_at = plant.broker.now
    assert plant.asking.ask("g/e", asked_at)
    plant.commands()
    plant.say("NDEATH", ndeath(0))
    plant.broker.advance(asked_at + after_ms - plant.broker.now)
    reconnect(plant)
    plant.edge.publish(TOPIC.format("NBIRTH"), nbirth(0, 0, T + 9), 1)
    plant.pass_on(1)
    assert plant.facts()["rebirths_asked"] == requests


def test_requests_can_be_turned_off_while_one_is_wanted() -> None:
    plant = Asked()
    plant.say("NDATA", data(1))
    plant.asking.configure(2000, 0)
    plant.pass_on(5)
    assert plant.commands() == 0


def test_node_that_subscribes_only_after_its_buffer_is_asked_then():
    plant = Asked()
    plant.say("NBIRTH", nbirth(0))
    plant.come(1).put(TOPIC.format("NDATA"), data(9), 1)
    plant.pass_on(10)
    plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    plant.pass_on(1)
    assert plant.commands() == 1
