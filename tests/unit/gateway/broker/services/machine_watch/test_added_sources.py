"""What is learnt about a device's topics, and when its missed messages become a gap."""

from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from gateway.broker.core.model.publishers import Presented, Publishers
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.source_port import SourcePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.services.base import Context
from gateway.broker.services.machine_watch import known_topics as module
from gateway.broker.services.machine_watch.added_sources import AddedSources
from gateway.broker.services.machine_watch.known_topics import FORGET_MS, REFRESH_MS, SAVE_MS
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.common.problems import catalogue
from gateway.common.settings.table import Settings
from gateway.mqtt.encode import make_publish
from tests.support.core.ports import replace_ports

UTC = 1_790_000_000_000


class Device:
    """The login "plc" on a mock of the core. ``taken`` has the topics of each destination."""

    def __init__(self, **taken):
        self.taken, self.now, self.offset, self.rows = taken, 1000, UTC, {}
        self.read = set()  # the topics to which machines subscribe
        self.recorder = Mock(offset_ms=lambda: self.offset, follows_crash=False, clients_cut_off=dict)
        self.recorder.topics_cut_off = self.recorder.nodes_offline = dict
        self.restart()

    def restart(self):
        turn = Mock(now=lambda: self.now)
        bridge = SimpleNamespace(
            utc_ms=lambda now: now + self.offset, keep=lambda key, data, _: self.rows.update({key: data})
        )
        self.publishers = Publishers()
        sources = SimpleNamespace(
            publishers=self.publishers,
            is_added=lambda login: login == "plc",
            machine_login=lambda sender, topic: self.publishers.owners[topic],
            is_declared_for=lambda login, topic: False,
            claimant=lambda login, topic: "",
            is_command=lambda client_id, topic: topic in self.read,
            is_connected=lambda client_id: client_id == "plc",
            is_viewer=lambda client_id: False,
            has_assigned_id=lambda client_id: False,
            may_be_destination=lambda sid: True,
            expect_destinations=lambda expects: None,
            retained_arrivals=lambda filter: {},
        )
        replace_ports(turn.router, {BridgePort: bridge, StatePort: bridge, SourcePort: sources})
        takers = SimpleNamespace(
            destinations_of=self._takers_of,
            takes=self._takers_of,
            label_of=str,
            has_any=lambda: bool(self.taken),
            sids=lambda: self.taken,
        )
        self.added = AddedSources(Context(turn, None, rows=dict(self.rows)), self.recorder, takers)
        self.added.configure(Settings(primary_host_id="scada"))

    def _takers_of(self, topic):
        return {name for name, topics in self.taken.items() if topic in topics}

    def count(self, topics, login="plc", payload=b"1"):
        counts = self.publishers.counts_of(login, login or "stray")
        counts.peer, counts.is_added, counts.is_declared = "::1:5000", bool(login), not login
        for topic in [*topics, *topics]:
            counts.add(topic, make_publish(topic, payload, 0))

    def send(self, *topics, checks=5, payload=b"1"):
        """Send two messages on each topic between two checks, ten seconds apart. Return the problems."""
        for _ in range(checks):
            self.now += 10_000
            self.count(topics, payload=payload)
            list(self.added.listen())
            list(self.added.judge(Pauses(Settings().machines)))
            found = self.added.check(lambda topic: False)
        return [case.problem for case in found]


@pytest.mark.parametrize("step_ms", [0, 3_600_000, -3_600_000])
def test_each_time_without_a_destination_is_a_gap_with_its_own_count(step_ms):
    device = Device(db=["a"])
    for _ in range(2):
        device.send("a")
        device.taken, since = {}, device.now
        assert device.send("a", checks=3) == [catalogue.DEVICE_UNCOLLECTED]
        device.offset += step_ms
        device.taken, first = {"db": ["a"]}, since + device.offset
        assert device.send() == []
        device.recorder.source_uncollected.assert_called_with("a", ["a"], first, first + 30_000, 6, {})
    assert device.recorder.on_operator_change.call_count == 2


def test_a_step_of_the_clock_leaves_the_times_of_an_earlier_run():
    device = Device(db=["a"])
    device.send("a")
    device.restart()
    device.offset += 3_600_000
    device.send()
    assert (device.added.known["plc"].host, device.added.known["plc"].topics["a"].first) == ("::1", UTC + 1000)


@pytest.mark.parametrize(
    ("taken", "topic", "is_lost"),
    [
        ({}, "a", False),
        ({"db": []}, "a", True),
        ({"db": []}, "spBv1.0/g/NBIRTH/n", False),
        ({"db": []}, "spBv1.0/g/NDATA/n", True),
    ],
)
def test_only_data_on_a_gateway_with_destinations_is_lost_and_a_crash_adds_a_gap(taken, topic, is_lost):
    device = Device(**taken)
    assert device.send(topic) == [catalogue.DEVICE_UNCOLLECTED] * is_lost
    assert device.added.check(lambda topic: True) == []
    device.recorder.follows_crash = True
    device.restart()
    assert device.recorder.source_lost_in_crash.called == is_lost


