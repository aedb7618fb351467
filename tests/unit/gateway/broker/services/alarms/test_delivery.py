"""Collectors are judged by what reaches them, and each loss names its cure."""

import dataclasses

import pytest

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.services.alarms.collectors import CollectorIndex
from gateway.broker.services.alarms.delivery import DeliveryWatch, Trend
from gateway.common.base.limits import ClientRule, Collector
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.table import Settings
from tests.support.core.declared_collector import NEW, OLD, DeclaredCollectorRig
from tests.support.core.engine_rig import come_up, port_of


class Watched(DeclaredCollectorRig):
    def __init__(self, collector: Collector | None):
        super().__init__(collector)
        self.settings = Settings(alarms_offline_after=60)
        if collector:
            rule = CollectorRule("historian", "historian", "other", collector.filters)
            self.settings.collector = [
                dataclasses.replace(rule, **dict.fromkeys(("queue_qos0", "keep_queue"), collector is NEW))
            ]
        self.watch = DeliveryWatch(self.b.router.core.counters.drops, [])
        self.active = {}

    def alarms(self, checks=1, between=lambda: None):
        for _ in range(checks):
            between()
            self.b.advance(5000)
            sessions = self.b.router.all_sessions()
            own = CollectorIndex([(one.name, one.client_id) for one in self.settings.collector]).sessions_of(sessions)
            cleaned = self.b.router.port(OutcomePort).take_cleaned()
            problems = self.watch.check(self.settings, sessions, own, self.active, self.b.now, cleaned)
            self.active = {found.key for found in problems}
        return {key.alarm: "; ".join(found.text for found in problems if found.key == key) for key in self.active}

    def subscribed(self, filter="line/#", qos=1, **options):
        client = self.connect(**options)
        self.subscribe(client, filter, qos=qos)
        self.read(client)
        return client


@pytest.mark.parametrize("collector", [NEW, OLD], ids=["new", "old"])
def test_collector_that_acknowledges_nothing_is_stalled_across_reconnects_and_despite_qos0(collector):
    plant = Watched(collector)
    client = plant.subscribed()
    assert plant.alarms(15) == {}, "idle"
    plant.publish(qos=1, count=3)
    assert plant.alarms(7, plant.publish) == {}
    client.disconnect()
    client = plant.subscribed()
    assert "collector_stalled" in plant.alarms(7, plant.publish)
    client.disconnect()
    plant.drain(plant.connect())
    assert plant.alarms() == {}


def test_time_offline_is_no_stall():
    plant = Watched(NEW)
    client = plant.subscribed()
    plant.publish(qos=1)
    client.disconnect()
    assert plant.alarms(20) == {}
    plant.connect()
    assert plant.alarms(2) == {}


@pytest.mark.parametrize(
    ("collector", "cure"),
    [(None, "config set mqtt.max_inflight=1000"), (NEW, "")],
)
def test_window_that_holds_a_subscriber_back_raises_an_alarm_unless_it_grows(collector, cure):
    plant = Watched(collector)
    client = plant.subscribed()

    def batch():
        client.puback(*plant.read(client))
        plant.publish(qos=1, count=50)

    found = plant.alarms(9, batch)
    assert cure in found["collector_behind"] if cure else found == {}


def test_republish_that_waits_for_its_host_is_not_told_to_widen_its_window():
    plant = Watched(None)
    plant.subscribed(name="forebay-republish-Plant-gateway")
    text = plant.alarms(9, lambda: plant.publish(qos=1, count=50))["collector_behind"]
    assert "primary host" in text and "config set" not in text


def test_backlog_that_shrinks_raises_no_alarm():
    plant = Watched(OLD)
    client = plant.subscribed()
    plant.publish(qos=1, count=400)
    for _ in range(10):
        assert plant.alarms(1, lambda: client.puback(*plant.read(client))) == {}


def test_messages_that_wait_for_a_subscription_raise_an_alarm_until_it_exists():
    plant = Watched(NEW)
    client = plant.subscribed("line/a")
    plant.publish("line/b", count=2)
    assert plant.alarms(3)["messages_waiting"].startswith("2 messages wait")
    plant.subscribe(client, "line/b")
    plant.drain(client)
    assert plant.alarms() == {}


@pytest.mark.parametrize(
    ("collector", "qos", "cure"),
    [(OLD, 1, ""), (None, 1, "config set mqtt.upgrade_qos=true"), (None, 0, ""), (NEW, 0, "")],
)
def test_lost_qos0_names_its_cure(collector, qos, cure):
    plant = Watched(collector)
    plant.subscribed(qos=qos).disconnect()
    found = plant.alarms(1, plant.publish)
    assert found["messages_not_queued"].endswith(cure) if cure else found == {}


@pytest.mark.parametrize(("qos", "raised"), [(1, True), (0, False)])
def test_undeclared_client_that_discards_its_backlog_raises_an_alarm(qos, raised):
    plant = Watched(None)
    plant.subscribed(qos=qos).disconnect()
    plant.publish(qos=1, count=3)
    plant.connect(clean=True).disconnect()
    assert ("discarded 3 queued messages" in plant.alarms().get("messages_not_queued", "")) == raised
    assert plant.alarms() == {}


