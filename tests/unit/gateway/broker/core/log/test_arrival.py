"""Arrival times: storage, delivery, correction of a wrong clock, and chains of gateways."""

import json

import pytest

from gateway.broker.core.log import group_commit
from gateway.broker.core.log.arrival import adopt_time, date_copy, observe, set_waiting_since, waiting_since
from gateway.broker.core.log.checksums import intact_records, record_checksums
from gateway.broker.core.model import message
from gateway.broker.core.model.arrival_clock import Correction
from gateway.broker.core.model.message import PROVISIONAL, Message
from gateway.broker.core.model.record_format import RecordReader, pack_message, read_message
from gateway.broker.core.model.unset_clock import UnsetClock
from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.mapped_port import MappedNodePort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import NO_STAMP, PAYLOAD, PROPERTY, REQUEST, Stamp, with_values
from gateway.common.base.uplink_config import BOTH, OUT, Rule
from gateway.common.base.value_options import DEFAULTS
from gateway.mqtt.user_properties import encode_pair
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, session_of
from tests.support.core.memory import MemoryBroker, entries
from tests.support.core.patching import patches_core
from tests.support.sparkplug import spb_bytes
from tests.support.uplink import uplink_rig
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    bare_core,
    dated_message,
    persistent_session,
    with_fields,
)

YEAR_2026_MS = 1_767_225_600_000
HOUR_MS = 3_600_000


def site(stamp: Stamp = Stamp(PAYLOAD), **limits) -> MemoryBroker:  # noqa: B008
    b = broker(declared=[Collector("historian*", "historian", (), stamp=stamp)], **limits)
    b.utc_offset_ms, b.era = YEAR_2026_MS, "boot 1"
    b.crash()
    return b


def utc(b: MemoryBroker) -> int:
    return b.now + b.utc_offset_ms


def step(b: MemoryBroker, ms: int, synchronised: bool = False) -> None:
    b.utc_offset_ms += ms
    b.router.port(StatePort).set_utc(utc(b), synchronised, b.now)
    b.pump()


def offline(b: MemoryBroker, name: str = "historian", filter: str = "#") -> None:
    client = connect(b, name, expiry=10**6)
    client.subscribe(filter, qos=1)
    client.disconnect()


def put(b: MemoryBroker, payload: bytes = b"1", topic: str = "line/t", **options) -> int:
    b.advance(7)
    client = connect(b, "plc", clean=True, expiry=0)
    client.put(topic, payload, **options)
    client.disconnect()
    return utc(b)


def time_of(got) -> tuple[int, str]:
    found = dict(got.props["user_property"])
    assert len(found) == len(got.props["user_property"])
    return int(found["forebay-received"]), found["forebay-clock"]


def times(b: MemoryBroker, name: str = "historian") -> list[tuple[int, str]]:
    return [time_of(got) for got in connect(b, name, user_property=[REQUEST]).take_all()]


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("crash", [False, True])
def test_a_backlog_is_delivered_with_the_times_of_arrival_to_that_collector_only(version, crash):
    b = site()
    offline(b)
    offline(b, "other")
    sent = [put(b, b"21.5"), put(b, b'{"a": 1}')]
    b.advance(9000)
    if crash:
        b.crash()
    got = [json.loads(one.payload) for one in connect(b, "historian", version).take_all()]
    assert got == [{"value": 21.5, "timestamp": sent[0]}, {"a": 1, "timestamp": sent[1]}]
    assert [(one.payload, one.props) for one in connect(b, "other").take_all()] == [(b"21.5", {}), (b'{"a": 1}', {})]


@pytest.mark.parametrize("qos", [0, 1, 2])
@pytest.mark.parametrize("expiry", [0, 1000])
def test_a_live_message_has_its_time_also_when_it_is_never_written(qos, expiry):
    b = site(commit_window_ms=20)
    collector = connect(b, "historian", expiry=expiry)
    collector.subscribe("#", qos=2)
    connect(b, "plc", expiry=0).publish("t", b"1", qos)
    assert json.loads(collector.take().payload) == {"value": 1, "timestamp": utc(b)}
    assert qos == 2 or not b.store.segments


