import pytest

from sparkplug._host.node_view import NodeView
from sparkplug.actions import Action, Data, Missing, Offline, Online, Refused
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PayloadError, Template
from sparkplug.payload import encode
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import Topic, parse
from tests.support.sparkplug.messages import ID, T0, Message, data, dbirth, ddeath, metric, nbirth, ndeath, topic

NODE, DEVICE = None, "d"


class Seen:
    """A node view and the actions that it returned."""

    def __init__(self, *messages: Message) -> None:
        self.view = NodeView(ID, 2000)
        self.now = T0
        self.told: list[Action] = []
        for message in messages:
            self.get(message)

    def get(self, message: Message) -> list[Action]:
        found = parse(message[0])
        assert isinstance(found, Topic)
        actions = self.view.receive(found, message[1], self.now)
        self.told += actions
        return actions

    def wait(self, ms: int) -> list[Action]:
        self.now += ms
        actions = self.view.tick(self.now)
        self.told += actions
        return actions

    def value(self, device: str | None = NODE, name: str = "speed") -> object:
        source = self.view.source(device)
        assert source is not None
        return source.metrics[name].value

    def values(self, *, late: bool) -> list[object]:
        """Return the values of data messages, without those of births."""
        told = [one for one in self.told if isinstance(one, Data) and one.late is late]
        return [one.metrics[0].value if one.metrics else None for one in told if len(one.payload.metrics) == 1]


def alive() -> Seen:
    """Return the view of a node and one device after their births."""
    return Seen(nbirth(), dbirth(T0 + 1, 1, metrics=[metric("temp", 2, 20), metric("flow", 3, 30)]))


def refused(actions: list[Action]) -> str:
    (one,) = actions
    assert isinstance(one, Refused)
    return one.reason


def test_births_bring_node_and_device_online_with_their_values() -> None:
    seen = alive()
    assert [one for one in seen.told if isinstance(one, Online)] == [Online(ID, NODE, T0), Online(ID, DEVICE, T0 + 1)]
    assert (seen.value(), seen.value(DEVICE, "temp")) == (10, 20)
    assert (seen.view.bd_seq, seen.view.wants_rebirth, seen.view.armed) == (0, False, False)


def test_data_aliases_are_resolved_to_the_metric_names_of_the_birth() -> None:
    seen = alive()
    (told,) = seen.get(data(T0 + 2, 2, -5))
    assert isinstance(told, Data)
    assert (told.device, told.late, [(one.name, one.value) for one in told.metrics]) == (NODE, False, [("speed", -5)])
    seen.get(data(T0 + 3, 3, 21, device="d", alias=2))
    assert (seen.value(), seen.value(DEVICE, "temp")) == (-5, 21)


def test_historical_value_is_reported_but_does_not_replace_the_live_value() -> None:
    seen = alive()
    seen.get(data(T0 + 2, 2, 5, historical=True))
    assert seen.value() == 10
    assert seen.values(late=False) == [5]


def test_backlog_with_old_payload_timestamps_is_still_in_order() -> None:
    seen = alive()
    seen.get(data(T0 - 5000, 2, 5, historical=True))
    seen.get(data(T0 + 3, 3, 6))
    assert seen.values(late=False) == [5, 6]
    assert not seen.view.wants_rebirth


def test_unknown_alias_triggers_a_rebirth_request() -> None:
    seen = alive()
    told = seen.get(data(T0 + 2, 2, 5, alias=9))
    assert refused(told[1:]) == "the birth had no metric alias 9"
    assert seen.view.wants_rebirth


def test_device_data_without_a_dbirth_triggers_a_rebirth_request() -> None:
    seen = alive()
    assert refused(seen.get(data(T0 + 2, 2, 5, device="other"))) == "the device has not published a birth"
    assert seen.view.wants_rebirth


def test_ddeath_takes_the_device_offline_at_the_payload_timestamp() -> None:
    seen = alive()
    seen.now = T0 + 500
    assert seen.get(ddeath(T0 + 2, 2)) == [Offline(ID, DEVICE, T0 + 2)]
    device = seen.view.devices["d"]
    assert (device.online, device.at, device.metrics["temp"].value) == (False, T0 + 2, 20)
    assert seen.view.online
    seen.view.wants_rebirth = False
    assert refused(seen.get(ddeath(T0 + 3, 3))) == "the device has not published a birth"
    assert not seen.view.wants_rebirth


