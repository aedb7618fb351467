"""Values that go wrong are noticed, and harmless ones are not. test_catalogue.py has the alarms and their ends."""

import json
from types import SimpleNamespace

import pytest

from gateway.broker.machines.identity import Machines
from gateway.broker.machines.known_sources import KnownSource, KnownTopic
from gateway.broker.server.diagnostics import topics_at_limit, value_samples
from gateway.broker.server.snapshot import Snapshot
from gateway.broker.services.alarms import value_marks
from gateway.broker.services.alarms.values import ALARMS_MAX, LOST_MS, ValueWatch
from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.manage.doctor.doubts import of_reader
from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.sample_review import doubts_in
from gateway.values.samples import SAMPLES_MAX, STALE_MS, Samples
from tests.unit.gateway.manage.doctor.scene import case

START = 1_790_000_000_000
HOUR = 3_600_000
ERRORS = {"{": "the payload is not valid JSON"}  # as the delivery finds them
NO_NODES = SimpleNamespace(
    nodes=list, state_port=SimpleNamespace(waits_for_clock=lambda: False, utc_ms=lambda now: START + now)
)
SETTINGS = Settings(source=list(SourceRules().parse([{"name": "oven", "topic": "oven/#"}])))


def problems(payload_at, pause_ms=10_000, count=60, active=()):
    """Return all that was found at any time. ``payload_at`` gets the number and the UTC time of a message."""
    samples, found = Samples(), {}
    watch = ValueWatch(samples, NO_NODES, SETTINGS, dict(active), 0)
    for number in range(count):
        now = number * pause_ms
        payload = payload_at(number, START + now)
        text = payload if isinstance(payload, str) else json.dumps(payload)
        samples.offer("oven/temp", text.encode(), START + now, True, DEFAULTS, now, ERRORS.get(text, ""))
        watch.advance(now)
        found |= {case.key: case for case in watch.found(now)}
    return found


@pytest.mark.parametrize(
    ("payload_at", "name"),
    [
        (lambda n, utc: "182,5" if n else "181.5", "payload_unreadable"),
        (lambda n, utc: "182,5", "payload_unreadable"),
        (lambda n, utc: {"v": "182.5 C" if n else 181.5}, "number_became_text"),
    ],
)
def test_a_fault_names_its_source_and_an_example_and_outlasts_a_restart(payload_at, name):
    found = problems(payload_at)
    assert list(found) == [(name, "oven")]
    assert "oven/temp" in found[name, "oven"].text
    assert list(problems(lambda n, utc: payload_at(n + 1, utc + HOUR), count=1, active=found)) == [(name, "oven")]