def test_a_reload_applies_the_option_to_a_connected_collector():
    b = site(NO_STAMP)
    collector = connect(b, "historian")
    collector.subscribe("#", qos=1)
    b.limits.declared = [Collector("historian", "historian", (), stamp=Stamp(PAYLOAD, "at"))]
    b.router.reload(b.limits, b.now)
    at = put(b, qos=0)
    assert json.loads(collector.take().payload) == {"value": 1, "at": at}


def test_another_user_with_a_matching_client_id_gets_the_payload_unchanged():
    b = site()
    b.limits.users.passwords = {"historian", "viewer"}
    other = connect(b, "historian-2", username="viewer")
    other.subscribe("#", qos=1)
    put(b)
    other.take(payload=b"1")


def test_a_publisher_cannot_forge_the_property():
    b = site(Stamp(PROPERTY))
    offline(b)
    at = put(b, user_property=[("forebay-received", "5"), ("forebay-clock", "synchronised"), ("unit", "C")])
    got = connect(b, "historian").take(payload=b"1")
    assert time_of(got) == (at, "unsynchronised") and ("unit", "C") in got.props["user_property"]


@pytest.mark.parametrize("place", [PAYLOAD, PROPERTY])
def test_a_forged_property_is_removed_when_the_true_one_does_not_fit(place):
    b = site(Stamp(place))
    offline(b)
    put(b, b"x" * 150, user_property=[("forebay-received", "5")])
    assert not connect(b, "historian", maximum_packet_size=190).take(payload=b"x" * 150).props


@pytest.mark.parametrize(("size", "as_property"), [(175, False), (60, True)])
def test_a_message_without_room_for_its_time_is_sent_and_counted(size, as_property):
    b = site()
    offline(b)
    payload = b'"' * size  # grows to twice its size
    at = put(b, payload)
    got = connect(b, "historian", maximum_packet_size=190 if size > 100 else 150).take(payload=payload)
    assert time_of(got) == (at, "unsynchronised") if as_property else not got.props
    assert core_of(b).counters.timestamps_omitted == 1


def test_a_receiver_that_announces_no_limit_is_assumed_to_have_ours():
    b = site(max_packet_bytes=2000)
    offline(b)
    put(b, b"x" * 1980)
    connect(b, "historian", 4).take(payload=b"x" * 1980)


def test_sparkplug_payloads_are_unchanged():
    b = site()
    offline(b)
    put(b, b'{"online":true}', "spBv1.0/STATE/host")
    connect(b, "historian").take(payload=b'{"online":true}')


@pytest.mark.parametrize("crashes", ["", "before", "after"])
@pytest.mark.parametrize("synchronised", [False, True])
def test_a_step_corrects_the_queued_messages_of_this_boot(crashes, synchronised):
    b = site()
    offline(b)
    first = put(b)
    step(b, -HOUR_MS)
    second = put(b)
    if crashes == "before":
        b.crash()
    step(b, 5 * HOUR_MS, synchronised)
    third = put(b)
    if crashes == "after":
        b.crash()
    clock = "synchronised" if synchronised else "unsynchronised"
    assert times(b) == [(first + 4 * HOUR_MS, clock), (second + 5 * HOUR_MS, clock), (third, clock)]


def test_a_step_while_the_broker_is_down_is_applied():
    b = site()
    offline(b)
    at = put(b)
    b.utc_offset_ms += HOUR_MS
    b.crash()
    assert times(b) == [(at + HOUR_MS, "unsynchronised")]


