"""The order of messages in the replay's main cases. The property tests cover their combinations."""

import json

import pytest

from sparkplug._cache.last_values import EPOCHS_MAX
from sparkplug._cache.late_messages import AMBIGUOUS
from sparkplug._cache.stored_message import Origin, Record
from sparkplug._codec.compression import COMPRESSED
from sparkplug._replay import stream_replay as limits
from sparkplug._replay import unsent
from sparkplug._replay.live_feed import ALL_BIRTHS_INTERVAL_MS
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.sender import PROBES_MS, TOO_LARGE
from sparkplug._replay.session_control import NEXT_SERVER, REWINDS_MAX
from sparkplug._replay.stream_replay import Replay, snapshot_of
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId
from tests.support.sparkplug.messages import ID, T0, nbirth, ndeath
from tests.support.sparkplug.replay_rig import Source, StrictHost, rebirth_request

WRITE = Pb(metrics=[Pb.Metric(alias=2, long_value=1)]).SerializeToString()


class StreamReplayRig:
    def __init__(self, live_first: bool = True) -> None:
        self.replay = Replay(live_first, 10_000)
        self.log: list[Record] = []
        self.host = StrictHost()
        self.source = Source("n", self._store, lambda: T0 + len(self.log))
        self.source.births()

    @property
    def node(self) -> NodeReplay:
        return self.replay.nodes[NodeId("g", "n")]

    def _store(self, topic: str, payload: bytes) -> None:
        self.add(topic, payload, T0)

    def add(self, *fields) -> None:
        self.log.append(Record(len(self.log) + 1, *fields))
        self.replay.take(self.log[-1], T0)
        self.replay.head = len(self.log)

    def sent(self) -> list[str]:
        """Return the types of the newly sent messages, in lower case for those with historical values."""
        kinds = []
        for topic, payload in self.node.drain():
            self.host.take(topic, payload)
            kind = topic.split("/")[2]
            kinds.append(kind.lower() if any(one.is_historical for one in Pb.FromString(payload).metrics) else kind)
        return kinds

    def catch_up(self) -> list[str]:
        start = self.replay.history_start()
        if start is not None:
            self.replay.recall(self.log[start:], start, len(self.log), T0)
        self.node.advance(T0)
        return self.sent()

    def after_delivery(self) -> StreamReplayRig:
        """Deliver everything so far, let the replay window pass, and lose the link."""
        self.node.start(0, T0)
        self.catch_up()
        self.node.ask()
        self.node.confirmed(0)
        self.node.host_seen(10_000)
        self.node.rewind(False)
        return self


def test_in_order_mode_sends_births_then_history_then_current_births() -> None:
    rig = StreamReplayRig(live_first=False).after_delivery()
    rig.source.data(times=2)
    rig.node.start(1, T0)
    rig.source.data()
    assert rig.catch_up() == ["nbirth", "dbirth", "ddata", "ddata", "ddata", "NBIRTH", "DBIRTH"]
    rig.source.data()
    assert rig.sent() == ["DDATA"]
    assert rig.host.live == rig.source.latest


def test_live_first_sends_current_births_and_live_values_ahead_of_history() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data(times=2)
    rig.node.start(1, T0)
    rig.source.data()
    assert rig.sent() == ["NBIRTH", "DBIRTH", "DDATA"]
    assert rig.host.live == rig.source.latest
    assert rig.catch_up() == ["ddata", "ddata", "ddata"]  # the last one repeats the current value
    assert rig.host.last == rig.source.latest


def test_history_of_an_older_birth_is_sent_first_and_blocks_commands() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data()
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.births()
    rig.node.start(1, T0)
    assert rig.node.outdated
    with pytest.raises(PayloadError, match="other metrics"):
        rig.node.command("plc", WRITE, T0)
    assert rig.catch_up()[-2:] == ["NBIRTH", "DBIRTH"]
    assert rig.host.got == set(rig.source.made)
    assert rig.node.command("plc", WRITE, T0) == WRITE


def test_a_node_that_died_in_the_outage_shows_no_live_value() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data()
    rig.source.death(None)
    assert rig.node.wanted
    rig.node.start(1, T0)
    assert rig.catch_up() == ["nbirth", "dbirth", "ddata", "ndata", "ddata"]
    assert [(one.name, one.timestamp) for one in rig.host.nulls] == [("speed", T0), ("a", T0), ("b", T0)]
    assert rig.node.finished


