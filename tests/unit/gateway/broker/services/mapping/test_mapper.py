"""Plain payloads become typed Sparkplug metrics in conforming sessions, or are refused with a reason."""

import json
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.broker.services.mapping.mapper import Mapper
from gateway.broker.services.mapping.nodes import MappedNode, Metric, Source
from gateway.broker.services.mapping.steps import finish
from gateway.common.settings.groups.mapping import Mappings, mapping_of
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.connectors.inputs.broker_link import payload_of
from gateway.connectors.inputs.model import Sample
from gateway.manage.commission.mapping_trial import try_sample
from gateway.values.model import BAD, GOOD
from sparkplug._cache.stored_message import Origin, Record
from sparkplug._metrics.birth import Birth, as_data, as_offline
from sparkplug.datatypes import DataType
from sparkplug.payload import decode
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId

T = 1_767_225_600_000
ROW = {"name": "m", "topic": "line/+/data", "group": "g", "node": "n", "device": "{2}", "silence": 10}


class MapperRig:
    """A mapper and its outlet. Monotonic time 0 is T."""

    def __init__(self, *rows, **keys):
        self.rows = [mapping_of(row) for row in rows or [ROW | keys]]
        self.sent, self.stored, self.bd_seqs, self.real, self.records = [], {}, {}, set(), []
        self.mapper = Mapper(self, self.rows)
        self.mapper.utc_offset = T

    def claim(self, id):
        return None if str(id) in self.real else self.bd_seqs.get(id, -1)

    def publish(self, node, messages, at, qos):
        self.bd_seqs[node.id] = node.bd_seq
        self.sent += [(topic.removeprefix("spBv1.0/g/"), decode(payload)) for topic, payload in messages]

    def keep(self, key, data):
        self.stored[key] = data
        self.stored = {key: data for key, data in self.stored.items() if data is not None}

    def put(self, device, document, at=0, origin=Origin.UNKNOWN):
        topic = device if "/" in device else f"line/{device}/data"
        self.mapper.now = max(self.mapper.now, at)
        record = Record(len(self.records) + 1, topic, json.dumps(document).encode(), origin=origin)
        self.records.append(record._replace(arrived=T + at, queued=at))
        return self.mapper.take(self.records[-1])

    def wait(self, until=3000):
        finish(self.mapper.expire_in_steps(until))
        return self.take()

    def restart(self):
        now, self.mapper = self.mapper.now, Mapper(self, self.rows)
        self.mapper.now, self.mapper.utc_offset = now, T
        warnings = self.mapper.restore(dict(self.stored))
        for record in self.records:
            finish(self.mapper.recall_in_steps(record))
        return warnings

    def take(self):
        """Return each new message as its topic and {name: (value, ms after T)}."""
        sent, self.sent = self.sent, []
        own = ("bdSeq", "Node Control/Rebirth")
        return [
            (topic, {one.name: (one.value, one.timestamp - T) for one in payload.metrics if one.name not in own})
            for topic, payload in sent
        ]


def sample(payload, on="line/a/data", **keys):
    return try_sample([mapping_of(ROW | keys)], on, payload, T)


