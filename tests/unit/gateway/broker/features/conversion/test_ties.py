"""A receiver with exact times gets each reading at its millisecond, with the tie that was decided at its arrival."""

import json

import pytest

from gateway.broker.core.model.history_record import NEAR_MS
from gateway.broker.core.model.message import Message
from gateway.broker.core.routing.history_intake import take_records
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.features.conversion import exact_times, ties
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.ties import decide_ties
from gateway.broker.features.import_port import ImportPort, Recipient
from gateway.broker.server.snapshot import Snapshot
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.carried_decisions import SUPPORTS_DECISIONS
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import line_values
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.base.value_options import Options, SourceOptions
from gateway.manage.doctor.doubts import of_reader
from gateway.manage.doctor.finding import finding_of
from gateway.values.model import GOOD, Value
from gateway.values.ties.carried import pack_ties
from gateway.values.ties.reservations import BLOCK
from tests.support.core.core_rig import connect, core_of
from tests.support.core.tie_plant import STOPPED, Plant, declared
from tests.support.sparkplug.messages import T0, data, metric, nbirth
from tests.unit.gateway.broker.core.known_state import START, dated_message
from tests.unit.gateway.manage.doctor.scene import case

AFTER_CRASH = BLOCK + 2  # the first tie beyond those that the tie 1 has reserved


def test_the_tags_of_a_message_have_exactly_its_time():
    plant = Plant()
    plant.plc.put("meter", json.dumps({"volts": 230, "amperes": 4, "timestamp": T0 - 7}).encode())
    assert plant.keys() == [(T0 - 7, 0)] * 2


def test_undated_readings_of_one_millisecond_count_up_even_if_they_are_equal():
    plant = Plant()
    for _ in range(3):
        plant.plc.put("pulse", b"1")
    now = plant.b.now + plant.b.utc_offset_ms
    plant.restart()
    assert plant.keys() == [(now, 0), (now, 1), (now, 2)]


def test_a_stopped_clock_counts_on_after_a_crash():
    plant = Plant()
    plant.send(0, 1, 0)
    plant.restart()
    plant.send(1, 0)
    assert plant.keys() == [(STOPPED, tie) for tie in (0, 1, 2, AFTER_CRASH, AFTER_CRASH + 1)]


@pytest.mark.parametrize("crashes_again", [False, True])
def test_a_stopped_clock_skips_ahead_after_a_restore_and_queued_readings_keep_their_ties(crashes_again):
    plant = Plant()
    plant.send(0, 1, 2)
    plant.b.store.meta[FROM_BACKUP] = 1
    plant.restart()
    plant.b.store.meta[FROM_BACKUP] = 0
    if crashes_again:
        plant.plc.put("other", b"")  # causes a commit
        plant.restart()
    plant.send(3, 4)
    assert plant.ties() == [0, 1, 2, 500_513, 500_514]


def test_sparkplug_is_numbered_by_name_across_a_change_of_aliases():
    plant = Plant()
    for alias, first in ((1, 10), (2, 20)):
        plant.plc.put(*nbirth(T0, bd_seq=alias, metrics=[metric("Force", alias, first)]))
        plant.plc.put(*data(T0, 1, first + 1, alias=alias))
    assert conversion_of(core_of(plant.b)).exact_times.memory.reading_count == 4
    assert plant.keys() == [(T0, tie) for tie in range(4)]


def test_a_tie_is_not_delivered_before_it_is_on_disk():
    plant = Plant(commit_window_ms=100)
    collector = plant.collector()
    for state in (0, 1):
        plant.plc.publish("press", json.dumps({"state": state, "timestamp": STOPPED}).encode(), qos=1)
        assert collector.take().payload.endswith(b"00000%d\n" % state)
    plant.restart()
    plant.send(2)
    assert plant.ties()[-1] == AFTER_CRASH


def test_a_retained_message_is_sent_again_with_its_tie():
    plant = Plant()
    plant.send(0, 1, 0, retain=True)
    assert plant.ties() == [0, 1, 2]
    collector = plant.collector()
    collector.subscribe("press", qos=1)
    assert collector.take().payload.endswith(b"000002\n")


def test_a_will_and_a_delayed_message_get_their_ties_when_they_are_published():
    plant = Plant()
    plant.send(0)
    plant.plc.put("$delayed/1/press", json.dumps({"state": 1, "timestamp": STOPPED}).encode())
    plant.b.advance(1500)
    will = ("press", json.dumps({"state": 2, "timestamp": STOPPED}).encode(), 1, False)
    connect(plant.b, "dying", clean=True, expiry=0, will=will).drop()
    plant.b.advance(5)
    plant.restart()
    *stopped, (will_time, _) = plant.keys()
    assert stopped == [(STOPPED, 0), (STOPPED, 1)]
    assert will_time >= T0 + 1500  # a will is dated by its publication