def test_collector_that_crashes_on_its_first_message_is_stalled():
    plant = Watched(NEW)
    plant.publish(qos=1)
    for _ in range(6):  # never offline for long enough to raise that alarm
        client = plant.subscribed()
        found = plant.alarms()
        client.drop()
        plant.alarms(7)
    assert "collector_stalled" in found
    plant.drain(plant.connect())
    assert plant.alarms() == {}


def test_collector_behind_its_drain_rate_raises_an_alarm_although_nothing_is_inflight():
    plant = Watched(NEW)
    plant.declare(NEW, client_types=[ClientRule("historian", "", True, drain_rate=1)])
    plant.subscribed().disconnect()
    plant.publish(qos=1, count=100)
    client = plant.connect()
    plant.subscribe(client, "line/#")
    advance = plant.b.advance

    def acknowledging(ms):
        advance(ms)
        while ids := plant.read(client):
            client.puback(*ids)

    plant.b.advance = acknowledging
    assert "drain rate" in plant.alarms(15, lambda: plant.publish(qos=1, count=20))["collector_behind"]


def test_two_losses_of_undeclared_subscribers_are_both_named():
    plant = Watched(None)
    plant.subscribed().disconnect()
    plant.publish()
    plant.b.router.port(OutcomePort).state.cleaned["mes"] = 3
    text = plant.alarms()["messages_not_queued"]
    assert "mes discarded 3" in text and "historian lost QoS 0" in text


def test_collector_that_left_while_the_gateway_was_suspended_is_not_stalled():
    plant = Watched(NEW)
    client = plant.subscribed()
    plant.publish(qos=1)
    plant.read(client)
    assert plant.alarms() == {}
    client.disconnect()
    plant.b.advance(3_600_000)
    assert "collector_stalled" not in plant.alarms()


@pytest.mark.parametrize(
    ("backlogs", "grows"),
    [
        ([1, 1, 2, 2, 3, 3, 4], True),
        ([1, 1, 2, 2, 3, 3], False),
        ([1, 1, 2, 2, 2, 2, 4], False),
        ([1, 1, 5, 1, 6, 1, 7], False),
        ([9, 9, 1, 1, 2, 2, 3, 3, 4], True),
    ],
)
def test_a_backlog_grows_only_if_its_lows_have_risen_three_times(backlogs, grows):
    trend = Trend(0, backlogs[0])
    assert [trend.grows(now, backlog, 2) for now, backlog in enumerate(backlogs)][-1] == grows


@pytest.mark.parametrize("restarts", [False, True])
def test_earlier_qos0_losses_are_not_announced_again(restarts):
    plant = Watched(None)
    plant.subscribed().disconnect()
    assert plant.alarms(1, plant.publish)
    if restarts:
        plant.watch = DeliveryWatch(plant.b.router.drops, plant.b.router.all_sessions())
    assert plant.alarms() == {}


def test_a_stall_outlasts_a_restart_but_not_turning_its_alarm_off():
    plant = Watched(NEW)
    plant.subscribed()
    plant.publish(qos=1)
    plant.alarms(15)
    plant.watch = DeliveryWatch(plant.b.router.drops, [])
    assert "collector_stalled" in plant.alarms()
    plant.settings.alarms_offline_after = 0
    assert plant.alarms() == {}


def test_a_missing_subscription_counts_only_at_two_checks_in_a_row():
    plant = Watched(NEW)
    client = plant.subscribed()
    for _ in range(2):
        plant.unsubscribe(client, "line/#")
        plant.publish(qos=1)
        assert [bool(plant.alarms()) for _ in range(2)] == [False, True]
        plant.subscribe(client, "line/#")
        plant.drain(client)
        assert plant.alarms() == {}


def test_a_missing_subscription_does_not_recover_by_a_restart():
    plant = Watched(NEW)
    plant.unsubscribe(plant.subscribed(), "line/#")
    plant.publish(qos=1)
    before = plant.alarms(2)
    plant.watch = DeliveryWatch(plant.b.router.drops, [])
    assert plant.alarms() == before != {}


def test_a_queue_that_grows_for_want_of_a_subscription_has_only_that_alarm():
    plant = Watched(NEW)
    plant.subscribed("line/a")
    assert list(plant.alarms(16, lambda: plant.publish("line/b", qos=1, count=10))) == ["messages_waiting"]


@pytest.mark.parametrize(
    ("names", "text"), [("abc", "a, b, c discarded 6"), ("abcde", "a, b, c and 2 more discarded 10")]
)
def test_three_subscribers_are_named_and_all_their_losses_counted(names, text):
    plant = Watched(None)
    plant.b.router.port(OutcomePort).state.cleaned.update(dict.fromkeys(names, 2))
    assert text in plant.alarms()["messages_not_queued"]


def test_upgrade_qos_is_not_advised_once_it_is_set():
    plant = Watched(None)
    plant.subscribed().disconnect()
    plant.publish()
    plant.settings.mqtt_upgrade_qos = True
    assert plant.alarms() == {}


def test_collector_that_an_engine_holds_back_for_a_subscription_raises_an_alarm():
    plant = Watched(NEW)
    plant.declare(NEW, client_types=[ClientRule("historian", "", True)])
    port_of(plant.b).configure(True, ["line/#"], plant.b.now)
    come_up(plant.b)
    client = plant.subscribed("line/a")
    assert plant.alarms() == {}, "more subscriptions may follow"
    assert plant.alarms(20)["messages_waiting"].endswith("subscribe it to line/#")
    plant.subscribe(client, "line/#")
    assert plant.alarms() == {}