def test_messages_of_an_earlier_boot_and_of_a_synchronised_clock_are_not_corrected():
    b = site()
    offline(b)
    earlier = put(b)
    b.era = "boot 2"
    b.crash()
    step(b, HOUR_MS, True)
    exact = put(b)
    step(b, 0)
    step(b, HOUR_MS, True)
    assert times(b) == [(earlier, "unsynchronised"), (exact, "synchronised")]


@pytest.mark.parametrize("crash", [False, True])
def test_a_message_that_was_sent_keeps_its_time_for_that_receiver(crash):
    b = site()
    offline(b)
    offline(b, "historian-2")
    first = put(b)
    collector = connect(b, "historian")
    collector.expect("PUBLISH")
    collector.drop()
    step(b, 0)
    second = put(b)
    if crash:
        b.crash()
    step(b, HOUR_MS, True)
    assert times(b) == [(first, "unsynchronised"), (second + HOUR_MS, "synchronised")]
    assert times(b, "historian-2") == [(first + HOUR_MS, "synchronised"), (second + HOUR_MS, "synchronised")]


def test_after_a_crash_the_queue_of_a_connected_receiver_may_have_been_sent():
    b = site()
    offline(b)
    sent = [put(b), put(b)]
    connect(b, "historian").take()
    b.crash()
    step(b, HOUR_MS, True)
    assert times(b) == [(at, "unsynchronised") for at in sent]


def test_the_time_of_a_queued_sparkplug_message_is_corrected():
    b = site(NO_STAMP)
    offline(b, filter="spBv1.0/#")
    at = put(b, spb_bytes.nbirth(), "spBv1.0/g/NBIRTH/n")
    step(b, HOUR_MS, True)
    assert time_of(connect(b, "historian").take()) == (at + HOUR_MS, "synchronised")


def test_a_copy_keeps_the_sent_time_until_a_resend_corrects_it_for_good():
    b = site()
    offline(b)
    at = put(b)
    assert times(b) == [(at, "unsynchronised")]
    step(b, HOUR_MS, True)
    original, copy = (Message(b"line/t", b"1", 1, False, b"", 0) for _ in range(2))
    original.offset, original.arrived_utc, original.clock_state = 1, at, message.PROVISIONAL
    for queues, expected in (([], at), (["historian"], at + HOUR_MS), ([], at + HOUR_MS)):
        b.router.port(ArrivalPort).correct_copies_for(queues)
        put(b)
        b.crash()
        date_copy(core_of(b), core_of(b).sessions["historian"].backlog, copy, original)
        assert copy.arrived_utc == expected


def test_the_number_of_corrections_is_limited_and_the_large_steps_stay():
    b = site()
    offline(b)
    at = put(b)
    step(b, HOUR_MS)
    for _ in range(600):
        step(b, 60)
    assert len(core_of(b).arrivals.corrections) <= 512
    assert 0 <= times(b)[0][0] - at - HOUR_MS <= 600 * 60


@pytest.mark.parametrize("crash", [False, True])
def test_retained_and_delayed_messages_keep_their_first_arrival(crash):
    b = site()
    retained = put(b, retain=True)
    offline(b, filter="later")
    delayed = put(b, topic="$delayed/5/later")
    if crash:
        b.crash()
    step(b, HOUR_MS, True)
    b.advance(6000)
    collector = connect(b, "historian", user_property=[REQUEST])
    collector.subscribe("line/#", qos=1)
    shift, clock = (0, "unsynchronised") if crash else (HOUR_MS, "synchronised")
    assert [time_of(got) for got in collector.take_all()] == [(delayed + shift, clock), (retained + shift, clock)]


def test_compaction_keeps_the_times():
    b = site(store_bytes_max=1_000_000)
    offline(b, filter="keep")
    offline(b, "other")
    plc = connect(b, "plc", expiry=0)
    sent = []
    for _ in range(30):
        b.hold()
        for topic in ["keep", *["bulk"] * 20]:
            b.now += 1
            plc.publish(topic, bytes(1000), 1)
            sent += [(utc(b), "unsynchronised")] * (topic == "keep")
        b.release()
    before = b.store.used_bytes()
    b.router.remove_session("other", b.now)
    b.advance(5000)
    assert b.store.used_bytes() < before * 0.9
    b.crash()
    assert times(b) == sent