def test_node_death_takes_its_devices_offline_at_the_hosts_time() -> None:
    seen = alive()
    seen.now = T0 + 500
    assert seen.get(ndeath(0)) == [Offline(ID, DEVICE, T0 + 500), Offline(ID, NODE, T0 + 500)]
    assert not seen.view.online
    assert not seen.view.devices["d"].online
    assert seen.get(ndeath(0)) == []  # an explicit one and the will


def test_ndeath_with_another_bdseq_is_ignored_if_data_follows() -> None:
    seen = Seen(nbirth(bd_seq=1))
    assert "bdSeq 0" in refused(seen.get(ndeath(0)))
    assert seen.view.online
    assert seen.view.wants_rebirth
    seen.wait(29_999)
    seen.get(data(T0 + 30_000, 1, 4))
    seen.wait(100_000)
    assert seen.view.online


def test_node_goes_offline_if_silent_after_an_ndeath_with_another_bdseq() -> None:
    seen = Seen(nbirth(bd_seq=1), ndeath(0))
    assert seen.wait(29_999) == []
    assert seen.wait(1) == [Offline(ID, NODE, T0 + 30_000)]


@pytest.mark.parametrize(("born", "dead"), [(None, 3), (3, None), (None, None)])
def test_ndeath_applies_if_birth_or_death_has_no_bdseq(born: int | None, dead: int | None) -> None:
    seen = Seen(nbirth(bd_seq=born), ndeath(dead))
    assert not seen.view.online


def test_out_of_order_messages_are_reported_in_sequence_order() -> None:
    seen = alive()
    for seq in (4, 3, 5, 2):
        seen.get(data(T0 + seq, seq, seq))
    assert seen.values(late=False) == [2, 3, 4, 5]
    assert not seen.view.armed
    seen.wait(5000)
    assert not seen.view.wants_rebirth


def test_unfilled_sequence_gap_is_reported_and_triggers_a_rebirth_request() -> None:
    seen = alive()
    seen.get(data(T0 + 5, 5, 5))
    assert seen.view.armed
    assert seen.wait(1999) == []
    told = seen.wait(1)
    assert told[0] == Missing(ID, 3)
    assert seen.values(late=False) == [5]
    assert seen.view.wants_rebirth
    assert not seen.view.armed


def test_message_arriving_after_its_gap_timed_out_is_marked_late() -> None:
    seen = alive()
    seen.get(data(T0 + 5, 5, 5))
    seen.wait(2000)
    seen.get(data(T0 + 3, 3, 3))
    assert (seen.values(late=True), seen.value()) == ([3], 5)


def test_dbirth_may_arrive_after_the_device_data() -> None:
    seen = Seen(nbirth(), data(T0 + 2, 2, 7, device="d", alias=2), dbirth(T0 + 1, 1))
    assert seen.value(DEVICE, "temp") == 7


def test_duplicate_is_dropped_but_another_payload_with_the_same_seq_is_not() -> None:
    seen = alive()
    assert seen.get(nbirth()) == []
    seen.get(data(T0 + 2, 2, 5))
    assert seen.get(data(T0 + 2, 2, 5)) == []
    seen.get(data(T0 + 4, 4, 7))
    assert seen.get(data(T0 + 4, 4, 7)) == []
    told = seen.get(data(T0 + 5, 4, 8))  # the same seq: 256 later, or a fault
    assert told[0] == Missing(ID, 1)
    assert seen.view.wants_rebirth


def test_data_older_than_the_birth_is_history_and_uses_the_previous_names() -> None:
    seen = Seen(
        nbirth(T0, bd_seq=0, metrics=[metric("old", 1), metric("speed", 2)]),
        ndeath(0),
        nbirth(T0 + 1000, bd_seq=1, metrics=[metric("speed", 1, 10), metric("new", 2)]),
    )
    seen.get(data(T0 + 500, 77, 99))
    (late,) = [one for one in seen.told if isinstance(one, Data) and one.late]
    assert [(one.name, one.value) for one in late.metrics] == [("old", 99)]
    assert seen.value() == 10
    assert not seen.view.armed
    (unnamed,) = seen.get(data(T0 - 500, 78, 98))  # of a session of which nothing is known
    assert isinstance(unnamed, Data)
    assert (unnamed.late, unnamed.metrics) == (True, [])
    assert refused(seen.get(dbirth(T0 + 500, 3))) == "belongs to an earlier session"
    seen.get(data(T0 + 1001, 1, 12))
    assert seen.value() == 12


def test_data_that_arrives_before_its_birth_is_buffered_until_the_birth() -> None:
    seen = Seen()
    assert seen.get(data(T0 + 2, 1, 5)) == []
    assert seen.wait(1999) == []
    assert not seen.view.wants_rebirth
    seen.wait(1)
    told = seen.get(nbirth(T0 + 1))
    assert (seen.value(), seen.values(late=False)) == (5, [5])
    assert len(told) == 3


