"""A collector of values gets Sparkplug named by the birth of its time, as the same points that decoded topics give."""

import json
import random

import pytest

from gateway.broker.core.log import quota_shares
from gateway.broker.core.model import quota
from gateway.broker.core.sparkplug import births
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.decoded.decoder import Shape
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, Stamp
from gateway.common.base.value_options import DEFAULTS
from gateway.values.reader import read
from sparkplug._cache.stored_message import Record
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PropertySet, PropertyValue
from sparkplug.payload import encode
from tests.support.core.core_rig import connect, core_of
from tests.support.core.pressure_rig import break_reads
from tests.support.sparkplug.messages import T0, data, dbirth, metric, nbirth, ndeath, rich_metrics, topic
from tests.support.sparkplug.named_values_rig import NamedValuesRig
from tests.support.sparkplug.value_rig import StreamDecoder
from tests.support.value_forms import as_lines
from tests.unit.gateway.broker.core.known_state import reload_with

SCALARS = [
    (DataType.Int8, -128),
    (DataType.Int16, -2),
    (DataType.Int32, -(2**31)),
    (DataType.Int32, 2**31 - 1),
    (DataType.Int64, -(2**63)),
    (DataType.Int64, 2**53 + 1),
    (DataType.UInt8, 255),
    (DataType.UInt16, 65_535),
    (DataType.UInt32, 2**32 - 1),
    (DataType.UInt64, 2**64 - 1),
    (DataType.Float, 0.1),
    (DataType.Float, 3.4e38),
    (DataType.Float, float("nan")),
    (DataType.Double, 1 / 3),
    (DataType.Double, float("-inf")),
    (DataType.Double, 5.0),
    (DataType.Boolean, True),
    (DataType.Boolean, False),
    (DataType.String, 'a "b"\n€'),
    (DataType.Text, "x" * 20_000),
    (DataType.DateTime, T0),
    (DataType.UUID, ""),
    (DataType.Double, None),
]


def decoded_lines(messages):
    """Return the points of a collector of decoded topics."""
    decoder, lines = StreamDecoder(Shape("uns", True, 128)), b""
    for offset, (name, payload) in enumerate(messages, 1):
        for output in decoder.decode(Record(offset, name, payload, T0)).outputs:
            lines += as_lines(output.topic, read(output.topic, output.payload, T0).values, offset)
    return lines.decode().splitlines()


def scalars(named=True, **properties):
    given = PropertySet({key: PropertyValue(*value) for key, value in properties.items()}) if properties else None
    return [
        Metric(
            f"a b/m#{n}" if named else None,
            n + 1,
            T0 + n if n % 2 else None,
            datatype,
            value,
            False,
            False,
            value is None,
            None,
            given,
        )
        for n, (datatype, value) in enumerate(SCALARS)
    ]


def ddata(seq, metrics, with_datatypes=False):
    return topic("DDATA", "d"), encode(Payload(T0 + seq, metrics, seq), with_datatypes=with_datatypes)


def test_scalars_give_the_points_of_decoded_topics_without_the_full_decoder():
    messages = [
        nbirth(),
        dbirth(T0, 1, metrics=scalars(engUnit=(DataType.String, "°C"), other=(DataType.Boolean, True))),
        ddata(2, scalars(False)),
        ddata(3, scalars(False, Quality=(DataType.Int32, 500), engUnit=(DataType.String, "K")), True),
        ddata(4, scalars(Quality=(DataType.Int32, 0))),
        ndeath(),
    ]
    plant = NamedValuesRig()
    conversion_of(core_of(plant.b)).naming.decode = None
    plant.send(*messages)
    lines = plant.lines()
    assert lines == decoded_lines(messages)
    assert len(lines) > 4 * len(SCALARS)


