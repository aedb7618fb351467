"""Individual cases of distinguishing live data from a backlog. tests/property/sparkplug/test_sparkplug_model.py
combines them.
"""

import pytest

from gateway.broker.core.model import sparkplug_nodes
from gateway.broker.core.model.sparkplug_nodes import BORN, DIED, DOUBT, EARLY, FILLED, GAP, LEFT, STALE_DEATH, Node
from gateway.broker.core.sparkplug import order
from gateway.broker.core.sparkplug.order import JITTER_MS, PACE_MS, RESUME_MS, is_ahead, is_resuming
from gateway.broker.features.bridge_port import BridgePort
from gateway.common.base.ingest_properties import UNSURE
from sparkplug.model import Payload
from sparkplug.payload import encode
from tests.support.core.core_rig import core_of
from tests.support.core.memory import UTC_OFFSET_MS
from tests.support.sparkplug.memory_plant import TOPIC, SparkplugRig, T, late
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, ndeath, payload
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import jump, with_fields

HOUR = 3_600_000


def reconnected(time=T + 60_000):
    plant = SparkplugRig()
    plant.born(0, T)
    plant.say("NDATA", data(1, time=T + 1), 1)
    plant.edge.drop()
    plant.collector.take()
    plant.come(1)
    plant.born(1, time)
    return plant


@pytest.mark.parametrize("qos", [0, 1])
def test_data_stays_live_after_a_clock_step_with_or_without_a_birth(qos):
    plant = reconnected()
    assert late(plant.say("NDATA", data(1, time=T + 60_001), qos)) == "0"
    assert late(plant.say("NBIRTH", nbirth(1, 0, T - HOUR), qos)) == "0"
    assert late(plant.say("NDATA", data(1, time=T - HOUR), qos)) == "0"
    assert late(plant.say("NDATA", data(2, time=T - HOUR + 1), qos)) == "0"
    assert late(plant.say("NDATA", data(3, time=T - 2 * HOUR), qos)) == "0"


@pytest.mark.parametrize("first", [1, 2, 200])
@pytest.mark.parametrize("born", [T + 60_000, T - HOUR])
def test_backlog_is_marked_late_and_causes_no_gap_regardless_of_seq_and_clock(first, born):
    plant = reconnected(born)
    flags = {late(plant.say("NDATA", data((first + n) % 256, n, T + 10 + n), 1)) for n in range(300)}
    assert (flags, late(plant.say("NDATA", data(1, time=born + 1), 1))) == ({"1"}, "0")
    assert sparkplug_nodes.GAP not in [kind for kind, *_ in plant.events()]


def test_dup_flag_takes_precedence_over_seq_and_timestamp():
    plant = reconnected()
    plant.edge.publish(TOPIC.format("NDATA"), data(1, 5, T + 60_001), qos=1, pid=9, dup=True)
    assert late(plant.collector.take()) == "1"