def test_an_ignored_topic_stays_ignored_until_it_has_been_collected():
    device = Device(db=["a", "b"])
    for _ in range(2):
        device.taken = {"db": ["a", "b"]}
        device.send("a", "b")
        device.taken = {"db": ["b"]}
        assert device.send("a", "b")
        assert device.added.ignore("plc") == ["a"]
        device.restart()
        assert device.send("a", "b") == []
    device.recorder.source_uncollected.assert_not_called()


@pytest.mark.parametrize(
    ("db", "then", "is_gap"),
    [
        (["line/t", "hall/t"], [], True),
        (["line/t"], ["line/t"], True),
        ([], ["hall/t"], False),
        (["line/t"], ["line/t", "hall/t"], False),
    ],
    ids=["widened", "moved back", "narrowed", "sends both"],
)
def test_a_move_ends_with_a_gap_only_if_its_messages_were_needed(db, then, is_gap):
    device = Device(db=["line/t"], cloud=["line/t", "hall/t"])
    device.send("line/t")
    assert device.send("hall/t") == [catalogue.DEVICE_MOVED]
    device.offset += 5000
    device.taken["db"], first = db, device.offset + 51_000
    assert device.send(*then, checks=1) == device.send(*then) == []
    assert device.recorder.source_moved.mock_calls == [call("hall/t", "db", first, first + 50_000, 10)] * is_gap
    assert device.added.known["plc"].moves == {}


def test_a_move_that_nobody_took_is_counted_once():
    device = Device(db=["line/t"])
    device.send("line/t")
    assert device.send("hall/t") == [catalogue.DEVICE_UNCOLLECTED]
    device.taken["db"].append("hall/t")
    device.send("hall/t")
    assert (device.recorder.source_uncollected.call_args.args[4], device.recorder.source_moved.called) == (10, False)


@pytest.mark.parametrize(("topic", "interval_ms"), [("a", REFRESH_MS), ("b", SAVE_MS)])
def test_a_new_topic_is_saved_sooner_than_a_new_time(topic, interval_ms):
    device = Device(db=["a", "b"])
    device.send("a", checks=1)
    due, device.rows = device.now + interval_ms, {}
    device.send(topic, checks=4)  # too briefly to make a topic its own, which is saved like a new topic
    device.added.save(due - 1)
    assert not device.rows
    device.added.save(due)
    assert list(device.rows) == ["source plc"]


def test_a_topic_is_forgotten_after_its_device_has_long_sent_without_it():
    device = Device(db=["a", "b"])
    device.send("a")
    device.now += FORGET_MS
    device.added.rename("plc", "oven")
    assert list(device.added.known["plc"].topics) == ["a"]
    device.send("b")
    device.added.save(device.now + SAVE_MS)
    assert list(device.added.known["plc"].topics) == ["b"]


def test_a_login_that_is_used_again_inherits_nothing_from_its_retired_machine():
    device = Device(db=["a"])
    device.added.retire("plc", "oven", ["old"])
    assert device.added.names() == {}
    device.send("a")
    assert (device.added.names(), list(device.added.known["plc"].topics)) == ({}, ["a"])


def test_beyond_the_limit_the_oldest_retired_machine_is_deleted(monkeypatch):
    monkeypatch.setattr(module, "RETIRED_MAX", 1)
    device = Device(db=["a"])
    for name in ("old", "new"):
        device.send("a")
        device.added.retire(name, name, [])
    assert [key for key, data in device.rows.items() if data] == ["expects destinations", "source plc", "source new"]


def test_the_last_presented_certificate_outlasts_a_restart():
    device = Device()
    for not_after in (5, 9):
        device.publishers.certificates["plc"] = Presented(not_after, "host")
        device.send()
    device.restart()
    assert device.publishers.certificates["plc"].not_after == 9


@pytest.mark.parametrize("limit", ["TOPICS_MAX", "ALL_TOPICS_MAX"])
def test_topics_beyond_a_limit_are_known_by_ever_wider_filters(monkeypatch, limit):
    monkeypatch.setattr(module, limit, 1)
    monkeypatch.setattr(module, "WIDER_MAX", 1)
    device = Device()
    device.send("a/b/1", "a/b/2", "a/c/1", "z/y/1", "a/b/3", "a/b/4", "a/d/1", checks=1)
    missed = {name: topic.missed for name, topic in device.added.known["plc"].topics.items()}
    assert missed == {"a/b/1": 2, "a/b/#": 6, "a/#": 4, "#": 2}


def test_a_device_that_returns_to_its_collected_topic_leaves_a_gap_at_its_former_destination():
    device = Device(db=["line/t"], cloud=["line/later"])
    device.send("line/t")
    assert device.send("hall/t") == [catalogue.DEVICE_UNCOLLECTED]
    assert device.send("line/t", "line/later") == []
    device.recorder.source_uncollected.assert_called_once_with(
        "hall/t", ["line/t"], UTC + 51_000, UTC + 101_000, 10, {}
    )
    device.recorder.source_moved.assert_not_called()