def test_dead_device_gets_a_dbirth_for_its_history_and_the_node_stays_online() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data()
    rig.source.death("plc")
    rig.node.start(1, T0)
    assert rig.catch_up() == ["NBIRTH", "dbirth", "ddata", "ddata", "DDEATH"]


def test_node_lost_without_an_ndeath_comes_back_online_with_its_next_value() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.source_lost(T0)
    assert not rig.node.wanted
    rig.source.data()
    rig.node.start(1, T0)
    assert rig.catch_up() == ["NBIRTH", "DBIRTH", "ddata"]
    assert (rig.host.live, rig.node.notices.needs_birth) == (rig.source.latest, True)


def test_first_messages_of_a_new_node_wait_for_its_session_and_are_sent_as_live() -> None:
    rig = StreamReplayRig(live_first=False)
    rig.replay.expecting = True
    rig.source = Source("m", rig.source.publish, lambda: T0)
    rig.source.births()
    rig.source.data()
    node = rig.replay.nodes[NodeId("g", "m")]
    assert node.needed_from == 2
    node.start(0, T0)
    sent = [Pb.FromString(payload) for _, payload in node.drain()]
    assert [(one.seq, one.metrics[0].is_historical) for one in sent] == [(0, False), (1, False), (2, False)]


def test_number_of_backlog_resends_caused_by_rebirth_requests_is_limited() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.start(1, T0)
    rig.source.data()
    rig.sent()
    answers = []
    for _ in range(REWINDS_MAX + 1):
        assert rig.node.command(None, rebirth_request(), T0) is None
        answers.append(rig.catch_up())
    assert answers == [["NBIRTH", "DBIRTH", "ddata"]] * REWINDS_MAX + [["NBIRTH", "DBIRTH"]]
    assert rig.node.notices.unrepeated == 1
    rig.source.data(times=2)
    for _ in range(2):
        rig.node.command(None, rebirth_request(), T0)
    assert rig.node.notices.unrepeated == 3


def test_rebirth_requests_with_nothing_to_resend_do_not_count_toward_the_limit() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.start(1, T0)
    for _ in range(REWINDS_MAX):
        rig.node.command(None, rebirth_request(), T0)
    rig.source.data()
    rig.sent()
    rig.node.command(None, rebirth_request(), T0)
    assert (rig.catch_up(), rig.node.notices.unrepeated) == (["NBIRTH", "DBIRTH", "ddata"], 0)


def test_history_message_that_raises_an_error_does_not_block_later_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data(times=2)
    rig.node.start(1, T0)
    recall = rig.node.recall
    monkeypatch.setattr(
        rig.node, "recall", lambda record, *rest: 1 / 0 if record.offset == 3 else recall(record, *rest)
    )
    assert rig.catch_up() == ["NBIRTH", "DBIRTH", "ddata"]
    assert [record.offset for record, _ in rig.replay.failed] == [3]


def test_replay_advances_even_if_sessions_are_shorter_than_the_replay_window() -> None:
    rig = StreamReplayRig()
    rig.source.data(times=5)
    for session in range(3):
        rig.node.start(session, T0)
        rig.catch_up()
        rig.node.ask()
        rig.node.confirmed(session * 6000)
        rig.node.host_seen(session * 6000 + 5000)
        rig.node.rewind(False)
    assert rig.replay.floor() == len(rig.log)


def test_oversized_message_is_refused_once_and_leaves_no_gap() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.send("DATA", "plc", [Pb.Metric(alias=2, bytes_value=bytes(500))])
    rig.source.data()
    for session in (1, 2):
        rig.node.start(session, T0, max_bytes=300)
        assert rig.catch_up() == ["NBIRTH", "DBIRTH", "ddata"]
        rig.node.rewind(False)
    assert [(record.offset, why) for record, why in rig.node.notices.refused] == [(3, TOO_LARGE)]


def test_a_birth_beyond_the_limits_is_refused_with_its_data(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "BIRTH_BYTES_MAX", 400)
    rig = StreamReplayRig()
    rig.source.layout["plc"] = {f"tag {alias}": alias for alias in range(2, 40)}
    rig.source.birth("plc")
    rig.source.data()
    assert [record.offset for record, _ in rig.replay.refused + rig.node.notices.refused] == [3, 4]