def test_suspected_backlog_becomes_live_once_it_advances_in_real_time():
    plant, flags = reconnected(), []
    for n in range(PACE_MS // 1000 + 2):
        flags.append(late(plant.say("NDATA", data(1 + n, time=T - HOUR + 1000 * n), 1)))
        plant.broker.advance(1000)
    assert "".join(flags) == "1111100"


def test_ambiguous_birth_blocks_commands_until_the_requested_rebirth():
    plant = reconnected()
    plant.edge.subscribe(TOPIC.format("NCMD"))
    port = plant.broker.router.port(BridgePort)
    assert late(plant.say("NBIRTH", nbirth(1, 0, T + 30_000), 1)) == "1"
    assert late(plant.say("NDATA", data(1, time=T + 30_001), 1)) == "1"
    assert plant.node.in_doubt and not port.command("g/e", TOPIC.format("NCMD"), b"x", plant.broker.now)
    plant.node.rebirth_requested = True
    assert late(plant.say("NBIRTH", nbirth(1, 0, T + 30_002), 1)) == "0"
    assert not plant.node.in_doubt and port.command("g/e", TOPIC.format("NCMD"), b"x", plant.broker.now)


@pytest.mark.parametrize("finished", [False, True])
def test_backlog_dependency_on_an_earlier_birth_is_restored_after_a_restart(finished):
    plant = reconnected()
    since = plant.node.late_sequence.since_offset
    plant.say("NDATA", data(1, time=T + 60_001) if finished else data(2, time=T + 2), 1)
    plant.broker.crash()
    assert (plant.node.late_sequence.since_offset == since) is not finished


def test_each_session_reports_early_data_once_and_with_utc_times():
    plant = SparkplugRig()
    for bd_seq in (0, 1):
        first = plant.broker.now + UTC_OFFSET_MS
        for seq in (7, 8):
            plant.say("NDATA", data(seq))
            plant.broker.advance(100)
        assert [(event.kind, event.at) for event in plant.broker.router.port(BridgePort).take_events()] == [
            (EARLY, first)
        ]
        assert plant.node.early_at == first
        plant.born(bd_seq)
        assert plant.node.last_heard_utc == first + 200
        plant.edge.disconnect()
        assert plant.events() == [(LEFT, {"is_clean_disconnect": True})]
        plant.come(1)


def test_gap_is_filled_by_its_last_message_whatever_an_earlier_birth_left_open():
    plant = SparkplugRig()
    plant.born()
    plant.say("NDATA", data(9, time=T + 9))
    plant.born(0, T + 10)
    for seq, expected in ((3, [(GAP, {"missing_messages": 2})]), (2, []), (1, [(FILLED, {})])):
        plant.say("NDATA", data(seq, time=T + 10 + seq))
        assert plant.events() == expected


def test_end_of_an_earlier_connection_does_not_end_the_node():
    plant = SparkplugRig()
    plant.born()
    old = plant.edge
    plant.come(1, name="new")
    plant.born(1, T + 10)
    old.disconnect()
    assert (late(plant.say("NDATA", data(1))), plant.events()) == ("0", [])


@pytest.mark.parametrize(("current", "retransmitted"), [(5, 4), (0, 255)])
def test_birth_from_before_the_will_is_old_also_across_the_wraparound(current, retransmitted):
    plant = SparkplugRig()
    plant.come(current, name="plc")
    plant.born(current)
    assert late(plant.say("NBIRTH", nbirth(retransmitted, 0, T + 5), 1)) == "1"
    assert plant.node.bd_seq == current


def test_birth_resets_what_was_learnt_about_the_last_session():
    plant = reconnected()
    flags = ("in_sequence", "in_doubt", "rebirth_requested", "advances_seq", "born_dup", "reconnected")
    late_flags = ("is_arriving", "may_be_live", "may_have_current_birth")
    node = changed(plant.node, dated_at=5, dead_bd_seq=0, **dict.fromkeys(flags, True))
    changed(node.late_sequence, **dict.fromkeys(late_flags, True))
    now = plant.broker.now
    plant.born(1, T + HOUR)
    assert [name for name in flags if getattr(node, name)] == []
    assert [name for name in late_flags if getattr(node.late_sequence, name)] == []
    assert (node.dated_at, node.dead_bd_seq, node.born_at, node.skew) == (0, -1, now, T + HOUR - now)


def test_nodes_clock_is_known_by_its_fastest_message_until_it_is_set_back():
    node = changed(Node("g", "e"), birth_timestamp=9000)
    for timestamp, now, skew in ((9100, 100, 9000), (9200, 700, 9000), (9900, 800, 9100), (2900, 900, 2000)):
        order.in_order(node, False, timestamp, now)
        assert (node.skew, node.dated_at) == (skew, now)
    order.in_order(node, True, 5, 950)
    assert node.birth_timestamp == 2900
    assert [is_ahead(node, 3000 + JITTER_MS + more, 1000) for more in (0, 1)] == [False, True]


def test_backlog_is_expected_for_a_minute_or_for_as_long_as_it_arrives():
    node = changed(Node("g", "e"), born_at=5000)
    assert [is_resuming(node, now) for now in (64_999, 65_000)] == [True, False]
    node.late_sequence.is_arriving = True
    assert is_resuming(node, HOUR)
    assert not is_resuming(changed(node, in_sequence=True), 5000)


@pytest.mark.parametrize(("qos", "time", "expected"), [(1, T + 5, "1"), (0, T + 5, "0"), (1, T + 60_000, "0")])
def test_data_without_seq_is_late_only_if_it_may_have_been_queued_offline(qos, time, expected):
    assert late(reconnected().say("NDATA", payload(metric(alias=1), time=time), qos)) == expected


def test_gap_across_the_wraparound_misses_exactly_the_skipped_numbers():
    plant = SparkplugRig()
    plant.say("NBIRTH", nbirth(0, 253, T))
    plant.events()
    plant.say("NDATA", data(1, time=T + 4))
    assert (plant.events(), plant.node.missing_seqs) == ([(GAP, {"missing_messages": 3})], {254, 255, 0})
    first_gap = plant.node.gap_offset
    plant.say("NDATA", data(3, time=T + 6))
    assert plant.node.gap_offset == first_gap


@pytest.mark.parametrize(
    ("seqs", "missing", "constant"), [((7, 7), set(), 7), ((1, 2, 4, 4), {3}, -1), ((7, 7, 8), set(), -1)]
)
def test_repeated_seq_closes_a_gap_only_if_the_node_has_never_counted(seqs, missing, constant):
    plant = SparkplugRig()
    plant.born()
    for number, seq in enumerate(seqs, 1):
        plant.say("NDATA", data(seq, time=T + number))
    assert (plant.node.missing_seqs, plant.node.constant_seq) == (missing, constant)


def test_offline_period_runs_from_the_last_message_to_before_the_birth():
    node = reconnected().node
    assert [order.is_from_offline_period(node, T + ms) for ms in (0, 1, 59_999, 60_000)] == [False, True, True, False]


@pytest.mark.parametrize(
    ("fields", "ahead_ms", "both_expect_seq", "expected"),
    [
        ({}, HOUR, False, False),
        ({"reconnected": True}, HOUR, False, True),
        ({"reconnected": True}, 6000, False, False),
        ({"reconnected": True, "born_at": 0}, HOUR, False, False),
        ({"peak_timestamp": T + 5000}, HOUR, False, False),
        ({"peak_timestamp": T + 5001}, HOUR, False, True),
        ({"peak_timestamp": T + HOUR}, 1000, True, False),
        ({"peak_timestamp": T + HOUR, "in_sequence": True}, HOUR, False, False),
        ({"peak_timestamp": T + 1, "in_sequence": True}, HOUR, True, True),
    ],
)
def test_future_time_is_backlog_only_with_evidence_of_a_clock_reset(fields, ahead_ms, both_expect_seq, expected):
    node = changed(Node("g", "e"), birth_timestamp=T, born_at=9000, skew=T - 9000)
    assert order.may_predate_clock_reset(changed(node, **fields), T + ahead_ms, both_expect_seq, 9000) == expected


@pytest.mark.parametrize(("qos", "earlier_ms", "expected"), [(0, JITTER_MS, "0"), (0, JITTER_MS + 1, "1"), (1, 1, "1")])
def test_sample_from_just_before_the_birth_is_live_unless_it_may_have_been_queued(qos, earlier_ms, expected):
    assert late(reconnected().say("NDATA", data(1, time=T + 60_000 - earlier_ms), qos)) == expected


@pytest.mark.parametrize(
    ("death", "dup", "kind"),
    [
        (ndeath(1), False, DIED),
        (payload(), False, DIED),
        (ndeath(0), False, STALE_DEATH),
        (ndeath(1), True, STALE_DEATH),
    ],
)
def test_death_counts_unless_it_is_of_another_session_or_retransmitted(death, dup, kind):
    plant = reconnected()
    plant.edge.put(TOPIC.format("NDEATH"), death, dup=dup)
    assert (plant.events(), plant.node.born) == ([(kind, {})], kind == STALE_DEATH)


@pytest.mark.parametrize(
    ("bd_seq", "qos", "reconnects", "is_suspect"),
    [(0, 1, True, True), (1, 1, True, False), (0, 0, True, False), (0, 1, False, False)],
)
def test_only_a_birth_that_a_client_may_have_kept_can_be_from_before_its_death(bd_seq, qos, reconnects, is_suspect):
    plant = SparkplugRig()
    plant.born()
    plant.say("NDEATH", ndeath(0))
    if reconnects:
        plant.edge.disconnect()
        plant.come(bd_seq)
    plant.events()
    for time in (T + 10, T + 20):
        plant.say("NBIRTH", nbirth(bd_seq, 0, time), qos)
    assert plant.events() == [(BORN, {"repeats_dead_bd_seq": True} if is_suspect else {}), (BORN, {})]


@pytest.mark.parametrize("qos", [0, 1])
def test_omitted_seq_counts_as_zero_where_zero_is_next(qos):
    plant = SparkplugRig()
    plant.born()
    for count in range(1, 520):
        plant.say("NDATA", encode(Payload(T + count, [], seq=count % 256 or None)), qos)
    assert (plant.events(), plant.node.expected_seq) == ([], 520 % 256)


def test_doubt_is_reported_once_and_ends_when_the_data_proves_live():
    plant = reconnected()
    for number in range(PACE_MS // 1000 + 3):
        plant.say("NDATA", data(1 + number, time=T - HOUR + 1000 * number), 1)
        plant.broker.advance(1000)
    assert plant.events() == [(DOUBT, {}), (DOUBT, {"live_was_taken_for_late": True})]
    assert not plant.node.in_doubt


def test_history_with_its_own_numbers_opens_no_gap():
    plant = SparkplugRig()
    plant.born()
    messages = (data(1, time=T + 1), data(40, time=T + 2, historical=True), data(2, time=T + 3))
    assert ([late(plant.say("NDATA", message)) for message in messages], plant.events()) == (["0", "1", "0"], [])


@pytest.mark.parametrize(
    ("time", "historical", "fills"), [(T + 9, True, True), (T - 9, False, False), (T + 9, False, False)]
)
def test_missing_number_fills_its_gap_only_with_a_value_of_that_time(time, historical, fills):
    plant = SparkplugRig()
    plant.born()
    plant.say("NDATA", data(2, time=T + 2))
    plant.say("NDATA", data(1, time=time, historical=historical))
    assert ((FILLED, {}) in plant.events()) == fills


def test_sequence_of_a_birth_without_a_number_begins_with_its_first_data():
    plant = SparkplugRig()
    plant.say("NBIRTH", payload(metric("bdSeq", 0), time=T))
    for number, seq in enumerate((255, 0, 3), 1):
        plant.say("NDATA", data(seq, time=T + number))
    assert plant.events() == [(BORN, {}), (GAP, {"missing_messages": 2})]


def test_session_that_is_retransmitted_from_its_birth_on_is_followed_to_its_death():
    plant = SparkplugRig()
    for kind, body in (("NBIRTH", nbirth()), ("NBIRTH", nbirth(0, 0, T + 1)), ("NDEATH", ndeath())):
        plant.edge.put(TOPIC.format(kind), body, 1, dup=True)
        assert late(plant.collector.take()) == "0"
    assert not plant.node.born


@pytest.mark.parametrize(
    ("bd_seq", "known", "flag"),
    [(4, {}, "1"), (6, {}, "0"), (4, {"wills_match": False}, "0"), (4, {"rebirth_requested": True}, "0")],
)
def test_first_birth_of_a_connection_is_old_only_if_it_precedes_a_reliable_will(bd_seq, known, flag):
    plant = SparkplugRig()
    plant.born()
    plant.come(5)
    plant.collector.take()
    with_fields(plant.node, **known)
    assert late(plant.say("NBIRTH", nbirth(bd_seq, 0, T + 5), 1)) == flag


@pytest.mark.parametrize(("time", "flag"), [(T + 59_999, "1"), (T + 60_000, "0")])
def test_qos_0_birth_with_an_older_session_number_is_old_only_with_an_older_time(time, flag):
    assert late(reconnected().say("NBIRTH", nbirth(0, 0, time))) == flag


def test_birth_without_a_session_number_does_not_precede_the_will():
    assert late(reconnected().say("NBIRTH", payload(metric("a"), time=T + 60_001, seq=0), 1)) == "0"


def test_message_behind_the_sequence_and_the_clock_is_late_and_opens_no_gap():
    plant = SparkplugRig()
    plant.born()
    flags = [late(plant.say("NDATA", data(seq, time=T + ms))) for seq, ms in ((1, 10), (2, 20), (1, 15), (3, 30))]
    assert (flags, plant.events()) == (["0", "0", "1", "0"], [])


@pytest.mark.parametrize(("time", "qos", "flag"), [(None, 1, "1"), (None, 0, "0"), (T + HOUR, 0, "0"), (T + 5, 0, "1")])
def test_number_that_both_sequences_expect_is_doubted_if_it_may_have_been_queued(time, qos, flag):
    plant = reconnected()
    plant.say("NDATA", data(0, time=T + 10), 1)
    assert late(plant.say("NDATA", data(1, time=time), qos)) == flag
    assert plant.node.in_doubt == (flag == "1")


def test_next_number_of_the_last_session_is_backlog_right_after_a_birth_whatever_its_time():
    plant = reconnected()
    assert (late(plant.say("NDATA", data(2, time=T + 60_001), 1)), plant.events()) == ("1", [])


def test_jump_with_the_present_time_right_after_a_reconnect_is_a_gap():
    plant = reconnected()
    assert (late(plant.say("NDATA", data(5, time=T + 60_001), 1)), plant.events()) == (
        "0",
        [(sparkplug_nodes.GAP, {"missing_messages": 4})],
    )


def test_older_sample_that_continues_both_births_may_be_of_either():
    plant = SparkplugRig()
    plant.born()
    jump(plant.broker, RESUME_MS)
    plant.born(0, T + RESUME_MS)
    assert (late(plant.say("NDATA", data(1, time=T + RESUME_MS - 1))), core_of(plant.broker).nodes.origin) == (
        "1",
        UNSURE,
    )


def test_device_birth_that_fills_a_gap_puts_the_aliases_in_doubt():
    plant = SparkplugRig()
    plant.born()
    plant.say("NDATA", data(2, time=T + 20))
    plant.edge.put("spBv1.0/g/DBIRTH/e/d", data(1, time=T + 10), 0)
    assert [kind for kind, _ in plant.events()] == [sparkplug_nodes.GAP, sparkplug_nodes.FILLED, sparkplug_nodes.DOUBT]


def test_device_birth_with_the_number_of_the_node_birth_does_not_end_the_wait_for_a_backlog():
    plant = reconnected()
    plant.edge.put("spBv1.0/g/DBIRTH/e/d", data(0, time=T + 60_001), 0)
    assert (is_resuming(plant.node, plant.broker.now), plant.node.constant_seq, plant.events()) == (True, -1, [])


def test_gap_that_begins_at_seq_zero_is_reported():
    plant = SparkplugRig()
    plant.say("NBIRTH", nbirth(0, 255, T))
    plant.events()
    plant.say("NDATA", data(2, time=T + 20))
    assert (plant.events(), plant.node.missing_seqs) == ([(GAP, {"missing_messages": 2})], {0, 1})