@patches_core
def test_a_message_stored_without_a_time_gets_an_estimate(monkeypatch):
    def pack_without_time(m):
        return pack_message(Message(m.topic, m.payload, m.qos, m.retain))

    b = site()
    monkeypatch.setattr(group_commit, "pack_message", pack_without_time)
    offline(b)
    at = put(b)
    assert entries(b.store.segments[1][2])[0].message.clock_state == message.NO_TIME
    b.store.meta = {"clock.wall_ms": utc(b), "clock.gateway_ms": b.now}
    b.utc_offset_ms += HOUR_MS  # it was switched off for an hour
    b.era = "boot 2"
    b.crash()
    assert times(b) == [(at, "estimated")]


@pytest.mark.parametrize(
    "clock", [message.SYNCHRONISED, message.PROVISIONAL, message.UNSYNCHRONISED, message.ESTIMATED]
)
@pytest.mark.parametrize("arrived", [5, YEAR_2026_MS, 2_283_297_930_239, 2_283_297_930_240, 10**13])
@pytest.mark.parametrize("props", [b"", b"\x01\x01"])
@pytest.mark.parametrize("received", [0, YEAR_2026_MS])
def test_every_time_survives_serialization_and_has_a_checksum(clock, arrived, props, received):
    m = Message(b"t", b"21.5", 1, False, props, 77)
    m.arrived_utc, m.clock_state, m.ingested_utc = arrived, clock, received
    packed = pack_message(m)
    back = read_message(RecordReader(packed))
    assert (back.arrived_utc, back.clock_state, back.props, back.payload, back.expires_at) == (
        arrived,
        clock,
        props,
        b"21.5",
        77,
    )
    records = bytes(8) + b"\x01\x00" + (b"\x01\x00" + packed) * 2
    assert intact_records(records, record_checksums(records), b"") == (records, True)


def test_the_time_takes_four_bytes():
    m = Message(b"t", b"21.5", 1, False)
    without_time = pack_message(m)
    m.arrived_utc, m.clock_state = YEAR_2026_MS, message.SYNCHRONISED
    assert len(pack_message(m)) - len(without_time) == 4


def forwarding(b: MemoryBroker, stamp: Stamp, direction: str = OUT, trusts: bool = False) -> None:
    uplink = uplink_rig.uplink(Rule(direction, "line/#"))
    uplink.stamp, uplink.trusts_time = stamp, trusts
    uplink_rig.configure(b, uplink)


def test_a_requeued_dead_letter_keeps_its_time():
    b = site()
    forwarding(b, Stamp(PAYLOAD))
    at = put(b)
    remote = uplink_rig.dial(b)
    remote.accept()
    while "$dead/up" not in core_of(b).sessions:
        for refused in remote.publishes():
            remote.puback(refused.packet_id, 0x99)
        b.advance(1000)
    assert b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now) == ""
    b.advance(5000)
    assert json.loads(remote.take().payload) == {"value": 1, "timestamp": at}


def test_an_uplink_sends_values_or_else_the_original():
    b = site()
    forwarding(b, with_values(NO_STAMP, DEFAULTS))
    uplinks_of(core_of(b)).of(core_of(b).sessions["$uplink/up"]).max_payload = 200
    core_of(b).outcomes.on = True
    at = put(b, b"21.5")
    put(b, b"[1,2,3]")
    remote = uplink_rig.dial(b)
    remote.accept()
    (metric,) = json.loads(remote.take().payload)["metrics"]
    assert (metric["name"], metric["value"], metric["timestamp"]) == ("t", 21.5, at)
    assert remote.take().payload == b"[1,2,3]"
    assert core_of(b).counters.values_unconverted == 1
    assert [(loss.cause, loss.count) for loss in core_of(b).outcomes.losses] == [("refused", 1)]