def test_dead_node_is_evicted_at_the_node_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "NODES_MAX", 1)
    rig = StreamReplayRig().after_delivery()
    other = Source("m", rig.source.publish, lambda: T0)
    other.birth(None)
    assert len(rig.replay.refused) == 1
    rig.source.death(None)
    rig.after_delivery()
    other.birth(None)
    assert (list(rig.replay.nodes), rig.replay.forgotten) == ([NodeId("g", "m")], [NodeId("g", "n")])


def test_data_after_an_unreadable_birth_does_not_get_the_old_names() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.start(1, T0)
    rig.sent()
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.publish("spBv1.0/g/DBIRTH/n/plc", Pb(uuid=COMPRESSED, body=b"damaged").SerializeToString())
    rig.source.data()
    assert rig.catch_up() == ["DDEATH"]
    assert [record.offset for record, _ in rig.node.notices.refused] == [3, 4]
    assert rig.node.notices.undefined_metrics  # so a rebirth is requested
    rig.source.births()
    rig.catch_up()
    assert rig.host.live == rig.source.latest


def test_birth_missing_from_the_stored_stream_does_not_rename_earlier_history() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data(times=2)
    made, missed = set(rig.source.made), []
    rig.source.publish = lambda topic, payload: missed.append((topic, payload))
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.births()
    for offset, (topic, payload) in enumerate(missed, 100):
        rig.replay.seed(topic, payload, T0, offset)
    rig.node.start(1, T0)
    rig.catch_up()
    assert made <= rig.host.got <= set(rig.source.made)
    assert (rig.node.live, rig.host.live) == (True, {})


def test_an_empty_command_is_dropped_and_one_with_only_a_body_is_delivered() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.start(1, T0)
    for device in (None, "plc"):
        with pytest.raises(PayloadError, match="empty"):
            rig.node.command(device, b"", T0)
        assert rig.node.command(device, Pb(body=b"x").SerializeToString(), T0)


def test_any_number_of_births_survives_rewinds_and_restarts() -> None:
    rig = StreamReplayRig().after_delivery()
    for change in range(40):
        rig.source.layout["plc"] = {"a": 2 + change, "b": 3 + change}
        rig.source.births()
        rig.source.data(times=3)
    assert len(rig.node.cache.sources["plc"].epochs) <= EPOCHS_MAX
    for session in range(1, 100):
        rig.node.start(session, T0)
        start = rig.node.progress.sent_offset
        rig.replay.recall(rig.log[start : start + 7], start, min(start + 7, len(rig.log)), T0)
        rig.sent()
        rig.node.ask()
        rig.node.confirmed(session * 20_000)
        rig.node.host_seen(session * 20_000 + 10_000)
        assert (rig.node.notices.refused, rig.node.progress.stored_count) == (
            [],
            len(rig.log) - rig.node.progress.delivered_offset,
        )
        snapshot, rig.replay = json.loads(json.dumps(snapshot_of(rig.node))), Replay(True, 10_000)
        rig.replay.restore(NodeId("g", "n"), snapshot, len(rig.log))
    assert rig.host.got == set(rig.source.made)


def test_evicted_birth_is_not_replaced_by_an_older_one_when_rereading() -> None:
    for stored in (False, True):
        rig = StreamReplayRig().after_delivery()
        for change in range(20):
            rig.source.layout["plc"] = {"a": 2 + change % 2, "b": 3 - change % 2}
            rig.source.birth("plc")
            rig.source.data()
        birth = rig.log[-10]
        rig.node.dropped(birth.offset, lambda *_, birth=birth, stored=stored: birth if stored else None)
        rig.node.start(1, T0)
        rig.catch_up()
        assert rig.host.got <= set(rig.source.made)
        assert [record.offset for record, _ in rig.node.notices.refused] == ([] if stored else [birth.offset + 1])


def test_source_lost_without_a_death_is_replayed_as_an_offline_period() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.source_lost(T0 + 7, left=True)
    rig.source.births()
    rig.node.start(1, T0)
    rig.catch_up()
    assert [(one.name, one.timestamp) for one in rig.host.nulls] == [("speed", T0 + 7), ("a", T0 + 7), ("b", T0 + 7)]
    assert rig.host.last == rig.source.latest