def test_missing_birth_triggers_a_rebirth_request() -> None:
    seen = Seen(data(T0 + 2, 1, 5))
    seen.wait(2000)
    assert seen.view.wants_rebirth


def test_data_of_the_previous_session_before_the_new_birth_counts_as_history() -> None:
    seen = Seen(nbirth(T0, bd_seq=0), ndeath(0))
    seen.get(data(T0 + 400, 30, 5))
    seen.get(nbirth(T0 + 500, bd_seq=1))
    assert (seen.value(), seen.values(late=True), seen.values(late=False)) == (10, [5], [])
    seen.wait(5000)
    assert not seen.view.wants_rebirth


def test_buffer_before_a_birth_is_bounded_and_reported() -> None:
    seen = Seen(*(data(T0 + seq, seq % 256, seq) for seq in range(300)))
    assert len([one for one in seen.told if isinstance(one, Data) and one.late]) == 44


def test_buffer_before_a_birth_is_bounded_in_bytes() -> None:
    seen = Seen()
    for seq in range(9):
        told = seen.get((topic("NDATA"), encode(Payload(T0, [], seq, body=bytes(200_000)))))
        assert [type(one) for one in told] == ([] if seq < 4 else [Data])


def test_device_count_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sparkplug._host.node_view._DEVICES_MAX", 2)
    seen = Seen(nbirth())
    for number in range(3):
        told = seen.get(dbirth(T0, 1 + number, f"d{number}", [metric("x")]))
    assert refused(told) == "more than 2 devices"
    assert list(seen.view.devices) == ["d0", "d1"]
    assert isinstance(seen.get(dbirth(T0 + 1, 4, "d1", [metric("x")]))[0], Online)


def test_an_older_birth_never_replaces_a_newer_one() -> None:
    seen = Seen(nbirth(T0, bd_seq=5))
    assert "older" in refused(seen.get(nbirth(T0 - 1, bd_seq=4)))
    assert (seen.view.bd_seq, seen.value()) == (5, 10)


def test_birth_reusing_the_bdseq_of_an_ndeath_needs_a_rebirth_request_first() -> None:
    seen = Seen(nbirth(T0, bd_seq=0), ndeath(0))
    assert "death" in refused(seen.get(nbirth(T0 + 10, bd_seq=0)))
    assert seen.view.wants_rebirth
    assert "death" in refused(seen.get(nbirth(T0 + 11, bd_seq=0)))  # nobody was asked yet
    seen.view.asked = True
    assert "death" in refused(seen.get(nbirth(T0 + 11, bd_seq=0)))
    seen.get(nbirth(T0 + 20, bd_seq=0))
    assert seen.view.online
    assert not seen.view.asked


def test_birth_arriving_after_its_own_death_is_refused() -> None:
    seen = Seen(nbirth(T0, bd_seq=0), ndeath(0), ndeath(1), ndeath(0))
    assert "bdSeq 1" in refused(seen.get(nbirth(T0 + 10, bd_seq=1)))
    seen.get(nbirth(T0 + 20, bd_seq=2))
    assert seen.view.online


def test_birth_arriving_after_its_death_does_not_replace_a_newer_birth() -> None:
    seen = Seen(nbirth(T0, bd_seq=0), ndeath(0), ndeath(1), nbirth(T0 + 10, bd_seq=2))
    assert "bdSeq 1" in refused(seen.get(nbirth(T0 + 10, bd_seq=1)))
    assert seen.view.bd_seq == 2


def test_duplicate_birth_does_not_revive_a_dead_session() -> None:
    seen = Seen(nbirth(T0, bd_seq=3), ndeath(3))
    seen.view.asked = True
    assert "duplicate" in refused(seen.get(nbirth(T0, bd_seq=3)))
    assert not seen.view.online


def test_birth_with_an_older_timestamp_is_accepted_after_a_rebirth_request() -> None:
    seen = Seen(nbirth(T0, bd_seq=3), ndeath(3))
    assert "older" in refused(seen.get(nbirth(T0 - 3_600_000, bd_seq=4)))
    seen.view.asked = True
    seen.get(nbirth(T0 - 3_599_000, bd_seq=4))
    assert seen.view.online


def test_node_rebirth_marks_devices_offline_until_their_next_dbirth() -> None:
    seen = alive()
    told = seen.get(nbirth(T0 + 10))
    assert told[0] == Offline(ID, DEVICE, T0)
    seen.get(dbirth(T0 + 11, 1))
    assert seen.view.devices["d"].online