def test_an_uplink_sends_a_message_whose_time_exceeds_max_payload():
    b = site()
    forwarding(b, Stamp(PAYLOAD))
    uplinks_of(core_of(b)).of(core_of(b).sessions["$uplink/up"]).max_payload = 10
    put(b, b"21.5")
    remote = uplink_rig.dial(b)
    remote.accept()
    assert remote.take().payload == b"21.5"


@pytest.mark.parametrize(("trusted", "stamp"), [(True, NO_STAMP), (True, Stamp(PROPERTY)), (False, Stamp(PROPERTY))])
def test_a_chain_keeps_the_first_time_of_a_trusted_user(trusted, stamp):
    edge, hub = site(), site(trusted_time_users=["edge"] if trusted else ["another"])
    forwarding(edge, stamp)
    offline(hub)
    step(edge, 0, True)
    at = put(edge, user_property=[("forebay-received", "5")])
    hub.advance(9000)
    login = uplink_rig.login()
    login.username = "edge"
    uplink_rig.settle(uplink_rig.Joined(edge, hub, login))
    second = utc(hub)
    hub.crash()
    step(hub, HOUR_MS)
    assert times(hub) == [(at, "synchronised") if trusted else (second + HOUR_MS, "unsynchronised")]


@pytest.mark.parametrize(("before", "after"), [([], ["edge"]), (["edge"], []), (["edge"], ["edge"])])
def test_a_reload_can_end_the_trust_in_a_connection_but_not_begin_it(before, after):
    b = site(trusted_time_users=before)
    offline(b)
    edge = connect(b, "edge", username="edge")
    b.limits.trusted_time_users = after
    b.router.reload(b.limits, b.now)
    at = utc(b)
    edge.put("line/t", b"1", user_property=[("forebay-received", "5")])
    assert times(b) == [(5 if before == after else at, "unsynchronised")]


def test_a_gateway_is_disconnected_once_so_that_new_trust_begins():
    b = site()
    for stays in (False, True):
        connect(b, "edge", username="edge", user_property=[("uplink-origin", "g1")])
        b.limits.trusted_time_users = ["edge"]
        b.router.reload(b.limits, b.now)
        b.pump()
        assert (core_of(b).sessions["edge"].connection is not None) == stays


def test_an_uplink_that_trusts_its_remote_keeps_the_times_of_incoming_messages():
    edge, hub = site(), site()
    forwarding(edge, NO_STAMP, BOTH, trusts=True)
    offline(edge)
    edge.advance(9000)
    link = uplink_rig.Joined(edge, hub, uplink_rig.login())
    uplink_rig.settle(link)
    at = put(hub)
    uplink_rig.settle(link)
    assert times(edge) == [(at, "unsynchronised")]


def test_a_step_moves_a_mapped_value_only_if_it_has_arrived_in_this_boot():
    b = site(NO_STAMP)
    offline(b, filter="spBv1.0/#")
    offline(b, "other", "line/#")
    earlier = put(b)
    b.era = "boot 2"
    b.crash()
    at = put(b)
    for time, offset in ((earlier, 1), (at, 2)):
        b.router.port(MappedNodePort).publish_for_node(
            "spBv1.0/g/NDATA/n", spb_bytes.data(offset), time, 1, b.now, "unsynchronised", offset
        )
    b.advance(1000)
    step(b, HOUR_MS, True)
    assert times(b) == [(earlier, "unsynchronised"), (at + HOUR_MS, "synchronised")]