def test_templates_arrays_and_data_sets_give_the_points_of_decoded_topics():
    metrics = [*rich_metrics(), Metric("list", datatype=DataType.FloatArray, value=[0.1, 2.0])]
    messages = [nbirth(metrics=metrics), (topic("NDATA"), encode(Payload(T0 + 1, metrics[1:], 1)))]
    plant = NamedValuesRig()
    plant.send(*messages)
    lines = plant.lines()
    assert lines == decoded_lines(messages)
    assert sum("metric=axis\\ 1/x " in line or "metric=list/1 " in line for line in lines) == 4


def test_damaged_payloads_give_the_same_values_on_both_paths():
    chance, plant = random.Random(1), NamedValuesRig()
    start = [nbirth(), dbirth(T0, 1, metrics=scalars()[:19])]
    plant.send(*start)
    known = len(plant.lines())
    for seq in range(2, 200):
        name, payload = ddata(seq, chance.sample(scalars(False, engUnit=(DataType.String, "K"))[:19], 3))
        damaged = bytearray(payload)
        damaged[chance.randrange(8, len(payload) - 3)] = chance.randrange(256)
        plant.send((name, bytes(damaged)))
        expected = [line.rpartition(" ")[0] for line in decoded_lines([*start, (name, bytes(damaged))])[known:]]
        found = [line.rpartition(" ")[0] for line in plant.lines() if " payload" not in line]
        assert [line for line in found if "metric=" in line] == [line for line in expected if "metric=" in line]


def swap_aliases(plant):
    plant.send(nbirth(metrics=[metric("a", 1, 1), metric("b", 2, 2)]), data(T0 + 1, 1, 3))
    plant.send(nbirth(T0 + 2, metrics=[metric("a", 2, 4), metric("b", 1, 5)]), data(T0 + 3, 1, 6))
    return ["a=1", "b=2", "a=3", "a=4", "b=5", "b=6"]


@pytest.mark.parametrize("event", ["restart", "births deleted", "payloads freed"])
def test_data_is_named_by_the_birth_of_its_time(event):
    plant = NamedValuesRig()
    expected = swap_aliases(plant)
    plant.b.advance(5000)
    core = core_of(plant.b)
    (source,) = core.nodes.superseded
    if event == "restart":
        plant.restart()
    elif event == "births deleted":
        births.delete_oldest(core, source, plant.b.now)
    else:
        source.births[0].payload = b""
    assert plant.values() == expected


def test_replaced_birth_does_not_stand_in_for_its_deleted_successor():
    plant = NamedValuesRig()
    expected = swap_aliases(plant)
    core = core_of(plant.b)
    (source,) = core.nodes.superseded
    births.delete_oldest(core, source, plant.b.now)
    assert plant.values() == expected  # the first birth has passed through the queue
    plant.send(data(T0 + 9000, 2, 7), nbirth(T0 + 9001, metrics=[metric("c", 1, 8)]))
    births.delete_oldest(core, source, plant.b.now)
    assert plant.values() == ["error", "c=8"]


def test_dropped_birth_of_a_priority_queue_ends_the_stand_in():
    plant = NamedValuesRig(mqueue_priorities=[("spBv1.0/#", 9)])
    expected = swap_aliases(plant)
    core = core_of(plant.b)
    (source,) = core.nodes.superseded
    births.forget_source(core, source, plant.b.now)
    assert plant.values() == expected
    plant.send(data(T0 + 9000, 2, 7))
    session = core.sessions["historian"]
    (queue,) = [backlog for backlog in session.backlogs() if backlog.count and backlog is not session.backlog]
    core.counters.drop(queue.sid, "evicted")
    assert plant.values() == ["error"]


def test_data_is_named_after_its_birth_was_evicted_from_the_queue():
    plant = NamedValuesRig(filters=["spBv1.0/+/NDATA/#"])  # so the queue has no birth
    swap_aliases(plant)
    plant.b.advance(5000)
    plant.restart()
    assert plant.values() == ["a=3", "b=6"]