def test_a_destination_with_other_options_keeps_the_readings_of_one_millisecond_apart():
    plant = Plant()
    by_arrival = Collector("late", "late", (), stamp=line_values(Options(arrival_time=True), "late", True))
    plant.b.limits.declared = [*declared(True), by_arrival]
    plant.b.router.reload(plant.b.limits, plant.b.now)
    late = connect(plant.b, "late", expiry=10**6)
    late.subscribe("#", qos=1)
    for part in range(3):
        plant.plc.put("press", json.dumps({"part": part, "timestamp": STOPPED + part}).encode())
    lines = [line for packet in late.take_all() for line in packet.payload.splitlines() if b"metric=part" in line]
    assert len({line.split()[-1] for line in lines}) == 3
    assert plant.keys() == [(STOPPED + part, 0) for part in range(3)]


def test_a_backlog_that_is_read_with_new_options_keeps_a_row_for_each_message():
    plant = Plant()
    for part in range(3):
        plant.plc.put("press", json.dumps({"part": part, "timestamp": STOPPED}).encode())
    plant.b.limits.source_options = SourceOptions([("press", Options(arrival_time=True))])
    plant.b.router.reload(plant.b.limits, plant.b.now)
    assert len(set(plant.keys())) == 3


def test_a_sparkplug_metric_keeps_its_rows_beside_one_that_the_destination_may_not_read():
    plant = Plant(acl=Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, "uns/+/+/_/Secret")], [], {}))
    for force in range(3):
        plant.plc.put(*nbirth(T0, bd_seq=force, metrics=[metric("Force", 1, force), metric("Secret", 2, 7)]))
    assert plant.keys() == [(T0, tie) for tie in range(3)]


def test_a_large_message_is_numbered_at_delivery():
    plant = Plant()
    for state in (1, 2):
        plant.plc.put("press", json.dumps({"state": state, "timestamp": T0}).encode().ljust(ties.PAYLOAD_BYTES_MAX + 1))
    assert conversion_of(core_of(plant.b)).exact_times.memory.reading_count == 0
    assert plant.ties() == [0, 1]


@pytest.mark.parametrize(("tags", "decided"), [(3000, 1), (ties.VALUES_MAX + 1, 0)])
def test_thousands_of_tags_are_numbered_at_arrival_up_to_a_limit(tags, decided):
    plant = Plant()
    plant.plc.put("press", json.dumps({"timestamp": T0} | {f"tag{n}": n for n in range(tags)}).encode())
    assert conversion_of(core_of(plant.b)).exact_times.memory.reading_count == decided


def test_a_device_cannot_choose_its_ties_and_a_subscriber_does_not_see_them():
    plant = Plant()
    watcher = connect(plant.b, "watcher")
    watcher.subscribe("#", qos=1)
    plant.send(0, 1)
    assert [packet.props for packet in watcher.take_all()] == [{}, {}]
    claim = [("forebay-carried-ties", pack_ties([Value("state", 2, STOPPED, GOOD, "")], [77]).decode())]
    plant.send(2, user_property=claim)
    assert plant.ties() == [0, 1, 2]


@pytest.mark.parametrize("is_running", [False, True])
def test_messages_from_before_the_switch_keep_their_checksums(is_running):
    plant, unchanged = Plant(is_exact=False), Plant(is_exact=False)
    for each in (plant, unchanged):
        each.send(1)
    plant.b.limits.declared = declared(True)
    if is_running:
        plant.b.router.reload(plant.b.limits, plant.b.now)
        plant.b.advance(5)
    plant.restart()
    plant.b.advance(5)
    plant.send(2, time=T0)
    (before,) = unchanged.keys()
    assert before[1] != 0 and plant.keys() == [before, (T0, 0)]


def test_switches_are_bounded_and_a_session_of_an_earlier_release_begins_with_checksums():
    times = exact_times.ExactTimes()
    times.configure("old", True, True, 500)
    assert [times.applies("old", arrived) for arrived in (500, 501)] == [False, True]
    for n in range(exact_times.DESTINATIONS_MAX + 1):
        times.configure(f"removed {n}", True, False, 600)
        times.configure("old", n % 2 == 0, True, 1000 + n)
    stored = json.loads(times.pack())
    assert len(stored) == exact_times.DESTINATIONS_MAX and len(stored["old"]) <= exact_times.SWITCHES_MAX
    assert times.applies("old", 5000)


def test_rows_of_a_line_gateway_whose_clock_is_ahead_keep_their_keys_across_the_switch():
    plant = Plant(is_exact=False, trusted_time_users=["line"])
    plant.plc = connect(plant.b, "line", username="line")
    ahead = [("forebay-received", str(T0 + 600_000))]
    plant.send(1, user_property=ahead)
    before = plant.keys()
    plant.b.limits.declared = declared(True)
    plant.b.router.reload(plant.b.limits, plant.b.now)
    plant.send(1, user_property=ahead)
    assert plant.keys() == before


def test_a_switch_follows_the_last_run_under_an_unset_clock_and_no_sender_postpones_it_for_long():
    times = exact_times.ExactTimes()
    times.last_run_end = T0
    assert [times.delivered_until(5000, is_synchronised) for is_synchronised in (False, True)] == [T0, 5000]
    times.latest_arrival = 2 * T0
    assert times.delivered_until(T0, True) == T0 + exact_times.LEAD_MS_MAX