def test_ndata_probes_follow_the_backlog_of_an_offline_node_before_it_finishes() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.source.data(times=3)
    rig.source.death(None)
    rig.replay.burst = True
    rig.node.start(1, T0)
    rig.catch_up()
    for ms in PROBES_MS[:3]:
        assert not rig.node.finished
        rig.node.advance(T0 + ms)
        assert rig.sent() == ["NDATA"]
    assert rig.node.finished


def test_original_payload_timestamps_are_kept_if_configured() -> None:
    rig = StreamReplayRig(live_first=False)
    rig.source.data(times=2)
    rig.replay.configure(False, 10_000, keep_timestamps=True)
    rig.node.start(1, T0 + 999)
    rig.catch_up()
    assert [message.timestamp - T0 for _, message in rig.host.messages[:4]] == [0, 1, 2, 3]


def test_next_server_command_is_not_forwarded_to_the_source_node() -> None:
    rig = StreamReplayRig()
    rig.source.layout[None][NEXT_SERVER] = 9
    rig.source.births()
    rig.after_delivery().node.start(1, T0)
    assert rig.node.command(None, Pb(metrics=[Pb.Metric(alias=9, boolean_value=True)]).SerializeToString(), T0) is None
    assert rig.node.notices.next_server


@pytest.mark.parametrize("value", [False, True])
@pytest.mark.parametrize("control", [NEXT_SERVER, "Node Control/Rebirth"])
def test_node_control_acts_only_if_true_and_the_rest_of_its_command_is_forwarded(control, value):
    rig = StreamReplayRig()
    rig.source.layout[None]["setpoint"] = 9
    rig.source.births()
    rig.after_delivery().node.start(1, T0)
    rig.sent()
    write = Pb.Metric(alias=9, long_value=1)
    command = Pb(metrics=[Pb.Metric(name=control, boolean_value=value), write])
    assert rig.node.command(None, command.SerializeToString(), T0) == Pb(metrics=[write]).SerializeToString()
    assert rig.node.notices.next_server == (value and control == NEXT_SERVER)
    assert bool(rig.node.drain()) == (value and control != NEXT_SERVER)


@pytest.mark.parametrize(
    ("origin", "alias", "doubts"), [(Origin.UNSURE, 3, 1), (Origin.UNSURE, 2, 0), (Origin.EARLIER, 3, 0)]
)
def test_alias_change_reports_earlier_unverified_backlog_as_possibly_misnamed(origin, alias, doubts):
    rig = StreamReplayRig()
    store = rig.source.publish
    rig.source.publish = lambda *message: rig.log.append(Record(len(rig.log) + 1, *message, T0, True, origin, 2))
    rig.source.data(times=3)
    for record in rig.log[2:]:
        rig.replay.take(record, T0)
    rig.source.publish = store
    rig.source.layout["plc"] = {"a": alias, "b": 5 - alias}
    rig.source.births()
    assert ["the 3 late messages" in text for text in rig.node.notices.warnings] == [True] * doubts


@pytest.mark.parametrize(
    ("historical", "changed", "named"), [(False, True, True), (True, False, True), (True, True, False)]
)
def test_a_requeued_message_never_gets_the_names_of_a_later_birth(historical, changed, named):
    rig = StreamReplayRig()
    rig.source.data()
    if changed:
        rig.source.layout["plc"] = {"a": 3, "b": 2}
    rig.source.births()
    rig.node.start(0, T0)
    rig.catch_up()
    metric = Pb.Metric(alias=2, timestamp=T0 + 2, long_value=777, is_historical=historical)
    payload = Pb(timestamp=T0 + 2, metrics=[metric]).SerializeToString()
    rig.add(rig.source.topic("DATA", "plc"), payload, T0, True, Origin.REQUEUED)
    rig.catch_up()
    assert [one.name for one in rig.host.got if one.value == 777] == ["a"] * named
    assert len(rig.node.notices.refused) == (not named)