def test_backlog_from_before_a_rebirth_keeps_its_names_over_a_restart():
    plant = NamedValuesRig()
    plant.send(nbirth(metrics=[metric("a", 1, 1), metric("b", 2, 2)]), data(T0 + 1, 1, 3))
    plant.node.drop()
    plant.node = connect(plant.b, "node", clean=True, expiry=0)
    plant.send(nbirth(T0 + 9000, bd_seq=1, metrics=[metric("a", 2, 4), metric("b", 1, 5)]), data(T0 + 2, 2, 6))
    plant.b.advance(5000)
    plant.restart()
    assert plant.values()[-1] == "a=6"


@pytest.mark.parametrize("seq", [1, 7])
@pytest.mark.parametrize("restarts", [False, True])
def test_no_birth_stands_in_for_a_late_one_that_has_made_room(seq, restarts):
    plant = NamedValuesRig(store_bytes_max=1 << 30)
    plant.send(nbirth(T0 + 9000, bd_seq=1, metrics=[metric("a", 2, 4), metric("b", 1, 5)]))
    plant.send(nbirth(metrics=[metric("a", 1, 1), metric("b", 2, 2)]), data(T0 + 2, seq, 6))
    core = core_of(plant.b)
    assert core.nodes.with_late_births
    free = quota_shares.share_bytes(core, quota.BIRTHS) - core.quota.births.used
    assert births.make_room(core, core.nodes.source_of("spBv1.0/g/NBIRTH/other"), free + 1, plant.b.now)
    plant.b.advance(60_000)
    if restarts:
        plant.restart()
    assert plant.values()[-1] == "error"


def test_data_waits_for_a_first_birth_that_follows_it():
    plant = NamedValuesRig()
    plant.send(data(T0, 5, 7))
    assert plant.values() == []
    plant.send(nbirth())
    assert plant.values() == ["speed=7", "speed=10"]


def test_metrics_with_their_own_names_and_types_need_no_birth_and_others_are_counted():
    plant = NamedValuesRig()
    plant.send(nbirth(), ddata(1, [metric("own", None, 1)], True))
    plant.send((topic("NDATA"), encode(Payload(T0, [metric("new", None, 2), metric(None, 1, 3)], 2))))
    assert (plant.values(), core_of(plant.b).counters.values_unconverted) == (
        ["speed=10", "own=1", "speed=3", "new=2"],
        0,
    )
    plant.send((topic("NDATA"), encode(Payload(T0, [metric(None, 9, 4), metric(None, 1, 5)], 3))))
    assert (plant.values(), core_of(plant.b).counters.values_unconverted) == (["speed=5", "error"], 1)
    assert plant.asked == ["g/e"] * 3  # each message has a metric that no birth defines


def test_message_without_names_is_a_gap_in_the_report_and_a_command_is_not_queued():
    plant = NamedValuesRig()
    outcomes = core_of(plant.b).outcomes
    outcomes.on = True
    plant.send(nbirth(), (topic("NCMD"), encode(Payload(T0, [metric("speed")]))), data(T0 + 1, 1, 5, alias=9))
    assert len(plant.payloads()) == 2
    assert [(loss.cause, loss.count) for loss in outcomes.losses] == [("refused", 1)]


def test_a_birth_whose_json_exceeds_the_gateways_limit_arrives_as_values():
    plant = NamedValuesRig(JSON_VALUES)
    plant.send(nbirth(metrics=[metric(f"Line 1/Oven/Zone {alias}", alias) for alias in range(1, 9001)]))
    collector = connect(plant.b, "historian", expiry=10**6)
    for _ in range(100):  # it is converted in steps
        plant.b.advance(1)
    payload = collector.take().payload
    assert len(payload) > core_of(plant.b).limits.max_packet_bytes
    assert len(json.loads(payload)["metrics"]) == 9000