def test_guessed_ties_are_counted():
    def notes_on(plant):
        topic = conversion_of(core_of(plant.b)).exact_times.last_guessed_topic
        return of_reader(case(Snapshot(ties_guessed_topic=topic)))

    plant = Plant()
    for volts, time in [(230, T0), (231, T0 + 1000), (232, T0)]:
        plant.plc.put("meter", json.dumps({"volts": volts, "amperes": 4, "timestamp": time}).encode())
    assert core_of(plant.b).counters.ties_guessed == 2
    (note,) = map(finding_of, notes_on(plant))
    assert (note.code, note.severity, note.topic) == ("ties_guessed", "note", "meter")
    assert list(notes_on(Plant())) == []


@pytest.mark.parametrize(
    ("age_ms", "is_timely"),
    [(NEAR_MS, True), (-NEAR_MS, True), (NEAR_MS + 1, False), (-NEAR_MS - 1, False), (10**12, False)],
)
def test_the_history_learns_whether_all_values_are_dated_near_their_arrival(age_ms, is_timely):
    plant = Plant()
    plant.plc.put(*nbirth(metrics=[metric("a", 1, 1)]))
    core, now = core_of(plant.b), plant.b.now + plant.b.utc_offset_ms
    core.log.history.on = True
    plant.plc.put(*data(now - age_ms, 1, 5))
    tags = [{"name": "a", "value": 1, "timestamp": now}, {"name": "b", "value": 2, "timestamp": now - age_ms}]
    plant.plc.put("press", json.dumps(tags).encode())
    assert [record.is_timely for record in take_records(core, plant.b.now, takes_all=True)] == [is_timely] * 2


def test_the_history_learns_the_time_of_each_buffered_message_that_a_plan_has_read():
    plant = Plant()
    core, now = core_of(plant.b), plant.b.now + plant.b.utc_offset_ms
    core.log.history.on = True
    times = [now - 3_600_000 + 1000 * second for second in range(60)]
    for time in times:
        plant.plc.put("press", json.dumps({"timestamp": time, "force": time % 7}).encode())
    records = take_records(core, plant.b.now, takes_all=True)
    assert [record.far_time for record in records[-10:]] == times[-10:]
    assert not any(record.is_timely for record in records)


def test_equal_readings_that_a_trusted_sender_has_not_dated_stay_apart():
    plant = Plant(trusted_time_users=["line"])
    line = connect(plant.b, "line", username="line")
    for _ in range(2):
        line.put("pulse", b"1")
    assert plant.ties() == [0, 1]


def test_ties_are_not_decided_again_behind_a_gateway_that_sends_them():
    plant = Plant(trusted_time_users=["line"])
    line = connect(plant.b, "line", username="line", user_property=[SUPPORTS_DECISIONS]).link.client
    core = core_of(plant.b)
    for connection, is_decided in ((line, False), (plant.plc.link.client, True)):
        message = dated_message(T0)
        decide_ties(core, connection, route_of(core, "t"), message, False, plant.b.now)
        assert message.is_timely == is_decided


def test_history_must_read_a_message_again_that_was_dated_by_other_options():
    core, message = (
        core_of(Plant(source_options=SourceOptions([("t", Options(arrival_time=True))])).b),
        dated_message(T0),
    )
    decide_ties(core, None, route_of(core, "t"), message, False, START)
    assert not message.is_timely


@pytest.mark.parametrize("is_reloaded_first", [False, True])
def test_a_backlog_keeps_its_rows_if_its_options_change_before_a_restart(is_reloaded_first):
    plant = Plant()
    for part in range(3):
        plant.plc.put("press", json.dumps({"part": part, "sent": STOPPED}).encode())
        plant.b.advance(5)
    plant.b.limits.source_options = SourceOptions([("press", Options(time_field="sent"))])
    if is_reloaded_first:
        plant.b.router.reload(plant.b.limits, plant.b.now)
        plant.b.advance(5)
    plant.restart()
    assert plant.keys() == [(STOPPED, tie) for tie in range(3)]


def test_a_restart_with_the_same_options_trusts_the_ties_of_the_backlog():
    plant = Plant(source_options=SourceOptions([("press", Options(time_zone="UTC", zone=lambda local: local))]))
    offset = core_of(plant.b).log.next_offset
    plant.send(0)
    plant.b.limits.source_options = SourceOptions([("press", Options(time_zone="UTC", zone=lambda local: local))])
    plant.restart()
    assert not conversion_of(core_of(plant.b)).exact_times.options.may_read_otherwise(offset)


def test_an_imported_queue_keeps_a_row_for_each_message():
    plant = Plant()
    core = core_of(plant.b)
    port = plant.b.router.port(ImportPort).at(plant.b.now)
    for part in range(3):
        payload = json.dumps({"part": part, "timestamp": STOPPED}).encode()
        port.enqueue(Message(b"press", payload, 1, False), [Recipient(core.sessions["db"], 1, False, None, 0)])
    port.request_commit()
    plant.b.advance(5)
    plant.restart()
    assert plant.keys() == [(STOPPED, tie) for tie in range(3)]