@pytest.mark.parametrize("live_first", [False, True])
@pytest.mark.parametrize(("after_birth_ms", "live_datatype"), [(45, 4), (10_000, 0)])
def test_history_and_data_soon_after_a_birth_have_datatypes(live_first, after_birth_ms, live_datatype) -> None:
    rig = StreamReplayRig(live_first).after_delivery()
    rig.source.data(times=2)
    rig.source.death("plc")
    rig.source.birth("plc")
    rig.node.start(1, T0)
    start = rig.replay.history_start()
    rig.replay.recall(rig.log[start:], start, len(rig.log), T0)
    rig.node.advance(T0)
    now = T0 + after_birth_ms
    rig.source.publish = lambda *message: rig.replay.take(Record(len(rig.log) + 1, *message, now), now)
    rig.source.data()
    data = [Pb.FromString(payload) for topic, payload in rig.node.drain() if "DATA" in topic]
    datatypes = {(one.is_historical, one.datatype) for each in data for one in each.metrics}
    assert datatypes == {(True, 4), (False, live_datatype)}


def test_source_whose_messages_are_all_old_causes_no_storm_of_births() -> None:
    rig = StreamReplayRig().after_delivery()
    rig.node.start(1, T0)
    rig.catch_up()
    kinds = []
    for now in range(T0 + 10_000, T0 + 20_000, 100):
        rig.source.publish = lambda *message: rig.log.append(Record(len(rig.log) + 1, *message, T0))
        rig.source.data()
        rig.replay.take(rig.log[-1], now)
        rig.replay.head = len(rig.log)
        rig.replay.recall(rig.log[-1:], len(rig.log) - 1, len(rig.log), now)
        rig.node.advance(now)
        kinds += rig.sent()
    assert (kinds.count("NBIRTH"), kinds.count("DDATA")) == (2, 0)
    assert rig.host.got == set(rig.source.made)


def live_rig(live_first: bool = True) -> StreamReplayRig:
    rig = StreamReplayRig(live_first).after_delivery()
    rig.node.start(1, T0)
    rig.catch_up()
    return rig


def add_old(rig: StreamReplayRig, *fields, name: str = "a", **flags) -> None:
    """Store a value of the device's metric ``name`` that is not its current one."""
    latest = dict(rig.source.latest)
    payload = Pb(timestamp=T0 + 9, metrics=[rig.source.metric("plc", name, **flags)]).SerializeToString()
    rig.source.latest = latest
    rig.add(rig.source.topic("DATA", "plc"), payload, *fields)


@pytest.mark.parametrize("live_first", [False, True])
@pytest.mark.parametrize(
    "fields",
    [(T0, True), (T0, False), (T0, True, Origin.UNSURE, 2), (T0 - 60_000, True, Origin.REQUEUED)],
    ids=["the node's own", "mapped", "backlog", "resent"],
)
def test_all_history_waits_for_the_history_cursor_while_live_values_pass(live_first, fields) -> None:
    rig = live_rig(live_first)
    for _ in range(3):
        add_old(rig, *fields, is_historical=len(fields) == 2)
        add_old(rig, *fields, is_historical=len(fields) == 2)
        rig.source.data()
    assert (rig.sent(), rig.node.progress.backlog_length, rig.node.notices.delayed_live_messages) == (
        ["DDATA"] * 3,
        6,
        0,
    )
    assert [rig.node.progress.was_sent(offset) for offset in (3, 4, 5, 6)] == [False, False, True, False]
    for left in reversed(range(6)):
        start = rig.replay.history_start()
        rig.replay.recall(rig.log[start:], start, len(rig.log), T0, lambda _: False)
        assert (rig.sent(), rig.node.progress.backlog_length) == (["ddata"], left)
    assert rig.catch_up() == ["ddata"]  # the current value
    assert (rig.host.got, rig.host.last) == (set(rig.source.made), rig.source.latest)


def test_live_values_are_repeated_rather_than_tracked_beyond_the_limit(monkeypatch) -> None:
    monkeypatch.setattr(unsent, "RANGES_MAX", 2)
    rig = live_rig()
    for _ in range(4):
        add_old(rig, T0, True, is_historical=True)
        rig.source.data()
    rig.sent()
    assert rig.catch_up() == ["ddata"] * 7
    assert rig.host.got == set(rig.source.made)


def test_waiting_history_gets_the_aliases_of_a_new_birth_and_the_session_stays_live() -> None:
    rig = live_rig()
    add_old(rig, T0, True, is_historical=True)
    rig.source.layout["plc"] = {"a": 3, "b": 2}
    rig.source.births()
    rig.sent()
    assert rig.catch_up() == ["ddata", "ddata"]
    assert (rig.host.got, rig.host.last) == (set(rig.source.made), rig.source.latest)