@pytest.mark.parametrize(
    ("payload_at", "pause_ms"),
    [
        pytest.param(lambda n, utc: "offline" if n % 5 == 4 else "1", 10_000, id="a will"),
        pytest.param(lambda n, utc: {"v": n, "timestamp": START - 24 * HOUR + n * 60_000}, 1000, id="an upload"),
        pytest.param(lambda n, utc: {"v": n, "timestamp": utc - HOUR // 4}, HOUR // 4, id="a summary"),
        pytest.param(lambda n, utc: {"v": n, "timestamp": utc - utc % (HOUR // 4)}, 60_000, id="quarter-hour blocks"),
        pytest.param(lambda n, utc: {"v": n, "timestamp": utc - utc % HOUR}, 60_000, id="hourly blocks"),
        pytest.param(lambda n, utc: {"v": 1, "timestamp": START}, 10_000, id="the time of the last change"),
        pytest.param(
            lambda n, utc: {"values": [{"id": f"set{n % 3}", "v": n % 3, "t": START - HOUR}]},
            10_000,
            id="steady tags in turn",
        ),
        pytest.param(
            lambda n, utc: {"uptime": n, "lastJob": {"parts": 50, "timestamp": START - HOUR}},
            10_000,
            id="an old event beside a live value",
        ),
    ],
)
def test_ordinary_devices_are_no_problem(payload_at, pause_ms):
    assert problems(payload_at, pause_ms) == {}


class Plant:
    """Undeclared topics, on a gateway whose clock is ``ahead_ms`` wrong."""

    def __init__(self, marks="", active=(), changes=(), now=0):
        self.samples, self.now, self.ahead_ms = Samples(), now, 0
        clock = SimpleNamespace(waits_for_clock=lambda: False, utc_ms=lambda now: START + now + self.ahead_ms)
        bridge = SimpleNamespace(nodes=list, state_port=clock)
        self.watch = ValueWatch(self.samples, bridge, Settings(), dict(active), now, value_marks.decode(marks), changes)

    def send(self, payloads, times=4, late_ms=0):
        """Return the problems afterwards."""
        for _ in range(times):
            self.now += 30_000
            arrived = START + self.now + self.ahead_ms - late_ms
            for topic, text in payloads.items():
                payload = text.encode()
                self.samples.offer(topic, payload, arrived, True, DEFAULTS, self.now, ERRORS.get(text, ""))
            for _ in range(1 + len(self.samples.by_topic) // 50):
                self.watch.advance(self.now)
            found = {case.key: case for case in self.watch.found(self.now)}
        return found


def test_the_watch_goes_on_after_the_gateways_clock_was_set_back():
    plant = Plant()
    plant.ahead_ms = 2 * HOUR
    assert plant.send({"oven": "1"}) == {}
    plant.ahead_ms = 0
    assert plant.send({"oven": "1"}, times=1) == {}
    assert plant.send({"oven": "RUN"}, late_ms=HOUR) == {}, "a resend"
    assert list(plant.send({"oven": "RUN"})) == [("number_became_text", "oven")]


def changed_to_text(plant, topics):
    plant.send(dict.fromkeys(topics, "1"), times=1)
    return plant.send(dict.fromkeys(topics, "RUN"))


@pytest.mark.parametrize(
    ("payload", "beside", "is_named"),
    [("182,5", "online", True), ("182,5", "1", False), ('{"running":TRUE}', "1", True)],
)
def test_a_machine_whose_messages_were_never_readable_is_named_with_an_example(payload, beside, is_named):
    topics = {topic: KnownTopic(1, 2) for topic in ("press/data", "status/press")}
    machines = Machines([], {"press": KnownSource(topics=topics)})
    samples = Samples()
    watch = ValueWatch(samples, NO_NODES, SETTINGS, {}, 0, machines=lambda: machines)

    def send(now):
        for topic, text in (("status/press", beside), ("press/data", payload)):
            samples.offer(topic, text.encode(), START + now, True, DEFAULTS, now)
        watch.advance(now)
        return [found.headline for found in watch.found(now)]

    headline = f"the messages of press on press/data cannot be read, such as {payload}"
    assert [send(now) for now in (0, 20_000, 40_000)] == [[], [], [headline] * is_named]
    assert [send(days * 24 * HOUR) for days in (8, 9, 10, 11)] == [[]] * 4, "it is accepted"


def test_a_change_while_the_gateway_is_down_is_noticed_also_after_two_restarts():
    before = Plant()
    before.send({"oven": "181.5", "meter": '{"kw": 1.5, "state": "on"}', "camera": "{"})
    assert before.watch.has_unsaved_marks
    after = Plant(Plant(before.watch.marks_to_save()).watch.marks_to_save())
    found = after.send({"oven": "182,5", "meter": '{"state": "on", "kw": "1.5 kW"}', "camera": "{"})
    names = {key.subject: case.problem.name for key, case in found.items()}
    assert names == {"oven": "payload_unreadable", "meter": "number_became_text", "camera": "never_readable"}
    assert found["number_became_text", "meter"].fields["name"] == "kw"
    assert not after.watch.has_unsaved_marks


@pytest.mark.parametrize("changed", ["182,5", "RUN"])
@pytest.mark.parametrize("is_active_at_restart", [False, True])
def test_a_change_is_accepted_after_seven_days_despite_restarts(changed, is_active_at_restart):
    plant, days = Plant(), []
    plant.send({"oven": "181.5"})
    for day in range(10):
        found = plant.send({"oven": changed})
        days += [day] if found else []
        active = found if is_active_at_restart else ()
        plant = Plant(plant.watch.marks_to_save(), active, plant.watch.changes_to_save(), plant.now + 25 * HOUR)
    assert days == list(range(7))


def test_a_will_before_a_long_shutdown_excuses_no_change():
    plant = Plant()
    plant.send({"kiln": "181.5"})
    plant.send({"kiln": "offline"}, times=1)
    plant.now += 14 * 24 * HOUR
    assert list(plant.send({"kiln": "182,5"})) == [("payload_unreadable", "kiln")]


def test_an_accepted_change_also_ends_the_problems_from_before_it():
    plant = Plant()
    changed_to_text(plant, ["oven"])
    assert len(plant.send({"oven": "182,5"})) == 2
    plant.now += 8 * 24 * HOUR
    assert plant.send({"oven": "182,5"}) == {}


@pytest.mark.parametrize(
    ("errors", "names"),
    [
        ([""] * 5, set()),
        (["cut off"] * 5, {"payload_unreadable"}),
        (["", "cut off", ""], {"payload_lost"}),
        (["", "cut off", "cut off", "cut off"], {"payload_lost", "payload_unreadable"}),
    ],
)
def test_a_message_that_is_too_large_to_keep_is_judged_by_its_delivery(errors, names):
    samples = Samples()
    watch = ValueWatch(samples, NO_NODES, SETTINGS, {}, 0)
    for number, error in enumerate(errors):
        now = number * 10_000
        samples.offer("oven/temp", b"1" * 200_000, START + now, True, DEFAULTS, now, error)
        watch.advance(now)
    assert {case.problem.alarm for case in watch.found(now)} == names
    assert value_samples(samples, now) == []


@pytest.mark.parametrize(("size", "room"), [(1, SAMPLES_MAX), (100_000, 41)])
def test_doctor_says_when_no_further_topic_is_watched(size, room):
    samples = Samples()
    for number in range(room + 1):
        if number == room - 1:
            assert list(of_reader(case(Snapshot(sampled_topics_at_limit=topics_at_limit(samples, 0))))) == []
        samples.offer(f"t{number}", b"1" * size, START, True, DEFAULTS, 0)
    (note,) = map(finding_of, of_reader(case(Snapshot(sampled_topics_at_limit=topics_at_limit(samples, 0)))))
    assert (note.severity, note.loses) == ("note", ()) and f"{room:,} topics" in note.what
    assert topics_at_limit(samples, HOUR) == 0


def test_a_machine_with_a_topic_for_each_tag_has_one_alarm():
    found = changed_to_text(Plant(), [f"line/plc/tag{number}" for number in range(40)])
    assert list(found) == [("number_became_text", "line/plc/+")]


def test_the_last_of_many_topics_is_watched_and_doctor_names_its_option():
    plant, topics = Plant(), [f"machine{number}/temp" for number in range(1000)]
    plant.send(dict.fromkeys(topics, '{"v": "1"}'), times=1)
    assert list(plant.send({topics[-1]: "182,5"})) == [("payload_unreadable", topics[-1])]
    doubt, *_ = doubts_in(value_samples(plant.samples, plant.now), Settings())
    assert doubt["command"] == "forebay source add machine999-temp --topic=machine999/temp --decimal-comma"


def test_one_unreadable_payload_between_two_samples_is_noticed():
    found = problems(lambda n, utc: "{" if n == 5 else "1", pause_ms=100)
    assert list(found) == [("payload_lost", "oven")]
    assert problems(lambda n, utc: "{", pause_ms=100).keys() == {("payload_unreadable", "oven")}, "and no single one"


def test_payloads_that_stay_unreadable_are_one_problem():
    samples = Samples()
    watch = ValueWatch(samples, NO_NODES, SETTINGS, {}, 0)
    for now in range(0, 120_000, 10_000):
        text = "{" if now else "1"
        samples.offer("oven/temp", text.encode(), START + now, True, DEFAULTS, now, ERRORS.get(text, ""))
        watch.advance(now)
    assert [found.problem.name for found in watch.found(now)] == ["payload_unreadable"]


@pytest.mark.parametrize("odd", ["182,5", "RUN"])
def test_only_three_odd_messages_in_a_row_are_a_change(odd):
    plant = Plant()
    found = [bool(plant.send({"oven": text}, times=1)) for text in ("1", odd, odd, "1", odd, odd, odd, "1")]
    assert found == [False] * 6 + [True, False]


def test_a_change_that_was_undone_does_not_excuse_the_next():
    plant = Plant()
    for text in ("1", "RUN", "1"):
        plant.send({"oven": text})
    assert plant.watch.changes_to_save() == []


def test_the_alarm_of_a_topic_that_is_no_longer_heard_ends():
    plant = Plant()
    restarted = Plant(active=changed_to_text(plant, ["oven"]), now=plant.now)
    for watch in (plant.watch, restarted.watch):
        assert [len(watch.found(plant.now + STALE_MS + ms)) for ms in (-1, 1)] == [1, 0]


def test_a_lost_payload_is_announced_for_a_while_and_not_again_by_its_resend():
    plant = Plant()
    plant.send({"oven": "1"})
    plant.send({"oven": "{"}, times=1)
    end = plant.now + LOST_MS
    plant.send({"oven": "{"}, times=1, late_ms=30_000)
    assert [len(plant.watch.found(now)) for now in (end - 1, end)] == [1, 0]


@pytest.mark.parametrize(("topic", "count", "alarms"), [("a/{}", 2, 2), ("a/{}", 3, 1), ("t{}", 12, ALARMS_MAX)])
def test_the_alarms_of_one_problem_are_few(topic, count, alarms):
    assert len(changed_to_text(Plant(), [topic.format(number) for number in range(count)])) == alarms


def test_a_shared_alarm_keeps_its_subject_until_its_last_topic_is_right():
    plant = Plant()
    for text in ("1", "RUN"):
        plant.send(dict.fromkeys(("a/1", "a/2", "a/3"), text))
    assert list(plant.send({"a/1": "1", "a/2": "1"})) == [("number_became_text", "a/+")]


def test_a_healthy_topic_does_not_end_the_inherited_alarm_of_another():
    active = changed_to_text(Plant(), ["oven"])
    assert list(Plant(active=active).send({"saw": "1"})) == [("number_became_text", "oven")]


def test_the_placeholder_of_a_bad_reading_is_no_change_of_type():
    assert problems(lambda n, utc: {"values": [{"id": "t", "v": "???" if n else 1, "q": not n}]}, count=6) == {}