@pytest.mark.parametrize("qos", [0, 1])
@pytest.mark.parametrize("unnamed", [[], [metric(None, 99)]])
def test_values_over_a_collectors_own_limit_are_one_gap(qos, unnamed):
    plant = NamedValuesRig(JSON_VALUES)
    outcomes = core_of(plant.b).outcomes
    outcomes.on = True
    collector = connect(plant.b, "historian", expiry=10**6, maximum_packet_size=500)
    collector.subscribe("#", qos=qos)
    message = topic("NDATA"), encode(Payload(T0, [metric(None, 1, value) for value in range(10)] + unnamed, 1))
    plant.send(nbirth(), message)
    plant.b.advance(10_000)
    assert collector.take_all()[-1].payload == message[1]
    assert [(loss.cause, loss.count) for loss in outcomes.losses] == [("refused", 1)]
    assert core_of(plant.b).counters.values_unconverted == 1


def test_message_without_names_is_one_gap_if_a_crash_repeats_it():
    plant = NamedValuesRig()
    plant.send(nbirth(), data(T0 + 1, 1, 5, alias=9))
    plant.b.advance(60_000)
    before = core_of(plant.b).outcomes
    before.on = True
    collector = connect(plant.b, "historian", expiry=10**6)
    collector.take()
    collector.expect("PUBLISH")
    plant.b.advance(1000)
    plant.restart()
    after = core_of(plant.b).outcomes
    after.on = True
    assert "error" in plant.values()
    assert sum(loss.count for loss in before.losses + after.losses if loss.cause == "refused") == 1


def test_gap_of_each_message_without_names_is_stored_with_the_next_commit():
    plant = NamedValuesRig()
    outcomes = core_of(plant.b).outcomes
    outcomes.on = True
    plant.send(nbirth(), data(T0 + 1, 1, 5, alias=9))
    plant.payloads()
    outcomes.urgent = False  # as after a commit
    plant.send(data(T0 + 2, 2, 6, alias=9))
    plant.payloads()
    assert outcomes.urgent