@pytest.mark.parametrize(
    ("payload", "metrics"),
    [
        (b"21.5\r\n", [("data", "Double", 21.5)]),
        (b"-3\0\0", [("data", "Int64", -3)]),
        (b"\xef\xbb\xbftrue", [("data", "Boolean", True)]),
        (b"18446744073709551615", [("data", "UInt64", 2**64 - 1)]),
        ("läuft 1".encode(), [("data", "String", "läuft 1")]),
        (b"[1,2.5]", [("data/0", "Int64", 1), ("data/1", "Double", 2.5)]),
        (b'{"a":{"b":["x"]},"c":null,"d":NaN}', [("a/b/0", "String", "x"), ("d", "Double", None)]),
    ],
)
def test_payloads_become_typed_metrics(payload, metrics):
    result = sample(payload)
    assert result["dead_letter"] is None
    assert [(one["name"], one["type"], one["value"]) for one in result["metrics"]] == metrics


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        (b"", "empty"),
        (b"\xff\x01", "not UTF-8"),
        (b"\x01\x02", "binary"),
        (b'{"a":', "not valid JSON"),
        (b"{}", "no values"),
        (b"[" * 100_000, "nested deeper"),
        (b"[" * 9 + b"1" + b"]" * 9, "nested deeper"),
        (b"1" * 200_000, "larger than"),
        (b'{"a":1,"a":2}', "two of its fields"),
        (b"1e999", "does not fit"),
        (b'{"a/b":1,"a":{"b":2}}', "two of its fields"),
        (b"[" + b"1," * 1000 + b"1]", "more than 1000"),
        (b'{"a":"\\ud800"}', "not valid Unicode"),
        (b'{"\\ud800":1}', "printable"),
        (b'{"":1}', "printable"),
        (b"x" * 5000, "longer than"),
        (b"9" * 400, "does not fit"),
        (b'{"Device Control/Reboot":true}', "reserves"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_unfit_payloads_are_refused_with_a_reason(payload, reason):
    result = sample(payload)
    assert reason in result["dead_letter"]
    assert (result["metrics"], result["node"]) == ([], None)


@pytest.mark.parametrize(
    "time",
    [1767225600.25, T + 250, (T + 250) * 1000, (T + 250) * 10**6 + 1, str(T + 250), "2026-01-01T01:00:00.250+01:00"],
)
def test_time_field_dates_the_values_and_is_no_metric(time):
    result = sample(json.dumps({"v": 1, "meta": {"ts": time}}).encode(), time_field="meta/ts")
    assert [(one["name"], one["timestamp"]) for one in result["metrics"]] == [("v", T + 250)]


@pytest.mark.parametrize("time", [0, 12345, True, None, "nan", "noon", "2026-01-01T00:00:00", "1970-01-20T00:00:00Z"])
def test_doubtful_time_is_refused(time):
    assert "time field" in sample(json.dumps({"v": 1, "ts": time}).encode(), time_field="ts")["dead_letter"]


@pytest.mark.parametrize(
    ("keys", "payload", "name"),
    [
        ({"topic": "line/#"}, b"1", "oven/temp"),
        ({"topic": "line/+/+/temp"}, b"1", "oven/temp"),
        ({"topic": "line/+/+/temp"}, b'{"v":1}', "oven/v"),
        ({"topic": "line/#", "metric": "Tags/{4}"}, b"1", "Tags/temp"),
        ({"topic": "line/a/oven/+", "device": "{4}"}, b"1", "value"),
    ],
)
def test_topic_levels_that_no_id_uses_name_the_metric(keys, payload, name):
    assert [one["name"] for one in sample(payload, "line/a/oven/temp", **keys)["metrics"]] == [name]


def test_missing_topic_level_is_refused():
    assert "level 2" in sample(b"1", "line//data")["dead_letter"]
    assert "level 2" in sample(b"1", "line", topic="line/#")["dead_letter"]


def test_new_field_and_first_fraction_share_a_rebirth_and_other_type_changes_are_refused():
    rig = MapperRig()
    assert [rig.put("a", one, at) for at, one in enumerate([{"x": 1}, {"x": 2}, {"y": True}, {"x": 2.5}])] == [""] * 4
    assert rig.put("a", {"x": "ERR", "y": False}, 4) == "metric 'x': its String value does not fit the type Double"
    assert rig.put("a", {"x": 3, "y": None}, 5) == ""
    assert rig.wait() == [
        ("NBIRTH/n", {}),
        ("DBIRTH/n/a", {"x": (1, 0)}),
        ("DDATA/n/a", {"x": (2, 1)}),
        ("NBIRTH/n", {}),
        ("DBIRTH/n/a", {"x": (3.0, 5), "y": (None, 5)}),
        ("DDATA/n/a", {"y": (False, 4), "x": (2.5, 3)}),  # and y = True before it
    ]


class Counting(MapperRig):
    """Counts messages by type, without decoding them."""

    def __init__(self, **keys):
        super().__init__(**keys)
        self.kinds = Counter()

    def publish(self, node, messages, at, qos):
        self.kinds.update(topic.split("/")[2] for topic, _ in messages)

    def keep(self, key, data):
        pass


@pytest.mark.parametrize(("spread_ms", "rebirths"), [(1000, 1), (60_000, 7), (400_000, 41)])
def test_changes_of_many_devices_are_batched(spread_ms, rebirths):
    rig = Counting(silence="never")
    for n in range(400):
        rig.put(f"d{n}", {"x": 0})
    rig.kinds.clear()
    for n in range(400):
        rig.put(f"d{n}", {"x": 1, "y": n}, 1 + n * spread_ms // 400)
    finish(rig.mapper.expire_in_steps(10**6))
    assert rig.kinds == {"NBIRTH": rebirths, "DBIRTH": rebirths * 400, "DDATA": 400}  # x does not wait


def test_values_that_wait_for_a_rebirth_survive_a_restart():
    rig = MapperRig()
    for at, document in enumerate([{"x": 1}, {"y": 1}, {"y": 2}, {"y": 3}]):
        rig.put("a", document, at)
    rig.take()
    assert rig.restart() == []
    rig.mapper.rebirth(*rig.mapper.nodes.values())
    sent = [(one.value, one.is_historical) for _, payload in rig.sent for one in payload.metrics if one.name == "y"]
    assert sent == [(3, False), (1, True), (2, True)]
    rig.take()
    rig.restart()
    rig.mapper.rebirth(*rig.mapper.nodes.values())
    assert [topic for topic, _ in rig.take()] == ["NBIRTH/n", "DBIRTH/n/a"]


def test_too_many_waiting_values_bring_the_rebirth_forward(monkeypatch):
    monkeypatch.setattr("gateway.broker.services.mapping.mapper.VALUES_MAX", 2)
    rig = MapperRig()
    for at, document in enumerate([{"x": 1}, {"y": 1}, {"y": 2}, {"y": 3}]):
        rig.put("a", document, at)
    assert [topic for topic, _ in rig.take()[2:]] == ["NBIRTH/n", "DBIRTH/n/a", "DDATA/n/a"]
    assert rig.wait() == []


HOUR = 3_600_000


@pytest.mark.parametrize("values", [True, False])
@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize(
    ("skews", "current"),
    [
        ([0, -HOUR, 0], [0, 2]),
        ([0, HOUR, -100, -HOUR], [0, 1, 2]),
        ([HOUR, -100, -HOUR], [0, 1]),
        ([HOUR, HOUR, -HOUR, HOUR], [0, 1, 3]),
        ([-HOUR, HOUR, -HOUR, -2 * HOUR], [0, 1, 2]),
    ],
)
def test_old_reading_is_history_and_one_from_the_future_blocks_nothing(skews, current, restarts, values):
    rig, sent = MapperRig(time_field="ts", values=values), {}
    for n, skew in enumerate(skews):
        assert rig.put("a", {"x": n, "ts": T + n * 1000 + skew}, n * 1000) == ""
        if restarts:
            rig.mapper.save(rig.mapper.nodes[NodeId("g", "n")].sources["a"])
            rig.restart()
        rig.mapper.rebirth(*rig.mapper.nodes.values())
        sent |= {one.value: one.is_historical for _, payload in rig.sent for one in payload.metrics if one.name == "x"}
        assert rig.take()[-1][1]["x"][0] == max(one for one in current if one <= n)
    assert sent == {n: n not in current for n in range(len(skews))}


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("time_of", "current"),
    [
        pytest.param(lambda n: n * 10_000 - 3_600_000, [4, 5, 6, 7, 8], id="set back"),
        pytest.param(lambda n: n * 20_000 - 3_600_000, [], id="backlog"),
        pytest.param(lambda n: -3_600_000, [], id="repeated"),
        pytest.param(lambda n: n * 10_000 - n % 2 * 3_600_000, [2, 4, 6, 8], id="backlog beside current readings"),
    ],
)
def test_old_readings_become_current_only_if_the_clock_was_set_back(time_of, current, restarts):
    rig, live = MapperRig(time_field="ts"), set()
    rig.put("a", {"x": 0, "ts": T}, 0)
    for n in range(1, 9):
        assert rig.put("a", {"x": n, "ts": T + time_of(n)}, n * 10_000) == ""
        live |= {one.value for one in rig.sent[-1][1].metrics if not one.is_historical}
        if restarts:
            rig.mapper.save(rig.mapper.nodes[NodeId("g", "n")].sources["a"])
            rig.restart()
            rig.mapper.rebirth(*rig.mapper.nodes.values())
    assert sorted(live) == current


def test_arrival_time_does_not_outrank_a_device_time_in_whole_seconds():
    rig = MapperRig(values=True)
    rig.put("a", {"x": 1}, 300)
    rig.put("a", {"x": 2, "ts": T // 1000}, 600)
    assert [(one.value, one.is_historical) for one in rig.sent[-1][1].metrics] == [(2, False)]


def test_fixed_types_apply_from_the_first_value():
    result = sample(b'{"a":1,"b":2,"c":1.5}', types={"a": "Double", "b": "String", "c": "Int64"})
    assert [(one["type"], one["value"]) for one in result["metrics"]] == [("Double", 1.0), ("String", "2")]
    assert "Double value does not fit the type Int64" in result["dead_letter"]


def test_silence_in_a_backlog_is_a_death_at_its_own_time():
    rig = MapperRig()
    rig.mapper.now = 3_600_000
    rig.put("a", {"x": 1, "y": 1})
    rig.put("b", {"x": 2}, 9000)
    rig.take()
    rig.put("a", {"x": 3}, 60_000)
    assert [payload.timestamp - T for _, payload in rig.sent] == [10_000, 19_000, 19_000, 60_000, 60_000]
    assert [payload.metrics[0].value for topic, payload in rig.sent if topic[0] == "N"] == [0, 1]  # bdSeq
    assert rig.take() == [
        ("DDEATH/n/a", {}),
        ("DDEATH/n/b", {}),
        ("NDEATH/n", {}),
        ("NBIRTH/n", {}),
        ("DBIRTH/n/a", {"x": (3, 60_000), "y": (None, 10_000)}),
    ]


def test_silent_node_metrics_become_null_while_a_device_lives():
    rig = MapperRig(ROW | {"silence": "never"}, ROW | {"name": "own", "topic": "own/x", "device": ""})
    rig.put("a", 1)
    rig.put("own/x", 2)
    rig.wait()
    finish(rig.mapper.expire_in_steps(10**9))
    assert rig.take() == [("NDATA/n", {"x": (None, 10_000)})]


def test_limits_refuse_only_what_is_new_also_after_a_restart():
    rig = MapperRig(node="{2}", device="", max_nodes=2, max_metrics=3)
    assert [rig.put(name, {"x": 1}) for name in "ab"] == ["", ""]
    assert "max_metrics = 3" in rig.put("a", {"x": 2, "y": 2, "z": 2})
    assert rig.wait()[-1] == ("NBIRTH/a", {"x": (2, 0), "y": (2, 0)})
    rig.restart()
    assert "max_nodes = 2" in rig.put("c", {"x": 1})
    assert "max_metrics = 3" in rig.put("b", {"y": 1})
    assert rig.put("b", {"x": 5}) == ""
    assert len(rig.stored) == 2


def test_restart_recalls_the_last_values_and_skips_invalid_rows():
    rig = MapperRig()
    rig.put("a", {"x": 1, "y": 1})
    rig.put("a", {"y": 2}, 5)
    rig.take()
    rig.stored["mapping source g/n/b"] = b"[1]"
    assert len(rig.restart()) == 1
    rig.put("a", {"x": 3}, 7)
    assert rig.take() == [("NBIRTH/n", {}), ("DBIRTH/n/a", {"x": (3, 7), "y": (2, 5)})]
    assert list(rig.stored) == ["mapping source g/n/a"]


def test_requeued_values_are_historical_and_leave_the_current_ones():
    rig = MapperRig()
    rig.put("a", {"x": 2}, 500)
    rig.put("a", {"x": 1}, 100, Origin.REQUEUED)
    assert [(one.value, one.timestamp - T, one.is_historical) for one in rig.sent[-1][1].metrics] == [(1, 100, True)]
    rig.mapper.rebirth(*rig.mapper.nodes.values())
    assert rig.take()[-1] == ("DBIRTH/n/a", {"x": (2, 500)})


def test_newest_requeued_value_becomes_the_last_value():
    rig = MapperRig()
    for value, at in ((1, 100), (3, 300), (2, 200)):
        rig.put("a", {"x": value}, at, Origin.REQUEUED)
    assert [payload.metrics[0].is_historical for topic, payload in rig.sent if "DDATA" in topic] == [True, True]
    assert rig.mapper.outdated == {NodeId("g", "n")}
    for _ in range(2):
        rig.mapper.rebirth(*rig.mapper.nodes.values())
        assert rig.take()[-1] == ("DBIRTH/n/a", {"x": (3, 300)})
        rig.restart()


@pytest.mark.parametrize(("datatype", "old", "current"), [("String", "ERR", "7"), ("Boolean", True, None)])
def test_requeued_value_of_a_new_type_does_not_replace_a_later_one(datatype, old, current):
    rig = MapperRig()
    rig.put("a", {"x": 7}, 500)
    rig.take()
    rig.mapper.configure([mapping_of(ROW | {"types": {"x": datatype}})])
    assert rig.put("a", {"x": old}, 100, Origin.REQUEUED) == ""
    assert rig.wait()[1:] == [("DBIRTH/n/a", {"x": (current, 500)}), ("DDATA/n/a", {"x": (old, 100)})]
    assert not rig.mapper.outdated


def test_changed_ids_end_the_old_node():
    rig = MapperRig()
    rig.put("a", 1)
    rig.take()
    rig.mapper.configure([mapping_of(ROW | {"node": "other"})])
    assert [topic for topic, _ in rig.take()] == ["DDEATH/n/a", "NDEATH/n"]
    assert (rig.stored, rig.mapper.nodes, +rig.mapper.metric_counts) == ({}, {}, {})


VALUES = st.none() | st.booleans() | st.integers(0, 2**53) | st.floats(0, 1e9) | st.text("ab", max_size=2)
STEPS = st.tuples(st.sampled_from("ab"), st.dictionaries(st.sampled_from("xyz"), VALUES), st.sampled_from([1, 20_000]))


@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.lists(STEPS | st.just("restart"), max_size=25))
def test_every_value_is_published_in_sequence_or_its_message_is_refused(steps):
    rig, at, expected = MapperRig(), 0, set()
    for step in steps:
        if step == "restart":
            assert rig.restart() == []
            continue
        device, document, pause = step
        at += pause
        if not rig.put(device, document, at):
            expected |= {(device, name, value, T + at) for name, value in document.items() if value is not None}
    finish(rig.mapper.expire_in_steps(at + 20_000))
    got, born, seq, defined = set(), {}, 0, {}
    for topic, payload in rig.sent:
        kind, _, *device = topic.split("/")
        if kind[0] == "N":
            born, seq, defined = {}, 0, {}
            continue
        assert payload.seq == (seq := seq + 1)
        if kind == "DBIRTH":
            shape = {one.name: one.datatype for one in payload.metrics}
            assert device[0] not in born
            assert defined.setdefault(device[0], shape) == shape
            born[device[0]] = {one.name for one in payload.metrics}
        assert {one.name for one in payload.metrics} <= (born.pop if kind == "DDEATH" else born.get)(device[0])
        got |= {(device[0], one.name, one.value, one.timestamp) for one in payload.metrics}
    assert expected <= got


@pytest.mark.parametrize(
    ("keys", "more", "error"),
    [
        ({"topic": "#"}, [], "neither Sparkplug"),
        ({"topic": "+/+/+/+"}, [], "neither Sparkplug"),
        ({"topic": "$SYS/#"}, [], "neither Sparkplug"),
        ({"node": "a/b"}, [], "node"),
        ({"node": "{4}"}, [], "levels from {1} to {3}"),
        ({"node": "{name}"}, [], "stands for level"),
        ({"types": {"a": "Real"}}, [], "Double"),
        ({"nodes": 1}, [], "one of the keys"),
        ({}, ["bridge.enabled=false"], "since there is a mapping"),
        ({"topic": "uns/#"}, ["decoded.enabled=true"], "outside the decoded topics"),
    ],
)
def test_invalid_settings_are_refused(keys, more, error):
    with pytest.raises(SettingsError) as raised:
        load(SettingsOrigins(sets=tuple(more), options=(("mapping", [ROW | keys]),)), {})
    assert error in str(raised.value)


def test_settings_survive_their_text_form():
    kind = Mappings()
    rows = kind.parse([ROW | {"types": {'a"b': "double"}, "silence": "never", "time_field": "ts", "max_nodes": 3}])
    assert kind.parse(kind.from_text(kind.show(rows))) == rows


def test_birth_that_a_replay_sends_as_data_keeps_its_datatypes():
    source = Source(MappedNode(NodeId("g", "n"), "m", 0), "a", "line/a/data", mapping_of(ROW))
    source.metrics["x"] = Metric(DataType.Int64, -1, T, "m")
    message = Pb.FromString(finish(source.node.birth(source, T))[1])
    nulls = as_offline(Birth(message, 1, False), T)
    as_data(message)
    assert [one.datatype for one in (*message.metrics, *nulls.metrics)] == [DataType.Int64] * 2


def tags(*rows):
    return {"values": [dict(zip(("id", "v", "q", "t", "unit"), row, strict=False)) for row in rows]}


def properties(payload):
    return {
        one.name: {key: item.value for key, item in one.properties.values.items()}
        for one in payload.metrics
        if one.properties
    }


def test_tags_keep_their_names_times_and_qualities_also_after_a_restart():
    rig = MapperRig(values=True)
    assert rig.put("a", tags(("Temp", 181, True, T - 5, "°C"), ("Speed", 42.5, True, T - 4))) == ""
    assert rig.take()[1] == ("DBIRTH/n/a", {"Temp": (181.0, -5), "Speed": (42.5, -4)})
    assert rig.put("a", tags(("Speed", "n/a", False, T + 1), ("Temp", 181.5, True, T + 2, "°C")), 9) == ""
    expected = {"Speed": {"Quality": 0}, "Temp": {"engUnit": "°C"}}
    assert properties(rig.sent[0][1]) == expected
    assert rig.take() == [("DDATA/n/a", {"Speed": (None, 1), "Temp": (181.5, 2)})]  # a fraction needs no rebirth
    rig.mapper.save(rig.mapper.nodes[NodeId("g", "n")].sources["a"])
    assert rig.restart() == []
    rig.mapper.rebirth(rig.mapper.nodes[NodeId("g", "n")])
    assert properties(rig.sent[1][1]) == expected


def test_each_sample_of_a_message_is_published_once():
    rig = MapperRig(values=True)
    numbers = [1, 2, 3, 2**60, 5, 6]
    assert rig.put("a", {"name": "x", "samples": [[T + at, one] for at, one in enumerate(numbers)][::-1]}) == ""
    finish(rig.mapper.expire_in_steps(3000))
    sent = [(one.timestamp - T, one.value) for _, payload in rig.sent for one in payload.metrics if one.name == "x"]
    assert sorted(sent) == list(enumerate(numbers))
    assert [topic[:6] for topic, _ in rig.sent] == ["NBIRTH", "DBIRTH", "DDATA/", "NBIRTH", "DBIRTH", "DDATA/"]


def test_list_of_2000_tags_is_mapped_and_an_uptime_is_counted():
    rig = MapperRig(values=True)
    assert rig.put("a", tags(*[(f"Line1.Oven.Tag{n}", n, True, 93_012) for n in range(2000)])) == ""
    assert rig.take()[1][1] == {f"Line1.Oven.Tag{n}": (n, 0) for n in range(2000)}
    assert rig.mapper.rejected_times == {"m": 2000}


@pytest.mark.parametrize("values", [True, False])
def test_first_nan_leaves_a_metric_numeric(values):
    rig = MapperRig(values=values)
    for offset, payload in enumerate((b"nan", b"310.5"), 1):
        assert rig.mapper.take(Record(offset, "line/a/data", payload)) == ""
    assert [metrics for _, metrics in rig.take()[1:]] == [{"data": (None, 0)}, {"data": (310.5, int(values))}]


def test_values_that_arrive_in_one_millisecond_keep_their_order_and_get_a_time_each():
    rig = MapperRig(values=True)
    for number in range(3):
        rig.put("a", {"x": number})
    assert [metrics["x"] for _, metrics in rig.take()[1:]] == [(0, 0), (1, 1), (2, 2)]
    rig.restart()
    rig.put("a", {"x": 3}, 1)
    assert rig.take()[-1][1]["x"] == (3, 3)


def test_placeholder_in_a_first_bad_reading_does_not_make_a_metric_text():
    rig = MapperRig(values=True)
    rig.put("a", tags(("Temp", "???", False, T), ("Speed", 1, True, T)))
    assert rig.put("a", tags(("Temp", 21.5, True, T + 1))) == ""
    assert rig.wait()[-1][1]["Temp"] == (21.5, 1)


def test_trial_judges_a_time_as_a_running_gateway_does():
    assert sample(b'{"ts":"2090-01-01T00:00:00Z","x":1}', values=True)["metrics"][0]["timestamp"] == T


@pytest.mark.parametrize("values", [True, False])
def test_time_field_can_be_in_a_top_level_list(values):
    found = sample(b'[{"bt":1767225599,"n":"level","v":2.25}]', time_field="0/bt", values=values)
    assert {one["timestamp"] for one in found["metrics"]} == {T - 1000}


@pytest.mark.parametrize(
    ("documents", "field"),
    [
        ([tags(("Temp", 1))], "values/0/id"),
        ([{"Tag": "O2", "Value": 1}, {"Tag": "CO", "Value": 2}], "Tag"),
        ([{"id": 1, "name": "pump", "value": 1}, {"id": 2, "name": "pump", "value": 2}], None),
    ],
)
def test_mapping_of_an_earlier_release_keeps_its_names_and_notes_mixed_tags(documents, field):
    rig = MapperRig()
    assert not any(rig.put("a", document) for document in documents)
    assert rig.mapper.mixing.get("m") == field
    assert (field or "name") in rig.take()[1][1]


@pytest.mark.parametrize("payload", [b"", b"{}", b"[]", b'{"timestamp":1767225600000,"values":[]}'])
def test_message_without_values_is_no_dead_letter(payload):
    result = sample(payload, values=True)
    assert (result["dead_letter"], result["metrics"]) == (None, [])
    assert sample(b'{"a":' + payload, values=True)["dead_letter"]


def fields(prefix, count):
    return {f"{prefix}{number}": number for number in range(count)}


def test_device_with_ever_new_names_leaves_room_for_the_others():
    rig = MapperRig(max_metrics=1000)
    rig.put("oven", {"x": 1})
    assert "its share of max_metrics = 1000" in rig.put("scanner", fields("lot", 1000))
    assert [rig.put("mixer", fields("m", 80)), rig.put("oven", fields("o", 80))] == ["", ""]


def test_ever_new_devices_leave_room_for_the_known_ones():
    rig = MapperRig(max_metrics=200)
    assert "for known devices" in [rig.put(f"lot{number}", {"x": 1}) for number in range(200)][-1]
    assert rig.put("lot0", {"y": 1}) == ""


def test_returning_device_replaces_those_of_ever_new_topics():
    rig = MapperRig(max_metrics=200)
    for at in (0, 1):
        rig.put("oven", {"x": at}, at=at)
    for number in range(300):
        rig.put(f"lot{number}", {"x": 1}, at=2 + number)
    assert "for known devices" in rig.put("mixer", fields("m", 5), at=400)
    assert rig.put("mixer", fields("m", 5), at=402) == ""
    (node,) = rig.mapper.nodes.values()
    assert [device in node.sources for device in ("oven", "lot0", "lot5", "mixer")] == [True, False, True, True]


def test_new_fields_of_a_large_device_store_only_their_names_and_survive_a_restart():
    rig = MapperRig()
    rig.put("a", fields("old", 200))
    saved = dict(rig.stored)
    rig.put("a", {"x": 1, "old1": 0.5}, at=10)
    rig.put("a", {"x": 2, "": 3}, at=20)
    assert rig.stored == saved | {"mapping change 2": b'["x", "old1"]'}
    rig.take()
    assert rig.restart() == []
    rig.mapper.rebirth(rig.mapper.nodes[NodeId("g", "n")])
    _, (_, birth), history = rig.take()
    assert (birth["x"], birth["old1"], history) == ((2, 20), (0.5, 10), ("DDATA/n/a", {"x": (1, 10)}))
    assert rig.mapper.metric_counts["m"] == len(birth) == 201
    rig.mapper.released(3)
    assert rig.stored.keys() == saved.keys()


def test_large_message_is_taken_in_many_steps():
    record = Record(1, "line/a/data", json.dumps(fields("x", 4000)).encode())
    assert sum(1 for _ in MapperRig(values=True).mapper.take_in_steps(record)) >= 3 * 4000 / 200


def test_stale_metrics_and_devices_are_forgotten_also_after_a_restart():
    rig = MapperRig(silence="never")
    rig.put("a", {"old": 1, "x": 1})
    rig.put("gone", {"x": 1})
    rig.put("a", {"x": 2}, at=5000)
    rig.restart()
    rig.mapper.rebirth(rig.mapper.nodes[NodeId("g", "n")])
    rig.take()
    assert [rig.mapper.forget_stale("other", T + 1), rig.mapper.forget_stale("m", T + 1, "g/other")] == [0, 0]
    assert rig.mapper.forget_stale("m", T + 1) == 2
    assert rig.take() == [("DDEATH/n/gone", {}), ("NBIRTH/n", {}), ("DBIRTH/n/a", {"x": (2, 5000)})]
    rig.restart()
    assert (rig.mapper.metric_counts["m"], list(rig.stored)) == (1, ["mapping source g/n/a"])


def test_device_of_an_input_follows_the_input_and_not_its_silence():
    rig = MapperRig(values=True)
    rig.mapper.input_tags, rig.mapper.is_input_up = {"line/a/data": 2}, lambda topic: True

    def poll(at, *values):
        samples = [
            Sample(name, value, T + at, BAD if value is None else GOOD, "")
            for name, value in zip("xy", values, strict=False)
        ]
        assert rig.put("a", json.loads(payload_of(samples)), at) == ""
        return [topic.partition("/")[0] for topic, _ in rig.take()]

    assert poll(0, 1, 2) == ["NBIRTH", "DBIRTH"]
    assert rig.wait(600_000) == []
    assert poll(600_000, None) == ["DDATA"], "one bad tag"
    assert poll(601_000, None, None) == ["DDATA", "DDEATH", "NDEATH"]
    assert poll(602_000, None, None) == []
    assert poll(603_000, 1, 2) == ["NBIRTH", "DBIRTH"]
    rig.mapper.is_input_up = lambda topic: False  # its process has failed, and could not tell
    assert [topic for topic, _ in rig.wait(700_000)] == ["DDEATH/n/a", "NDEATH/n"]


def test_device_of_an_input_dies_when_its_last_good_tag_turns_bad():
    rig = MapperRig(values=True)
    rig.mapper.input_tags, rig.mapper.is_input_up = {"line/a/data": 2}, lambda topic: True
    rig.put("a", {"x": 1, "y": 2})
    rig.take()
    for at, name, expected in ((1000, "x", ["DDATA"]), (2000, "y", ["DDATA", "DDEATH", "NDEATH"]), (3000, "x", [])):
        assert rig.put("a", json.loads(payload_of([Sample(name, None, T + at, BAD, "")])), at) == ""
        assert [topic.partition("/")[0] for topic, _ in rig.take()] == expected


@pytest.mark.parametrize(("turn_bad", "deaths"), [("x", []), ("xy", ["DDEATH", "NDEATH"])])
def test_good_values_of_an_input_are_published_before_the_bad_ones_of_their_message(turn_bad, deaths):
    rig = MapperRig(values=True)
    rig.mapper.input_tags, rig.mapper.is_input_up = {"line/a/data": 2}, lambda topic: True
    samples = [Sample(name, 5, T, GOOD, "") for name in "xy"]
    samples += [Sample(name, None, T + 10, BAD, "") for name in turn_bad]
    assert rig.put("a", json.loads(payload_of(samples)), 10) == ""
    assert [topic.partition("/")[0] for topic, _ in rig.take()] == ["NBIRTH", "DBIRTH", "DDATA", *deaths]


def test_reload_keeps_the_counts_and_a_due_rebirth_and_applies_the_new_silence():
    rig = MapperRig()
    rig.put("a", {"x": 1})
    rig.put("a", {"y": 1})
    rig.take()
    rig.mapper.configure([mapping_of(ROW | {"name": "new", "silence": 2})])
    assert (rig.mapper.node_counts, rig.mapper.metric_counts) == ({"new": 1}, {"new": 2})
    assert [topic for topic, _ in rig.wait(2000)] == ["NBIRTH/n", "DBIRTH/n/a"]
    assert [topic for topic, _ in rig.wait(2001)] == ["DDEATH/n/a", "NDEATH/n"]


@pytest.mark.parametrize("restarts", [False, True])
def test_silence_counts_from_the_last_message_that_was_not_requeued(restarts):
    rig = MapperRig()
    rig.put("a", 1)
    rig.put("a", 2, 4000)
    rig.put("a", 3, 8000, Origin.REQUEUED)
    if restarts:
        rig.restart()
    finish(rig.mapper.expire_in_steps(60_000))
    assert (rig.sent[-1][0], rig.sent[-1][1].timestamp) == ("NDEATH/n", T + 14_000)
    rig.take()
    rig.restart()
    rig.mapper.rebirth(*rig.mapper.nodes.values())
    assert rig.take() == []


def test_device_dies_in_time_although_the_monotonic_clock_began_again():
    rig = MapperRig()
    rig.put("a", 1, HOUR)
    rig.mapper.now = 0
    rig.restart()
    assert rig.wait(10_001)[-1][0] == "NDEATH/n"


def test_only_data_of_metrics_that_keep_repeating_is_cyclic():
    rig, cyclic = MapperRig(), []
    for at in (0, 0, 0, 1000, 2000, 3000, 4000, 5000, 11_000, 17_001, 18_000):
        rig.put("a", 1, at)
        cyclic += [at] if rig.mapper.took_cyclic else []
    assert cyclic == [5000, 11_000]


def test_displaced_node_frees_its_share_and_publishes_nothing():
    rig = MapperRig(node="{2}", max_nodes=1, max_metrics=1)
    rig.put("a", 1)
    rig.put("a", 2)
    rig.take()
    rig.real.add("g/a")
    assert (rig.wait(HOUR), rig.stored, rig.mapper.unsaved) == ([], {}, set())
    assert rig.put("b", 1) == ""


def test_returning_node_replaces_the_oldest_that_sent_only_once():
    rig = MapperRig(node="{2}", max_nodes=12)
    for number in range(12):
        rig.put(f"lot{number}", 1, number)
    assert [bool(rig.put("mixer", 1, 20)) for _ in range(2)] == [True, False]
    assert [NodeId("g", name) in rig.mapper.nodes for name in ("lot0", "lot1")] == [False, True]


def test_forgetting_is_limited_to_one_device_and_first_publishes_waiting_values():
    rig = MapperRig()
    for device, document, at in [("ab", {"x": 1}, 0), ("a", {"x": 1}, 0), ("a", {"y": 7}, 1), ("a", {"x": 2}, 2)]:
        rig.put(device, document, at)
    assert rig.mapper.forget_stale("m", T + 2, "g/n/a") == 1
    assert (7, 1) in [metrics.get("y") for _, metrics in rig.take()]
    assert rig.mapper.metric_counts == {"m": 2}


def test_lists_of_changes_are_deleted_only_when_released():
    rig = MapperRig()
    for document in (fields("old", 101), {"x": 1}, {"y": 1}):
        rig.put("a", document)
    rig.mapper.released(2)
    assert list(rig.stored)[1:] == ["mapping change 3"]


def test_whole_float_keeps_an_integer_metric_and_a_negative_fraction_changes_it():
    rig = MapperRig()
    assert [rig.put("a", value, at) for at, value in enumerate([1, 2.0, -0.5])] == [""] * 3
    assert rig.wait()[2:] == [("DDATA/n/a", {"data": (2, 1)}), ("NBIRTH/n", {}), ("DBIRTH/n/a", {"data": (-0.5, 2)})]


def test_waiting_integer_that_a_double_cannot_hold_is_published_before_the_type_changes():
    rig = MapperRig()
    for at, document in enumerate([{"x": 1}, {"y": 2**60 + 1}, {"y": 0.5}]):
        rig.put("a", document, at)
    assert [metrics["y"] for _, metrics in rig.wait() if "y" in metrics] == [(2**60 + 1, 1), (0.5, 2)]


def test_delayed_rebirth_has_a_utc_time_and_omits_dead_devices():
    rig = MapperRig()
    for device, document, at in [("dead", 1, 0), ("a", 1, 9000), ("a", {"y": 1}, 11_000)]:
        rig.put(device, document, at)
    rig.take()
    finish(rig.mapper.expire_in_steps(12_000))
    assert [(topic, payload.timestamp - T) for topic, payload in rig.sent] == [
        ("NBIRTH/n", 11_500),
        ("DBIRTH/n/a", 11_500),
    ]


def test_reading_dated_before_the_death_of_its_device_is_current():
    rig = MapperRig(time_field="ts")
    rig.put("a", {"x": 1, "ts": T - HOUR})
    rig.put("a", {"x": 2, "ts": T - HOUR + 20_000}, 20_000)
    assert rig.take()[-1] == ("DBIRTH/n/a", {"x": (2, 20_000 - HOUR)})


def test_name_of_the_session_number_is_reserved_only_at_a_node():
    assert [bool(sample(b'{"bdSeq":1}', node="{2}", device=device)["dead_letter"]) for device in ("", "d")] == [
        True,
        False,
    ]


def test_warning_of_mixed_tags_lasts_until_the_mapping_uses_the_reader():
    rig = MapperRig()
    rig.put("a", tags(("Temp", 1)))
    for values in (False, True):
        rig.mapper.configure([mapping_of(ROW | {"values": values})])
        assert bool(rig.mapper.mixing) != values


def test_device_dies_after_each_of_its_silences():
    rig = MapperRig()
    for at in (0, 20_000):
        rig.put("a", {"x": 1}, at)
        assert [topic for topic, _ in rig.wait(at + 10_000)] == ["NBIRTH/n", "DBIRTH/n/a"]
        assert [topic for topic, _ in rig.wait(at + 10_001)] == ["DDEATH/n/a", "NDEATH/n"]


def test_value_that_waits_for_a_rebirth_is_published_before_its_device_dies():
    rig = MapperRig()
    rig.put("a", {"x": 1})
    rig.put("a", {"y": 2}, 1)
    rig.take()
    rig.mapper.configure([])
    assert rig.take() == [
        ("NBIRTH/n", {}),
        ("DBIRTH/n/a", {"x": (1, 0), "y": (2, 1)}),
        ("DDEATH/n/a", {}),
        ("NDEATH/n", {}),
    ]
    assert rig.stored == {}


@pytest.mark.parametrize(("change", "real"), [({"topic": "hall/+"}, ""), ({"node": "other"}, ""), ({}, "g/n")])
def test_restart_deletes_a_stored_device_that_is_no_longer_produced(change, real):
    rig = MapperRig()
    rig.put("a", 1)
    rig.rows, rig.real = [mapping_of(ROW | change)], {real}
    assert (rig.restart(), rig.stored, rig.mapper.nodes) == ([], {}, {})


@pytest.mark.parametrize(
    "act",
    [
        pytest.param(lambda mapper: mapper.rebirth(*mapper.nodes.values()), id="request"),
        pytest.param(lambda mapper: finish(mapper.expire_in_steps(3000)), id="due rebirth"),
        pytest.param(lambda mapper: mapper.forget_stale("m", T + 1), id="forgetting"),
    ],
)
def test_nothing_is_published_in_the_name_of_a_real_node(act):
    rig = MapperRig()
    rig.put("a", {"x": 1})
    rig.put("a", {"y": 1}, 1)
    rig.take()
    rig.real.add("g/n")
    act(rig.mapper)
    assert "belongs to a real edge node" in rig.put("a", {"x": 2})
    assert (rig.take(), rig.stored) == ([], {})


def test_device_that_returns_with_a_new_field_waits_for_the_rebirth_of_its_node():
    rig = MapperRig()
    rig.put("a", {"x": 1})
    rig.put("b", {"x": 1}, 9000)
    rig.wait(10_500)
    for at in (11_000, 11_001):
        rig.put("a", {"x": at, "y": 1}, at)
    assert rig.take() == []
    assert [topic for topic, _ in rig.wait(14_000)] == ["NBIRTH/n", "DBIRTH/n/a", "DBIRTH/n/b", "DDATA/n/a"]


def test_silent_node_without_devices_only_dies():
    rig = MapperRig(node="{2}", device="")
    rig.put("a", 1)
    assert [topic for topic, _ in rig.wait(HOUR)] == ["NBIRTH/a", "NDEATH/a"]


def test_forgotten_device_does_not_die_again_at_the_end_of_its_silence():
    rig = MapperRig()
    rig.put("a", 1)
    rig.put("b", 1, 5000)
    rig.mapper.forget_stale("m", T + 1)
    rig.take()
    assert (rig.wait(12_000), list(rig.stored)) == ([], ["mapping source g/n/b"])


def test_long_series_is_published_in_parts(monkeypatch):
    monkeypatch.setattr("gateway.broker.services.mapping.mapper.DATA_METRICS", 2)
    rig = MapperRig(values=True)
    rig.put("a", {"name": "x", "samples": [[T + n, n] for n in range(6)]})
    assert [[one.value for one in payload.metrics] for _, payload in rig.sent[1:]] == [[0], [1, 2], [3, 4], [5]]


@pytest.mark.parametrize(("limit", "values"), [("METRICS_MAX", False), ("READ_METRICS_MAX", True)])
def test_metrics_of_a_device_are_limited_over_all_its_messages(monkeypatch, limit, values):
    monkeypatch.setattr(f"gateway.broker.services.mapping.mapper.{limit}", 2)
    rig = MapperRig(values=values)
    rig.put("a", {"x": 1})
    assert rig.put("a", {"y": 1, "z": 1}) == "metric 'z': a node or device can have at most 2 metrics"


@pytest.mark.parametrize(("name", "is_refused"), [("ä" * 128, False), ("ä" * 128 + "a", True)], ids=["256", "257"])
def test_names_and_ids_have_at_most_256_bytes(name, is_refused):
    rig = MapperRig()
    assert ["256 bytes" in fault for fault in (rig.put(name, 1), rig.put("a", {name: 1}))] == [is_refused] * 2


@pytest.mark.parametrize(("arrival", "time"), [(5010, 5010), (4001, 5001), (4000, 4000)])
def test_undated_value_is_moved_behind_the_last_one_by_at_most_a_second(arrival, time):
    rig = MapperRig(values=True)
    rig.put("a", {"x": 1}, 5000)
    rig.put("a", {"x": 2}, arrival)
    assert rig.take()[-1] == ("DDATA/n/a", {"x": (2, time)})


def test_null_stays_null_in_a_text_metric():
    assert [one["value"] for one in sample(b'{"a":null}', types={"a": "String"})["metrics"]] == [None]


def test_message_without_its_time_field_is_refused():
    assert sample(b'{"a":1}', time_field="ts")["dead_letter"] == "it has no time field 'ts'"


def test_waiting_values_that_fit_a_new_type_share_one_rebirth():
    rig = MapperRig()
    for at, document in enumerate([{"x": 1}, {"y": 1}, {"y": None}, {"y": 0.5}]):
        rig.put("a", document, at)
    assert [topic for topic, _ in rig.wait()[2:]] == ["NBIRTH/n", "DBIRTH/n/a", "DDATA/n/a"]


def test_metric_stored_without_an_arrival_is_as_old_as_its_value():
    rig, key = MapperRig(time_field="ts"), "mapping source g/n/a"
    rig.put("a", {"x": 1, "ts": T})
    state = json.loads(rig.stored[key])
    del state["arrived"]
    rig.stored[key] = json.dumps(state).encode()
    rig.restart()
    assert [rig.mapper.forget_stale("m", before) for before in (T, T + 1)] == [0, 1]


@pytest.mark.parametrize(
    ("payload", "hints", "metrics"),
    [
        (b'{"meter_id":"m1","kwh":5}', b'{"by":"meter_id"}', {"m1/meter_id": GOOD, "m1/kwh": GOOD}),
        (b"5", b'{"login":"left"}', {"left/data": GOOD}),
        (b"OVER", b'{"words":["data"]}', {"data": 64}),
        (b"", b'{"ended":["data"]}', {"data": BAD}),
    ],
)
def test_mapping_of_values_follows_the_hints(payload, hints, metrics):
    mapper = MapperRig(values=True).mapper
    record = Record(1, "line/a/data", payload, arrived=T, clock="synchronised", hints=hints)
    (samples,) = finish(mapper._read(mapper.targets.of(record.topic), record, T)).rounds
    assert {name: sample.quality for name, sample in samples.items()} == metrics