@pytest.mark.parametrize("cloud", [[], ["line/status"]])
def test_collecting_a_further_topic_later_makes_no_gap(cloud):
    device = Device(db=["line/t"], cloud=cloud)
    device.send("line/t")
    assert device.send("line/t", "line/status") == []
    assert device.added.known["plc"].moves == {}
    device.taken["db"].append("line/status")
    assert device.send("line/t", "line/status") == []
    assert not device.recorder.source_uncollected.called and not device.recorder.source_moved.called


@pytest.mark.parametrize("topic", ["hall3/meter", "line4/dryer2", "line4/dryer/state", "spBv1.0/g/NDATA/n"])
def test_steady_numbers_beside_collected_data_are_reported_until_they_are_ignored(topic):
    problem = catalogue.DEVICE_UNCOLLECTED if topic.startswith("spBv1.0") else catalogue.TOPIC_UNCOLLECTED
    device = Device(db=["line4/dryer"])
    device.send("line4/dryer")
    assert device.send("line4/dryer", topic, checks=30) == []
    assert device.send("line4/dryer", topic, checks=1) == [problem]
    device.restart()
    assert device.send("line4/dryer", checks=40) == [problem], "its shift has ended"
    device.added.ignore("plc")
    assert device.send("line4/dryer", topic, checks=40) == []
    device.recorder.source_uncollected.assert_not_called()


def test_a_further_machine_leaves_a_gap_with_all_its_messages_once_it_is_collected():
    device = Device(db=["line4/dryer"])
    device.send("line4/dryer", "hall3/meter", checks=40)
    device.taken["db"].append("hall3/meter")
    assert device.send("line4/dryer", "hall3/meter") == []
    device.recorder.source_uncollected.assert_called_once_with(
        "hall3/meter", ["hall3/meter"], UTC + 1000, UTC + 411_000, 80, {}
    )


@pytest.mark.parametrize("payload", [b"online", b"true", b'{"level": "info", "message": "3 devices"}', b"\xff"])
def test_a_topic_without_numbers_beside_the_collected_data_is_no_problem(payload):
    device = Device(db=["line4/dryer", "line4/press/force"])
    assert device.send("line4/dryer", "line4/press/force", "hall/log", checks=40, payload=payload) == []


def test_a_further_topic_is_no_problem_while_its_subscriber_is_only_briefly_away():
    device = Device(db=["line4/dryer"])
    for _ in range(2):
        device.read.add("hall3/meter")
        assert device.send("line4/dryer", "hall3/meter", checks=40) == []
        device.read.clear()
        assert device.send("line4/dryer", "hall3/meter", checks=20) == []


def test_a_second_move_to_the_same_topic_is_noticed_too():
    device = Device(db=["line/t"], cloud=["line/t", "hall/t"])
    assert [device.send(topic) for topic in ["line/t", "hall/t"] * 2] == [[], [catalogue.DEVICE_MOVED]] * 2


def test_a_move_that_is_followed_before_its_alarm_is_still_a_gap():
    device = Device(db=["line/t"], cloud=["hall/t"])
    device.send("line/t")
    assert device.send("hall/t", checks=1) == []
    device.taken["db"].append("hall/t")
    device.send(checks=1)
    device.recorder.source_moved.assert_called_once_with("hall/t", "db", UTC + 51_000, UTC + 61_000, 2)


@pytest.mark.parametrize("was_retired", [False, True])
@pytest.mark.parametrize("cloud", [[], ["hall/t"]])
def test_a_name_given_before_the_first_message_is_kept_and_names_the_problem(cloud, was_retired):
    device = Device(db=["line/t"], cloud=cloud)
    if was_retired:
        device.added.retire("plc", "old", [])
    device.added.rename("plc", "oven")
    device.restart()
    device.send("line/t")
    device.send("hall/t")
    assert device.added.names() == {"plc": "oven"}
    assert [found.subject for found in device.added.check(lambda topic: False)] == ["oven"]


def test_each_retired_machine_without_a_login_keeps_its_own_topics():
    device = Device()
    for name in ("oven", "press"):
        device.added.retire("", name, [f"{name}/#"])
    device.restart()
    assert {one.name: list(one.topics) for one in device.added.known.values()} == {
        "oven": ["oven/#"],
        "press": ["press/#"],
    }


def test_topic_without_a_login_is_followed_only_while_it_is_declared():
    device, declared = Device(db=["a", "b"]), {"a"}
    device.recorder.traffic.live.is_expected = lambda topic: topic in declared
    for device.taken in ({"db": ["a", "b"]}, {}):
        device.count(["a", "b"], login="")
        assert device.send() == [], "the declaration has the problem"
        assert list(device.added.known[module.NO_LOGIN].topics) == ["a"]
    assert list(device.added.lost_since) == ["a"]
    declared.clear()
    device.send(checks=1)
    assert device.added.lost_since == {}
    device.restart()
    assert device.added.known[module.NO_LOGIN].topics == {}