def test_rejected_time_gives_way_to_the_arrival_and_samples_stay_apart():
    plant = NamedValuesRig()
    samples = [metric(None, 1, value, T0 // 1000) for value in (1, 1, 2)]
    plant.send(nbirth(), (topic("NDATA"), encode(Payload(T0, samples, 1))))
    plant.b.advance(60_000)
    times = {int(line.split()[-1]) for line in plant.lines()[1:]}
    assert (len(times), {time // 10**6 for time in times}) == (3, {T0})


@pytest.mark.parametrize(
    ("denied", "expected"), [("uns/g/e/_/a", ["b=2", "b=5", "b=6"]), ("spBv1.0/g/NBIRTH/e", ["error", "error"])]
)
def test_denied_metric_or_birth_is_not_revealed(denied, expected):
    plant = NamedValuesRig(acl=Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, denied)], [], {}))
    swap_aliases(plant)
    assert plant.values() == expected


def test_decoded_topics_do_not_repeat_the_values():
    plant = NamedValuesRig(decoded_prefix="uns", filters=["spBv1.0/g/#", "uns/#"])
    for group in ("g", "other"):
        plant.b.router.port(StreamPort).publish(f"uns/{group}/e/_/speed", b"1", False, plant.b.now)
    plant.b.pump()
    assert [line.split(",")[1] for line in plant.lines()] == ["topic=uns/other/e/_/speed"]


def test_json_collector_gets_values_only_if_it_is_declared_so():
    released, new = NamedValuesRig(JSON_VALUES, sparkplug=False), NamedValuesRig(JSON_VALUES)
    for plant in (released, new):
        plant.send(nbirth(), data(T0 + 1, 1, 7, historical=True))
    assert released.payloads()[1] == data(T0 + 1, 1, 7, historical=True)[1]
    assert json.loads(new.payloads()[1])["metrics"] == [
        {
            "name": "speed",
            "datatype": "Int32",
            "value": 7,
            "timestamp": T0 + 1,
            "quality": 192,
            "unit": None,
            "historical": True,
        }
    ]


@pytest.mark.parametrize("births_stored", [True, False])
async def test_resent_copies_give_the_points_of_their_originals(births_stored):
    plant = NamedValuesRig(log_keep_bytes=10**7)
    unit = PropertySet({"engUnit": PropertyValue(DataType.String, "K")})
    plant.send(nbirth(metrics=[Metric("speed", 1, T0, DataType.Int32, 1, properties=unit)]))
    plant.lines()
    plant.b.advance(5000)
    plant.send(data(T0 + 1, 1, 2), data(T0 // 1000, None, 3), ("line/a", b"1"), ("line/a", b"1"))
    plant.send(("line/retained", b"1"), retain=True)
    swap_aliases(plant)
    originals = plant.lines()
    plant.b.advance(5000)
    core = core_of(plant.b)
    if not births_stored:
        births.delete_oldest(core, core.nodes.superseded[0], plant.b.now)
    await plant.resend(T0 + 1000)
    plant.b.advance(5000)
    plant.restart()
    assert plant.lines() == originals
    assert len(set(originals)) == 11


async def test_births_stay_until_the_copies_that_need_them_are_delivered():
    plant = NamedValuesRig(log_keep_bytes=10**7, filters=["spBv1.0/+/NDATA/#"])
    swap_aliases(plant)
    originals = plant.lines()
    await plant.resend()
    plant.b.limits.log_keep_bytes = 0
    plant.b.advance(5000)
    plant.restart()
    plant.b.advance(5000)
    assert plant.lines() == originals
    plant.b.advance(120_000)
    assert core_of(plant.b).nodes.copies_since == 0


def test_large_message_is_converted_over_several_ticks():
    plant = NamedValuesRig(JSON_VALUES)
    metrics = [Metric(name=f"m{number}", datatype=DataType.Int32, value=number) for number in range(3000)]
    plant.send(("spBv1.0/g/NBIRTH/e", encode(Payload(timestamp=T0, seq=0, metrics=metrics))))
    collector = connect(plant.b, "historian", expiry=10**6)
    assert core_of(plant.b).counters.sent_qos1 == 0
    for _ in range(20):
        plant.b.advance(1)
    assert [row["value"] for row in json.loads(collector.take().payload)["metrics"]] == list(range(3000))


def test_invalid_topic_is_kept_whole_and_a_state_gives_no_row():
    plant = NamedValuesRig()
    plant.send(("spBv1.0/STATE/scada", b"{}"), ("spBv1.0/g/OTHER/e", b"1"))
    [line] = plant.lines()
    assert "no valid Sparkplug topic" in line


def test_collector_of_plain_lines_never_gets_raw_sparkplug():
    plant = NamedValuesRig()
    reload_with(plant.b, declared=[Collector("historian", "historian", (), stamp=Stamp(LINE_VALUES, values=DEFAULTS))])
    plant.send(nbirth())
    assert plant.values() == ["error"]


@pytest.mark.parametrize("unreadable_s", [14, 200])
def test_messages_recovered_from_a_bad_sector_give_the_same_points(unreadable_s):
    healthy, plant = NamedValuesRig(), NamedValuesRig()
    swap_aliases(healthy)
    swap_aliases(plant)
    bad_rows = break_reads(plant.b)
    bad_rows.add(sorted(plant.b.store.segments)[1])
    collector, lines = connect(plant.b, "historian", expiry=10**6), []
    for _ in range(unreadable_s):
        plant.b.advance(1000)
        lines += b"".join(packet.payload for packet in collector.take_all()).decode().splitlines()
    collector.disconnect()
    bad_rows.clear()
    for _ in range(10):
        plant.b.advance(1000)
    recovered = plant.lines()
    assert len(recovered) == 1
    assert sorted(lines + recovered) == sorted(healthy.lines())