@pytest.mark.parametrize("added", [{}, {"c": 4}])
def test_returning_host_gets_one_birth_sequence_unless_a_metric_has_changed(added) -> None:
    rig = StreamReplayRig()
    rig.source.data()
    rig.source.layout["plc"] |= added
    rig.source.birth("plc")
    rig.source.data()
    rig.node.start(0, T0)
    assert [kind for kind in rig.catch_up() if kind != "ddata"] == ["NBIRTH", "DBIRTH"]
    assert (rig.host.got, rig.host.last) == (set(rig.source.made), rig.source.latest)


@pytest.mark.parametrize(
    ("layout", "named"),
    [({"a": 2, "b": 3}, "ab"), ({"a": 2, "b": 4}, "a"), ({"a": 3, "b": 2}, ""), ({"a": 2}, "ab"), (None, "")],
)
def test_data_before_a_new_birth_waits_for_it_and_is_named_where_the_births_agree(layout, named) -> None:
    rig = live_rig()
    rig.replay.with_next_birth = lambda record: None
    for name in "ab":
        add_old(rig, T0, True, Origin.UNSEEN, 2, name=name)
    early = rig.source.made[-2:]
    assert (rig.catch_up(), rig.node.notices.refused, rig.replay.history_start()) == ([], [], None)
    if layout is None:
        rig.replay.with_next_birth = lambda record: record
        rig.node.tick(T0)
    else:
        rig.source.layout["plc"] = layout
        rig.source.births()
        rig.replay.with_next_birth = lambda record: record._replace(next_birth=rig.log[-1].payload)
    rig.catch_up()
    assert "".join(one.name for one in early if one in rig.host.got) == named
    assert rig.host.got <= set(rig.source.made)
    assert [why for _, why in rig.node.notices.refused] == [AMBIGUOUS] * (2 - len(named))


@pytest.mark.parametrize("live", [False, True])
def test_births_are_proportional_to_the_devices_that_change(live) -> None:
    rig, devices = StreamReplayRig(), [f"d{number}" for number in range(40)]
    rig.source.layout |= {device: {"a": 10 + number} for number, device in enumerate(devices)}
    rig.source.births()
    rig.after_delivery()
    if live:
        rig.node.start(1, T0)
        rig.sent()
    for device in devices:
        rig.source.layout[device]["a"] += 100
        rig.source.birth(device)
        rig.source.data(device)
    if not live:
        rig.node.start(1, T0)
    kinds = rig.catch_up()
    rig.node.advance(T0 + ALL_BIRTHS_INTERVAL_MS)
    kinds += rig.sent()
    assert sum(kind.upper() == "DBIRTH" for kind in kinds) <= 3 * len(rig.source.layout)
    assert rig.host.live == rig.source.latest
    assert rig.host.got >= set(rig.source.made[-2 * len(devices) :])


def test_history_of_a_device_that_its_node_no_longer_has_is_named_by_the_stored_birth() -> None:
    rig = live_rig()
    for _ in range(2):
        rig.source.birth(None)
    rig.sent()
    rig.after_delivery().node.start(2, T0)
    assert "plc" not in rig.node.cache.sources
    rig.replay.stored_births = lambda topic, offset: [rig.log[1]]
    add_old(rig, T0, True, Origin.REQUEUED)
    assert rig.catch_up() == ["NBIRTH", "dbirth", "ddata", "DDEATH"]
    assert rig.source.made[-1] in rig.host.got


@pytest.mark.parametrize("history_first", [False, True])
def test_history_in_a_live_message_waits_for_the_history_cursor(history_first) -> None:
    rig = live_rig()
    source = rig.source
    old, new = source.metric("plc", "a", is_historical=True), source.metric("plc", "a")
    source.send("DATA", "plc", [old, new] if history_first else [new, old])
    assert rig.sent() == ["DDATA"]
    assert rig.host.live == source.latest and source.made[-2] not in rig.host.got
    rig.catch_up()
    assert [one.long_value for one in rig.host.messages[-2][1].metrics] == [old.long_value]
    assert source.made[-2] in rig.host.got and rig.host.last == source.latest