def test_death_timestamp_equals_its_arrival_time_when_the_clock_reading_jitters():
    b = site(bridge_death_time=True)
    host = connect(b, "host", expiry=10**6)
    host.subscribe("spBv1.0/#", qos=1)
    edge = connect(b, "edge", version=4, clean=True, will=("spBv1.0/g/NDEATH/e", spb_bytes.ndeath(0), 1, False))
    step(b, 1)
    edge.drop()
    (got,) = host.take_all()
    assert got.payload == spb_bytes.ndeath(0, int(dict(got.props["user_property"])["forebay-received"]))


@pytest.mark.parametrize(
    ("era", "behind_ms", "waits"),
    [("boot1 db", 60_000, False), ("boot1 db", 60_001, True), ("boot2 db", 0, True), ("boot2 restored", 0, False)],
)
def test_start_waits_for_a_clock_that_is_behind_or_is_usually_set(era, behind_ms, waits):
    b = site()
    core_of(b).arrivals.era = "boot1 db"
    step(b, 0, True)
    offline(b)  # causes a commit
    b.era, b.store.meta["clock.wall_ms"] = era, utc(b) + behind_ms
    b.crash()
    assert b.router.port(ArrivalPort).clock_wait_ms(b.now + 500) == (599_500 if waits else 0)


def test_failed_wait_for_the_clock_is_not_repeated_at_the_next_boot():
    core, restarted = bare_core(), UnsetClock()
    with_fields(core.arrivals.unset, has_source=True, waits_until=START + 1)
    for ms, waits in ((0, True), (1, False)):
        observe(core, START_UTC + ms, False, START + ms)
        restarted.load(core.open_commit.meta, START)
        assert StatePort(core).waits_for_clock() == restarted.has_source == waits


def test_age_of_a_queue_of_copies_survives_a_restart():
    b = site()
    offline(b)
    set_waiting_since(core_of(b), backlog_of(b, "historian"), START - 9000)
    put(b)
    b.crash()
    queue = backlog_of(b, "historian")
    copies = [dated_message(START + YEAR_2026_MS + ms) for ms in (-9999, -500, 500)]
    assert [waiting_since(core_of(b), queue, copy, START) - START for copy in copies] == [-9000, -500, 0]


@pytest.mark.parametrize("text", [b"", b"-5", b"1.5", b"1" * 14])
def test_invalid_claimed_time_is_ignored(text):
    claimed = dated_message(500, props=encode_pair(b"forebay-received", text))
    adopt_time(claimed)
    assert claimed.arrived_utc == 500


def test_times_that_a_service_has_written_are_noted_only_while_its_session_exists_and_the_clock_is_unset():
    b = site()
    port, unset = b.router.port(ArrivalPort), core_of(b).arrivals.unset
    for name in ("gone", "service"):
        offline(b, name)
        port.note_dated_by(name, utc(b))
        b.router.remove_session("gone", b.now)
    assert unset.first_sent == unset.last_sent == {session_of(b, "service").sid: b.now}
    step(b, HOUR_MS, synchronised=True)
    port.note_dated_by("service", utc(b))
    assert (len(b.router.port(OutcomePort).take_misdated()), unset.first_sent) == (1, {})


def test_copies_can_be_corrected_for_a_shared_group():
    b = site()
    offline(b, filter="$share/g/t")
    b.router.port(ArrivalPort).correct_copies_for(["gone", "$share/g/t"])
    assert core_of(b).arrivals.unset.correcting == [core_of(b).groups["$share/g/t"].sid]


def test_corrected_copy_leaves_the_sent_times_of_another_boot_alone():
    core = bare_core()
    core.arrivals.corrections = [Correction(1, 10, 5000, True, {1: 9}), Correction(10, 20, 7000, True, {1: 19})]
    core.arrivals.unset.correcting = [1]
    copy = dated_message()
    date_copy(core, persistent_session(core).backlog, copy, dated_message(offset=10, clock_state=PROVISIONAL))
    assert (copy.arrived_utc, [one.sent for one in core.arrivals.corrections]) == (START_UTC + 7000, [{1: 9}, {}])