@pytest.mark.parametrize(
    "message",
    [
        nbirth(metrics=[metric("a", 1), metric("b", 1)]),
        dbirth(T0 + 2, 2, "other", [metric("a", 1)]),
        dbirth(T0 + 2, 2, "other", [metric("a", 2)]),
    ],
)
def test_birth_with_a_duplicate_alias_is_refused(message: Message) -> None:
    seen = alive() if "DBIRTH" in message[0] else Seen()
    assert "given to two metrics" in refused(seen.get(message))


def test_new_dbirth_may_reassign_aliases() -> None:
    seen = alive()
    seen.get(dbirth(T0 + 2, 2, metrics=[metric("flow", 2), metric("temp", 4)]))
    seen.get(dbirth(T0 + 3, 3, "other", [metric("x", 3)]))
    assert seen.view.devices["other"].online


def test_birth_with_invalid_names_is_partly_accepted() -> None:
    seen = Seen()
    told = seen.get(nbirth(metrics=[Metric(None, 5, T0, 3, 1), metric("a", 1, 2)]))
    assert refused(told[-1:]) == "a metric has no name"
    assert seen.value(name="a") == 2


@pytest.mark.parametrize("type", ["NBIRTH", "NDATA"])
def test_out_of_range_seq_is_refused_instead_of_wrapped(type: str) -> None:
    seen = alive()
    message = topic(type), encode(Payload(T0 + 5)) + b"\x18\x80\x02"  # seq 256
    assert refused(seen.get(message)) == "seq 256 is out of range"


def test_data_without_a_seq_is_processed_in_arrival_order() -> None:
    seen = alive()
    seen.get(data(T0 + 2, None, 5))
    seen.get(data(T0 + 3, 2, 6))
    assert seen.values(late=False) == [5, 6]


def test_undecodable_payload_raises_payload_error_and_the_node_stays_online() -> None:
    seen = alive()
    for type in ("NBIRTH", "NDEATH", "NDATA"):
        with pytest.raises(PayloadError):
            seen.get((topic(type), b"\xff\xff"))
    assert seen.view.online


@pytest.mark.parametrize("overtakes", [False, True])
def test_invalid_value_in_a_birth_is_null_and_costs_no_other_metric(overtakes: bool) -> None:
    def with_invalid(message: Message) -> Message:
        payload = Pb.FromString(message[1])
        payload.metrics.add(name="level", datatype=DataType.UInt8, int_value=300)
        return message[0], payload.SerializeToString()

    births = [with_invalid(nbirth()), with_invalid(dbirth(T0 + 1, 1))]
    seen = Seen(*(births[::-1] if overtakes else births), data(T0 + 2, 2, 5, device=DEVICE, alias=2))
    assert [seen.value(), seen.value(DEVICE, "temp")] == [10, 5]
    assert [seen.value(NODE, "level"), seen.value(DEVICE, "level")] == [None, None]
    reasons = [one.reason for one in seen.told if isinstance(one, Refused)]
    assert reasons == ["metric 'level': 300 is out of the range of UInt8"] * 2


def test_undecodable_buffered_message_does_not_block_the_other_messages() -> None:
    seen = Seen()
    seen.get((topic("NDATA"), b"\xff"))
    seen.get(data(T0 + 2, 1, 5))
    told = seen.get(nbirth(T0 + 1))
    assert any(isinstance(one, Refused) for one in told)
    assert seen.value() == 5


def test_lost_link_makes_the_node_unknown_until_its_next_birth() -> None:
    seen = alive()
    seen.get(data(T0 + 3, 3, 5))  # waits for seq 2
    told = seen.view.link_lost(T0 + 9)
    assert isinstance(told[0], Missing)
    assert told[-2:] == [Offline(ID, DEVICE, T0 + 9), Offline(ID, NODE, T0 + 9)]
    assert seen.value() == 5
    seen.get(data(T0 + 10, 4, 6))
    (late,) = seen.view.link_lost(T0 + 11)
    assert isinstance(late, Data)
    assert (late.late, late.metrics[0].name) == (True, "speed")
    seen.get(nbirth(T0 + 20, bd_seq=0))  # a rebirth within the session of the node: no death was seen
    assert seen.view.online