def test_confirmation_covers_only_what_was_sent_before_it_was_requested():
    rig = live_rig()
    rig.source.data()
    rig.node.ask()
    rig.source.data()
    rig.node.confirmed(20_000)
    rig.node.host_seen(30_000)
    assert (rig.replay.floor(), rig.node.progress.stored_count, rig.node.unconfirmed) == (3, 1, True)


@pytest.mark.parametrize("answered_before", [False, True])
def test_rebirth_request_voids_earlier_confirmations(answered_before):
    rig = live_rig()
    rig.source.data()
    rig.node.ask()
    if answered_before:
        rig.node.confirmed(20_000)
    rig.node.command(None, rebirth_request(), T0)
    rig.catch_up()
    rig.node.confirmed(20_000)
    rig.node.host_seen(30_000)
    assert (rig.replay.floor(), rig.node.unconfirmed, rig.node.notices.host_missed) == (2, True, True)


def test_delivery_lets_rebirth_requests_repeat_data_again():
    rig = live_rig()
    for clock in range(20_000, 100_001, 20_000):
        rig.source.data()
        rig.node.command(None, rebirth_request(), T0)
        assert rig.catch_up()[-1] == "ddata"
        rig.node.ask()
        rig.node.confirmed(clock)
        rig.node.host_seen(clock + 10_000)


@pytest.mark.parametrize(
    ("received", "sent", "delayed"), [(T0 - 5000, ["DDATA"], 0), (T0 - 5001, [], 1), (0, ["DDATA"], 0)]
)
def test_message_is_live_for_five_seconds(received, sent, delayed):
    rig = live_rig()
    add_old(rig, received)
    assert (rig.sent(), rig.node.notices.delayed_live_messages, rig.replay.sent_live) == (sent, delayed, len(sent))


def test_live_death_ends_the_session_although_the_node_is_back():
    rig = live_rig()
    rig.source.death(None)
    rig.source.births()
    assert (rig.catch_up(), rig.node.finished) == ([], True)
    with pytest.raises(PayloadError, match="not published a birth"):
        rig.node.command(None, rebirth_request(), T0)
    assert rig.node.end()
    rig.node.start(2, T0)
    assert not rig.node.finished


def test_revived_node_does_not_revive_a_device_that_had_died():
    rig = StreamReplayRig()
    rig.source.death("plc")
    rig.node.source_lost(T0)
    rig.node.source_lost(T0)
    rig.source.data(None)
    assert (rig.node.cache.alive, rig.node.cache.sources["plc"].alive, rig.node.downtime.silences) == (True, False, {})


def test_late_data_does_not_end_a_silence():
    rig = StreamReplayRig()
    rig.node.source_lost(T0 + 70, left=True)
    add_old(rig, T0, True)
    rig.node.start(0, T0)
    rig.catch_up()
    assert rig.node.finished
    assert [null.timestamp for null in rig.host.nulls] == [T0 + 70] * 3


def test_late_device_death_is_history_and_leaves_the_device_online():
    rig = live_rig()
    rig.add(rig.source.topic("DEATH", "plc"), Pb(timestamp=T0 - 9).SerializeToString(), T0, True)
    rig.catch_up()
    assert [(null.name, null.timestamp) for null in rig.host.nulls] == [("a", T0 - 9), ("b", T0 - 9)]
    assert rig.host.last == rig.source.latest


def test_death_is_dated_by_the_clock_of_live_messages_after_a_restart():
    rig = StreamReplayRig()
    add_old(rig, T0 + 9 + 60_000)
    add_old(rig, T0, True)
    rig.source.death(None)
    snapshot, rig.replay = snapshot_of(rig.node), Replay(True, 0)
    rig.replay.restore(NodeId("g", "n"), snapshot, len(rig.log)).start(0, T0)
    rig.catch_up()
    assert {null.timestamp for null in rig.host.nulls} == {T0 - 60_000}


@pytest.mark.parametrize("live_first", [False, True])
def test_replayed_ddeath_has_the_time_of_the_death(live_first):
    rig = StreamReplayRig(live_first)
    rig.add(rig.source.topic("DEATH", "plc"), b"", T0 - 7)
    rig.node.start(0, T0)
    rig.catch_up()
    assert [message.timestamp for name, message in rig.host.messages if "DDEATH" in name] == [T0 - 7]


def test_only_overwritten_current_values_are_repeated_and_once_a_second():
    rig = live_rig()
    add_old(rig, T0, True)
    rig.catch_up()
    add_old(rig, T0, True, name="b")
    assert rig.catch_up() == ["ddata"]
    rig.node.advance(T0 + 999)
    assert rig.sent() == []
    rig.node.advance(T0 + 1000)
    assert rig.sent() == ["ddata"]
    assert [(one.alias, one.datatype) for one in rig.host.messages[-1][1].metrics] == [(3, 4)]


def test_probes_wait_for_their_time_and_end_with_the_session():
    rig = live_rig()
    rig.node.sender.expect_loss(T0)
    for ms, sent in [(1999, []), (2000, ["NDATA"]), (7999, [])]:
        rig.node.advance(T0 + ms)
        assert rig.sent() == sent
    rig.node.end()
    rig.node.start(2, T0)
    rig.node.advance(T0 + 8000)
    assert rig.sent() == ["NBIRTH", "DBIRTH"]


def test_settings_reach_known_and_new_nodes():
    rig = StreamReplayRig()
    rig.replay.configure(False, 77, keep_timestamps=True)
    rig.add(*nbirth())
    assert [
        (node.control.live_first, node.window.length_ms, node.sender.keep_timestamps)
        for node in rig.replay.nodes.values()
    ] == [(False, 77, True)] * 2


def test_data_of_an_unknown_node_is_refused_but_its_death_is_ignored():
    rig = StreamReplayRig()
    rig.add(*ndeath())
    rig.add("spBv1.0/g/NDATA/e", WRITE)
    rig.add("spBv1.0/g/DCMD/n/plc", WRITE)
    assert ([record.offset for record, _ in rig.replay.refused], rig.replay.unknown) == ([4, 5], {ID})


def test_dead_node_is_not_evicted_before_delivery_and_its_counts_outlast_it(monkeypatch):
    monkeypatch.setattr(limits, "NODES_MAX", 1)
    rig = live_rig()
    rig.source.data()
    rig.source.death(None)
    rig.node.end()
    rig.add(*nbirth())
    assert rig.replay.forgotten == []
    history = rig.after_delivery().node.sender.sent_history
    rig.add(*nbirth())
    assert (list(rig.replay.nodes), rig.replay.sent_live, rig.replay.sent_history) == ([ID], 1, history)


def test_source_limit_counts_restored_sources_and_lets_known_ones_be_born_again(monkeypatch):
    monkeypatch.setattr(limits, "SOURCES_MAX", 2)
    rig = StreamReplayRig()
    snapshot, rig.replay = snapshot_of(rig.node), Replay(True, 0)
    rig.replay.restore(NodeId("g", "n"), snapshot, 2)
    rig.add(*nbirth())
    rig.source.births()
    assert [record.offset for record, _ in rig.replay.refused] == [3]


def test_restored_offsets_end_with_the_stream():
    node = Replay(True, 0).restore(ID, snapshot_of(live_rig().node), 1)
    assert (
        node.progress.delivered_offset,
        node.progress.sent_offset,
        node.progress.last_offset,
        node.progress.seen_offset,
    ) == (1, 1, 1, 1)


@pytest.mark.parametrize(("offset", "defined"), [(2, True), (3, False)])
def test_lost_birth_voids_the_names_unless_it_was_read_before(offset, defined):
    rig = live_rig()
    rig.replay.missed(Record(offset, rig.source.topic("BIRTH", "plc"), b""), T0)
    assert rig.node.cache.sources["plc"].defined == rig.node.live == defined


@pytest.mark.parametrize(("offset", "position"), [(3, 3), (99, 4)])
def test_replay_continues_after_dropped_messages(offset, position):
    rig = StreamReplayRig()
    rig.source.data(times=2)
    rig.node.dropped(offset)
    assert rig.node.progress.delivered_offset == rig.node.progress.sent_offset == position


def test_history_read_for_a_later_offset_does_not_skip_a_backlog():
    rig = StreamReplayRig()
    rig.source.data(times=2)
    rig.node.start(0, T0)
    rig.replay.recall(rig.log[3:], 3, 4, T0)
    assert rig.replay.history_start() == 0


def test_undefined_metric_asks_for_a_birth_until_that_is_reset():
    rig = live_rig()
    rig.source.send("DATA", "plc", [Pb.Metric(alias=9)])
    assert rig.node.notices.undefined_metrics == {"plc/alias 9": 3}