def test_template_members_omitted_from_a_data_message_keep_their_values() -> None:
    whole = Template(None, [metric("x"), metric("y")], [], "T")
    seen = Seen(nbirth(metrics=[Metric("t", 1, T0, DataType.Template, whole)]))
    part = Metric(None, 1, T0 + 1, DataType.Template, Template(None, [metric("y", value=8)], [], "T"))
    seen.get((topic("NDATA"), encode(Payload(T0 + 1, [part], 1), with_datatypes=False)))
    value = seen.value(name="t")
    assert isinstance(value, Template)
    assert [one.value for one in value.metrics] == [1, 8]


def test_aliases_of_a_birth_apply_after_the_clock_was_set_back() -> None:
    seen, at = Seen(nbirth(T0)), T0 - 3_600_000
    seen.get(nbirth(at, metrics=[metric("load", 1)]))
    (told,) = seen.get(data(at + 1, 1, 7))
    assert (told.late, [one.name for one in told.metrics]) == (False, ["load"])


@pytest.mark.parametrize("proof", [nbirth(T0 + 1, bd_seq=1), ndeath(1)])
def test_birth_or_matching_death_ends_the_timer_of_a_doubtful_death(proof):
    seen = Seen(nbirth(bd_seq=1), ndeath(0))
    assert seen.view.armed
    seen.get(proof)
    assert not seen.view.armed


def test_accepted_birth_clears_all_deaths_with_its_bd_seq():
    seen = Seen(ndeath(), ndeath())
    seen.view.asked = True
    seen.get(nbirth())
    assert seen.get(nbirth(T0 + 1))[0] == Online(ID, NODE, T0 + 1)


def test_node_that_keeps_its_bd_seq_and_answers_twice_is_asked_only_once():
    seen = Seen(nbirth(), ndeath(), nbirth(T0 + 1))
    assert seen.view.wants_rebirth
    seen.view.asked = True
    for time in (T0 + 2, T0 + 3):
        seen.get(ndeath())
        assert seen.get(nbirth(time))[0] == Online(ID, NODE, time)
    assert not seen.view.wants_rebirth


@pytest.mark.parametrize(("bd_seq", "age", "asks"), [(5, 10_000, True), (4, 10_001, False)])
def test_older_birth_causes_a_rebirth_request_only_within_the_session(bd_seq, age, asks):
    seen = Seen(nbirth(bd_seq=5))
    assert "older" in refused(seen.get(nbirth(T0 - age, bd_seq=bd_seq)))
    assert seen.view.wants_rebirth == asks


def test_late_device_data_keeps_its_name_after_the_node_has_taken_its_alias():
    seen = Seen(nbirth(), dbirth(T0, 1), nbirth(T0 + 9, metrics=[metric("load", 2)]))
    seen.get(dbirth(T0 + 9, 1, metrics=[metric("flow", 1)]))
    (late,) = seen.get(data(T0, 70, -5, device="d", alias=2))
    assert (late.metrics[0].name, late.metrics[0].value, seen.value(DEVICE, "flow")) == ("temp", -5, 1)


def test_buffer_before_a_birth_has_its_whole_size_again_after_a_lost_link():
    seen = Seen()
    for _ in range(2):
        assert seen.get((topic("NDATA"), encode(Payload(T0, [], 1, body=bytes(600_000))))) == []
        seen.view.link_lost(T0)


def test_more_data_does_not_postpone_the_request_for_a_birth():
    seen = Seen(data(T0, 1, 5))
    seen.wait(1999)
    seen.get(data(T0, 2, 6))
    seen.wait(1)
    assert seen.view.wants_rebirth


def test_death_releases_the_data_behind_every_gap():
    assert Seen(nbirth(), data(T0, 2, 2), data(T0, 4, 4), ndeath()).values(late=False) == [2, 4]


def test_births_and_a_death_without_timestamps_are_dated_by_their_arrival() -> None:
    seen = Seen(nbirth(None), dbirth(None, 1))
    assert [seen.view.source(device).at for device in (NODE, DEVICE)] == [T0, T0]
    seen.wait(7)
    assert seen.get(ddeath(None, 2)) == [Offline(ID, DEVICE, T0 + 7)]


def test_bad_value_among_reordered_messages_costs_no_other() -> None:
    small = Metric("temp", 2, T0, DataType.UInt8, 1)
    seen = Seen(
        nbirth(),
        dbirth(T0 + 2, 2, metrics=[small]),
        data(T0 + 3, 3, 300, device=DEVICE, alias=2),
        data(T0 + 4, 4, 7, device=DEVICE, alias=2),
    )
    actions = seen.get(data(T0 + 1, 1, 11))
    assert (seen.value(DEVICE, "temp"), sum(isinstance(action, Refused) for action in actions)) == (7, 1)
