import zlib
from collections.abc import Sequence

import pytest

from sparkplug import republish
from sparkplug._cache.late_messages import AMBIGUOUS, FOREIGN
from sparkplug._codec.compression import COMPRESSED
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug._republish.sources import Output, ToSource
from sparkplug.actions import Publish, Refused
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, Template
from sparkplug.node import Phase
from sparkplug.payload import decode, encode
from sparkplug.republish import Republisher
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.state import State
from sparkplug.state import encode as encode_state
from sparkplug.topic import NodeId
from tests.support.sparkplug.messages import ID, T0, Message, data, dbirth, ddeath, metric, nbirth, ndeath, topic

OWN = NodeId("G", "E")


class RepublisherRig:
    """Feeds the republish state machine messages with keys 1, 2, 3 ... and decodes its output, resolving aliases to
    names.
    """

    def __init__(self, *, born: bool = True, **options: object) -> None:
        self.machine = Republisher(OWN, **options)  # type: ignore[arg-type]
        self.now = T0
        self.key = 0
        self.names: dict[int, str] = {}
        if born:
            self.connect()

    def connect(self) -> list[tuple[str, dict[str, object], bool]]:
        self.machine.connect(self.now)
        return self.said(self.machine.connected(self.now))

    def take(self, message: Message, *, age: int = 0, late: bool = False) -> list[tuple[str, dict[str, object], bool]]:
        self.key += 1
        return self.said(self.machine.take(self.key, *message, self.now, late=late, received=self.now - age))

    def tick(self, ms: int = 100) -> list[tuple[str, dict[str, object], bool]]:
        self.now += ms
        return self.said(self.machine.tick(self.now))

    def said(self, actions: Sequence[Output]) -> list[tuple[str, dict[str, object], bool]]:
        """Return for each publish its ``TYPE[/DEVICE]``, its values by name, and whether all of them are historical."""
        found = []
        for action in actions:
            if not isinstance(action, Publish):
                continue
            levels = action.topic.split("/")
            payload = decode(action.payload)
            for one in payload.metrics:
                if one.name and one.alias is not None:
                    self.names[one.alias] = one.name
            values: dict[str, object] = {one.name or self.names[one.alias or 0]: one.value for one in payload.metrics}
            values.pop("bdSeq", None)
            values.pop(REBIRTH, None)
            past = bool(payload.metrics) and all(one.is_historical for one in payload.metrics)
            found.append(("/".join([levels[2], *levels[4:]]), values, past))
        return found

    def settled(self) -> list[object]:
        self.machine.confirmed(self.machine.sent)
        return sorted(self.machine.settled())  # type: ignore[type-var]


def refused(actions: Sequence[Output]) -> list[str]:
    return [one.reason for one in actions if isinstance(one, Refused)]


def test_live_source_is_republished_as_a_live_device() -> None:
    rig = RepublisherRig()
    assert rig.take(nbirth()) == [("DBIRTH/g:e", {"speed": 10}, False)]
    assert rig.take(dbirth(T0, 1)) == [("DBIRTH/g:e:d", {"temp": 20}, False)]
    assert rig.take(data(T0 + 1, 2, 11)) == [("DDATA/g:e", {"speed": 11}, False)]
    assert rig.take(data(T0 + 1, 3, 21, device="d", alias=2)) == [("DDATA/g:e:d", {"temp": 21}, False)]
    assert rig.take(ddeath(T0 + 2, 4)) == [("DDEATH/g:e:d", {}, False)]
    assert rig.take(ndeath()) == [("DDEATH/g:e", {}, False)]
    assert rig.settled() == [1, 2, 3, 4, 5, 6]


def test_data_received_before_connecting_is_sent_as_history_after_the_births() -> None:
    rig = RepublisherRig(born=False)
    for message in (nbirth(), data(T0 + 1, 1, 11), data(T0 + 2, 2, 12)):
        assert rig.take(message) == []
    assert rig.machine.settled() == []
    assert rig.connect() == [
        ("NBIRTH", {}, False),
        ("DBIRTH/g:e", {"speed": 12}, False),
        ("DDATA/g:e", {"speed": 10}, True),
        ("DDATA/g:e", {"speed": 11}, True),
        ("DDATA/g:e", {"speed": 12}, True),
    ]
    assert rig.settled() == [1, 2, 3]


def test_history_keeps_its_timestamp_and_gets_its_seq_when_sent() -> None:
    rig = RepublisherRig(born=False)
    rig.take(nbirth())
    rig.take(data(T0 + 1, 200, 11))
    rig.machine.connect(T0 + 50)
    sent = [decode(one.payload) for one in rig.machine.connected(T0 + 50) if isinstance(one, Publish)]
    assert [one.seq for one in sent] == [0, 1, 2, 3]
    assert (sent[3].timestamp, sent[3].metrics[0].timestamp, sent[3].metrics[0].name) == (T0 + 50, T0 + 1, None)


def test_backlog_is_throttled_and_live_values_bypass_it() -> None:
    rig = RepublisherRig(rate=10)
    rig.take(nbirth())
    first = [rig.take(data(T0 + n, n, n), age=60_000) for n in range(1, 6)]
    assert first[0] == [("DDATA/g:e", {"speed": 1}, True)]
    rig.take(dbirth(T0, 6))
    assert rig.take(data(T0 + 10, 7, 10)) == [("DDATA/g:e", {"speed": 10}, False)]
    rest = [rig.tick(100) for _ in range(6)]
    assert [one for part in first[1:] + rest for one in part] == [
        ("DDATA/g:e", {"speed": n}, True) for n in range(2, 6)
    ]


def test_newest_values_follow_the_backlog_as_live_data() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    assert rig.take(data(T0 + 1, 1, 11), age=60_000) == [("DDATA/g:e", {"speed": 11}, True)]
    assert rig.tick(500) == []
    assert rig.tick(600) == [("DDATA/g:e", {"speed": 11}, False)]
    assert rig.tick(2000) == []


def test_late_data_resolves_aliases_with_the_birth_whose_seq_it_continues() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(nbirth(T0 + 1000, metrics=[metric("load", 1, 5, T0 + 1000), metric("speed", 2, 10, T0 + 1000)]))
    assert rig.take(data(T0 + 500, 9, 42, alias=1), late=True) == [("DDATA/g:e", {"speed": 42}, True)]
    assert rig.take(data(T0 + 1500, 1, 43, alias=1)) == [("DDATA/g:e", {"load": 43}, False)]


def test_metric_of_an_earlier_birth_is_declared_again_to_send_its_history() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(nbirth(T0 + 1000, metrics=[metric("load", 1, 5, T0 + 1000)]))
    assert rig.take(data(T0 + 500, 9, 42, alias=1), late=True) == [
        ("NBIRTH", {}, False),
        ("DBIRTH/g:e", {"load": 5, "speed": None}, False),
        ("DDATA/g:e", {"speed": 42}, True),
    ]


def test_repeated_birth_is_republished_as_data_unless_its_metrics_changed() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    assert rig.take(nbirth(T0 + 5, metrics=[metric("speed", 1, 11, T0 + 5)])) == [("DDATA/g:e", {"speed": 11}, False)]
    assert rig.take(nbirth(T0 + 5, metrics=[metric("speed", 1, 11, T0 + 5)])) == []
    changed = nbirth(T0 + 9, metrics=[metric("speed", 3, 12, T0 + 9), metric("load", 4, 1, T0 + 9)])
    assert rig.take(changed) == [("NBIRTH", {}, False), ("DBIRTH/g:e", {"speed": 12, "load": 1}, False)]


def test_device_missing_after_the_rebirth_of_its_node_gets_a_ddeath() -> None:
    rig = RepublisherRig()
    for message in (nbirth(T0), dbirth(T0, 1), dbirth(T0, 2, "other", [metric("x", 3)])):
        rig.take(message)
    rig.take(nbirth(T0 + 5))
    rig.take(dbirth(T0 + 5, 1))
    assert rig.tick(9000) == []
    assert rig.tick(1000) == [("DDEATH/g:e:other", {}, False)]


def test_death_is_sent_after_the_data_queued_before_it() -> None:
    rig = RepublisherRig(rate=10)
    rig.take(nbirth())
    for n in range(1, 4):
        rig.take(data(T0 + n, n, n), age=60_000)
    assert rig.take(ndeath()) == []
    said = [one for _ in range(5) for one in rig.tick(100)]
    assert [name for name, _, _ in said] == ["DDATA/g:e", "DDATA/g:e", "DDEATH/g:e"]


def test_history_of_a_dead_device_is_sent_between_a_birth_and_a_death() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    rig.take(ndeath())
    assert rig.take(data(T0 + 1, 1, 11), late=True) == [
        ("DBIRTH/g:e", {"speed": 10}, False),
        ("DDATA/g:e", {"speed": 11}, True),
        ("DDEATH/g:e", {}, False),
    ]


def test_late_deaths_and_deaths_with_another_bd_seq_are_ignored() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(bd_seq=3))
    assert rig.take(ndeath(2)) == rig.take(ndeath(3), late=True) == []
    assert rig.take(ndeath(3)) == [("DDEATH/g:e", {}, False)]


def test_unconfirmed_data_is_resent_as_history() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    rig.take(data(T0 + 1, 1, 11))
    rig.machine.confirmed(rig.machine.sent)
    rig.take(data(T0 + 2, 2, 12))
    assert rig.machine.settled() == [1, 2]
    rig.machine.disconnected(rig.now)
    assert rig.connect() == [
        ("NBIRTH", {}, False),
        ("DBIRTH/g:e", {"speed": 12}, False),
        ("DDATA/g:e", {"speed": 12}, True),
    ]
    assert rig.settled() == [3]


def test_redelivered_message_is_processed_once() -> None:
    rig = RepublisherRig(born=False)
    rig.take(nbirth())
    one = data(T0 + 1, 1, 11)
    assert rig.machine.take("k", *one, T0) == rig.machine.take("k", *one, T0) == []
    rig.settled()
    assert len(rig.connect()) == 4
    rig.machine.confirmed(rig.machine.sent)
    assert rig.machine.settled() == [1, "k"]
    assert rig.machine.take("k", *one, T0) == []
    assert rig.settled() == ["k"]


def test_commands_are_forwarded_with_the_alias_that_the_source_uses() -> None:
    rig = RepublisherRig(commands=True)
    rig.take(nbirth(metrics=[metric("speed", 77, 10)]))
    own = next(alias for alias, name in rig.names.items() if name == "speed")
    command = encode(Payload(T0, [Metric(None, own, T0, DataType.Int32, 5)]))
    (passed,) = rig.machine.message("spBv1.0/G/DCMD/E/g:e", command, T0)
    assert isinstance(passed, ToSource)
    assert passed.topic == topic("NCMD")
    (said,) = decode(passed.payload).metrics
    assert (said.name, said.alias, said.value) == (None, 77, 5)
    assert refused(RepublisherRig().machine.message("spBv1.0/G/DCMD/E/g:e", command, T0)) != []


def test_commands_are_not_forwarded_by_default() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    command = encode(Payload(T0, [Metric("speed", None, T0, DataType.Int32, 5)]))
    assert refused(rig.machine.message("spBv1.0/G/DCMD/E/g:e", command, T0)) == ["command forwarding is disabled"]


def test_rebirth_request_is_answered_from_cached_values() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    rig.take(data(T0 + 1, 1, 11))
    command = encode(Payload(T0, [Metric(REBIRTH, datatype=DataType.Boolean, value=True)]))
    said = rig.said(rig.machine.message("spBv1.0/G/NCMD/E", command, T0))
    assert said == [("NBIRTH", {}, False), ("DBIRTH/g:e", {"speed": 11}, False)]


def test_nothing_is_sent_before_the_primary_host_is_online() -> None:
    rig = RepublisherRig(born=False, primary_host="h")
    rig.take(nbirth())
    assert rig.connect() == []
    assert rig.take(data(T0 + 1, 1, 11)) == []
    said = rig.said(rig.machine.message("spBv1.0/STATE/h", encode_state(State(True, T0)), T0))
    assert [name for name, _, _ in said] == ["NBIRTH", "DBIRTH/g:e", "DDATA/g:e", "DDATA/g:e"]
    rig.machine.message("spBv1.0/STATE/h", encode_state(State(False, T0 + 1)), T0)
    assert rig.machine.node.phase is Phase.LEAVING


def test_data_without_a_birth_is_refused_and_one_rebirth_is_requested() -> None:
    rig = RepublisherRig()
    first, again = (rig.machine.take(n, *data(T0, n, 1), T0) for n in (1, 2))
    assert [type(one) for one in first] == [Refused, ToSource]
    assert [type(one) for one in again] == [Refused]
    assert rig.machine.refused == 2
    assert rig.settled() == [1, 2]


def test_birth_from_a_sparkplug_certificate_topic_resolves_aliases() -> None:
    rig = RepublisherRig()
    kept = nbirth()
    assert rig.take(("$sparkplug/certificates/" + kept[0], kept[1])) == []
    assert rig.take(data(T0 + 1, 5, 11)) == [("DBIRTH/g:e", {"speed": 10}, False), ("DDATA/g:e", {"speed": 11}, False)]


def test_template_definitions_are_republished_with_their_source_as_prefix() -> None:
    rig = RepublisherRig()
    members = [Metric("x", datatype=DataType.Int32, value=1)]
    definition = Metric("Axis", None, T0, DataType.Template, Template("1", members, is_definition=True))
    instance = Metric("axis 1", 4, T0, DataType.Template, Template("1", members, template_ref="Axis"))
    said = rig.take(nbirth(metrics=[definition, instance]))
    assert [(name, list(values)) for name, values, _ in said] == [("NBIRTH", ["g:e:Axis"]), ("DBIRTH/g:e", ["axis 1"])]
    value = said[1][1]["axis 1"]
    assert isinstance(value, Template)
    assert value.template_ref == "g:e:Axis"


def test_source_known_only_from_certificates_is_asked_once_and_gets_its_templates() -> None:
    rig = RepublisherRig()
    members = [Metric("x", datatype=DataType.Int32, value=1)]
    definition = Metric("Axis", None, T0, DataType.Template, Template("1", members, is_definition=True))
    instance = Metric("axis 1", 4, T0, DataType.Template, Template("1", members, template_ref="Axis"))
    name, payload = nbirth(metrics=[definition, instance, metric("speed", 1, 10)])
    name = "$sparkplug/certificates/" + name
    assert rig.take((name, payload)) == []
    assert [getattr(one, "topic", "") for one in rig.machine.ask_certified(name, T0)] == ["spBv1.0/g/NCMD/e"]
    assert rig.machine.ask_certified(name, T0) == rig.machine.ask_certified("$sparkplug/certificates/x", T0) == []
    said = [(kind, list(values)) for kind, values, _ in rig.take(data(T0 + 1, 5, 11))]
    assert said == [("NBIRTH", ["g:e:Axis"]), ("DBIRTH/g:e", ["axis 1", "speed"]), ("DDATA/g:e", ["speed"])]


def test_births_survive_a_restart() -> None:
    rig = RepublisherRig()
    for message in (nbirth(T0), dbirth(T0, 1), nbirth(T0 + 9, metrics=[metric("load", 1, 5)]), dbirth(T0 + 9, 1)):
        rig.take(message)
    rig.take(ddeath(T0 + 10, 2))
    assert rig.machine.births_changed
    again = RepublisherRig(born=False)
    again.machine.restore(rig.machine.snapshot(), T0)
    assert not again.machine.births_changed
    assert again.connect() == [("NBIRTH", {}, False), ("DBIRTH/g:e", {"load": 5}, False)]
    assert again.take(data(T0 + 5, 9, 42, device="d", alias=2), late=True)[1] == ("DDATA/g:e:d", {"temp": 42}, True)
    assert (again.take(data(T0 + 6, 10, 43), late=True), again.machine.refused) == ([], 1)
    assert [type(one) for one in again.machine.ask_all(T0)] == [ToSource]
    assert again.take(dbirth(T0 + 20, 1)) == [("DBIRTH/g:e:d", {"temp": 20}, False)]


@pytest.mark.parametrize("message", [("spBv1.0/g/NBIRTH/e", b"\xff"), ("spBv1.0/g/XX/e", b""), ("x", b"")])
def test_undecodable_message_is_refused_and_acknowledged(message: Message) -> None:
    rig = RepublisherRig()
    assert len(refused(rig.machine.take(1, *message, T0))) == 1
    assert rig.settled() == [1]


def test_own_messages_are_not_treated_as_source_messages() -> None:
    rig = RepublisherRig()
    assert rig.take(nbirth(id=OWN)) == []
    assert rig.settled() == [1]


def test_only_the_values_that_do_not_fit_their_metric_are_refused() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(metrics=[metric("a", 1), metric("b", 2)]))
    bad = Metric(None, 1, T0, DataType.String, "x")
    payload = encode(Payload(T0 + 1, [bad, Metric(None, 2, T0 + 1, DataType.Int32, 7)], 1))
    assert rig.take((topic("NDATA"), payload)) == [("DDATA/g:e", {"b": 7}, False)]
    assert rig.machine.refused == 1


def test_compressed_payloads_are_inflated() -> None:
    rig = RepublisherRig()
    for name, payload in (nbirth(), data(T0 + 1, 1, 11)):
        said = rig.take((name, encode(Payload(T0, [], None, COMPRESSED, zlib.compress(payload)))))
    assert said == [("DDATA/g:e", {"speed": 11}, False)]


@pytest.mark.parametrize(("code", "standard"), [(24, 0), (-2147483136, 0), (216, 192)])
def test_vendor_quality_code_is_mapped_to_a_standard_one_and_also_preserved(code: int, standard: int) -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    properties = Pb.PropertySet(keys=["Quality"], values=[Pb.PropertyValue(type=3, int_value=code % 2**32)])
    payload = Pb(timestamp=T0, metrics=[Pb.Metric(alias=1, int_value=0, properties=properties)]).SerializeToString()
    (sent,) = rig.machine.take(9, topic("NDATA"), payload, T0)
    assert isinstance(sent, Publish)
    found = decode(sent.payload).metrics[0].properties
    assert found is not None
    assert {key: one.value for key, one in found.values.items()} == {"Quality": standard, "VendorQuality": code}


def with_template(id: NodeId) -> Message:
    motor = Template("1", [Metric(name, datatype=DataType.Int32, value=1) for name in ("rpm", "amps")], [], "Motor")
    members = [Metric("motor", datatype=DataType.Template, value=motor)]
    definition = Metric("Pump", None, T0, DataType.Template, Template("1", members, is_definition=True))
    return nbirth(
        id=id, metrics=[definition, Metric("pump", 4, T0, DataType.Template, Template("1", members, [], "Pump"))]
    )


def test_a_rebirth_has_all_nested_members_with_their_datatypes() -> None:
    rig = RepublisherRig()
    rig.take(with_template(NodeId("g", "e")))
    motor = Pb.Metric(name="motor", template_value=Pb.Template(metrics=[Pb.Metric(name="rpm", int_value=2**32 - 5)]))
    update = Pb(timestamp=T0 + 1, metrics=[Pb.Metric(alias=4, template_value=Pb.Template(metrics=[motor]))])
    rig.take((topic("NDATA"), update.SerializeToString()))
    rig.machine.disconnected(rig.now)
    pump = rig.connect()[1][1]["pump"]
    assert isinstance(pump, Template) and isinstance(inner := pump.metrics[0].value, Template)
    assert [(one.name, one.datatype, one.value) for one in inner.metrics] == [("rpm", 3, -5), ("amps", 3, 1)]


def test_several_new_template_definitions_are_announced_in_one_nbirth() -> None:
    rig = RepublisherRig()
    said = [one for n in range(20) for one in rig.take(with_template(NodeId("g", f"e{n}")))] + rig.tick(5000)
    kinds = [name.partition("/")[0] for name, _, _ in said]
    assert (kinds.count("NBIRTH"), kinds.count("DBIRTH")) == (2, 21)


def test_device_gets_new_aliases_in_its_next_birth_after_a_death() -> None:
    rig = RepublisherRig()
    for message in (nbirth(), ndeath(), nbirth(T0 + 5, bd_seq=1)):
        rig.take(message)
    assert list(rig.names.values()) == ["speed", "speed"]


def test_messages_in_the_replay_window_are_resent_when_the_host_returns() -> None:
    rig = RepublisherRig(primary_host="h", replay_window_ms=10_000)

    def host(online: bool) -> list[tuple[str, dict[str, object], bool]]:
        return rig.said(rig.machine.message("spBv1.0/STATE/h", encode_state(State(online, rig.now)), rig.now))

    host(True)
    rig.take(nbirth())
    for value in (11, 12):
        rig.take(data(rig.now, value, value))
        rig.settled()
        rig.tick(6000)
    host(False)
    rig.machine.disconnected(rig.now)
    rig.tick(60_000)
    rig.connect()
    assert host(True)[2:] == [("DDATA/g:e", {"speed": 12}, True)]


def test_each_new_message_lets_one_backlog_message_bypass_the_rate_limit() -> None:
    rig = RepublisherRig(rate=1)
    rig.take(nbirth())
    for n in range(1, 9):
        rig.take(data(T0 + n, n, n), age=60_000)
    for _ in range(5):
        rig.machine.arrived()
    assert len(rig.tick(1)) == 5


def test_only_values_without_a_live_successor_are_restated() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(metrics=[metric("speed", 1, 10), metric("load", 2, 20), metric("idle", 3, 30)]))
    rig.take(data(T0 + 1, 1, 11), age=60_000)
    rig.take(data(T0 + 2, 2, 21, alias=2), age=60_000)
    assert rig.take(data(T0 + 3, 3, 12)) == [("DDATA/g:e", {"speed": 12}, False)]
    assert rig.tick(1000) == [("DDATA/g:e", {"load": 21}, False)]


def test_backlog_pauses_after_the_first_births_of_each_session() -> None:
    rig = RepublisherRig(born=False, pause_ms=500, settle_ms=60_000)
    rig.take(nbirth())
    rig.take(data(T0 + 1, 1, 11))
    for _ in range(2):
        assert [one[0] for one in rig.connect()] == ["NBIRTH", "DBIRTH/g:e"]
        assert rig.tick(499) == []
        assert rig.tick(1) == [("DDATA/g:e", {"speed": value}, True) for value in (10, 11)]
        rig.machine.disconnected(rig.now)


def test_births_do_not_present_the_oldest_backlog_values_as_live() -> None:
    rig = RepublisherRig(born=False)
    rig.take(nbirth())
    rig.take(data(T0 + 1, 1, 11), age=60_000)
    assert rig.connect()[1] == ("DBIRTH/g:e", {"speed": 11}, True)
    assert rig.tick(2000) == [("DDATA/g:e", {"speed": 11}, False)]


def test_sources_go_offline_on_gateway_loss_and_return_with_their_next_value() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    assert rig.said(rig.machine.gateway_lost(rig.now)) == [("DDEATH/g:e", {}, False)]
    assert rig.take(data(T0 + 1, 1, 11)) == [("DBIRTH/g:e", {"speed": 10}, False), ("DDATA/g:e", {"speed": 11}, False)]


def test_a_clock_that_was_ahead_does_not_make_later_values_historical() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    rig.take(data(T0 + 3_600_000, 1, 11))
    assert rig.take(data(T0 + 1, 2, 12)) == [("DDATA/g:e", {"speed": 12}, False)]


def swapped(at: int) -> Message:
    return nbirth(at, metrics=[metric("load", 1, 5, at), metric("speed", 2, 10, at)])


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("made", [30_000, 50_000])
def test_late_data_is_refused_if_a_clock_step_gives_its_alias_two_meanings(restart: bool, made: int) -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0 - 100_000, metrics=[metric("old", 1)]), age=100_000)
    rig.take(nbirth(T0))
    rig.now += 60_000
    rig.take(swapped(T0 + 20_000))
    if restart:
        kept, rig = rig.machine.snapshot(), RepublisherRig(born=False)
        rig.machine.restore(kept, T0)
        rig.connect()
    assert rig.take(data(T0 + made, 9, 42), late=True) == []
    assert rig.take(data(T0 - made + 20_000, 10, 43), late=True) == []
    assert rig.take(data(T0 + 70_000, 11, 44), late=True) == []
    assert rig.machine.refused == 3


def test_clock_step_causes_no_refusal_if_the_aliases_are_unchanged() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    rig.now += 60_000
    rig.take(nbirth(T0 + 20_000))
    assert rig.take(data(T0 + 30_000, 9, 42), late=True) == [("DDATA/g:e", {"speed": 42}, True)]


def test_backlog_whose_seq_restarts_is_refused_as_ambiguous() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(swapped(T0 + 1000))
    assert rig.take(data(T0 + 100, 9, 42), late=True) == [("DDATA/g:e", {"speed": 42}, True)]
    assert rig.take(data(T0 + 200, 1, 43), late=True) == rig.take(data(T0 + 300, 2, 44), late=True) == []
    assert rig.machine.refused == 2


@pytest.mark.parametrize("seq", [1, 9])
def test_timestamp_alone_does_not_match_late_data_to_a_birth(seq: int) -> None:
    """The timestamp is not enough: a birth may be missing, or the clock may have been set back after the
    second birth.
    """
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    rig.take(swapped(T0 + 1000))
    assert refused(rig.machine.take("late", *data(T0 + 500, seq, 42), T0, late=True)) == [AMBIGUOUS]


def test_backlog_keeps_the_aliases_of_its_birth_when_it_overlaps_the_live_seq() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(swapped(T0 + 1000))
    for n in range(600):
        assert rig.take(data(T0 + n, (9 + n) % 256, n), late=True) == [("DDATA/g:e", {"speed": n}, True)]


@pytest.mark.parametrize(("seq", "qos", "named"), [(9, 1, True), (1, 1, False), (1, 0, True)])
def test_queued_data_out_of_sequence_is_refused_if_no_birth_follows(seq: int, qos: int, named: bool) -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(ndeath())
    actions = rig.machine.take("late", *data(T0 + 500, seq, 42), T0, late=True, qos=qos)
    assert refused(actions) == []
    assert refused(rig.machine.tick(T0 + 5000)) == ([] if named else [AMBIGUOUS])


@pytest.mark.parametrize("changed", [False, True])
def test_data_before_a_new_birth_is_named_if_that_birth_agrees(changed: bool) -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0, seq=7))
    rig.take(data(T0, 8, 10))
    rig.take(ndeath())
    assert rig.machine.take("early", *data(T0 + 500, 1, 42), T0, late=True, qos=1) == []
    assert "early" not in rig.machine.settled()
    actions = rig.machine.take("birth", *(swapped if changed else nbirth)(T0 + 1000), T0)
    assert refused(actions) + refused(rig.machine.tick(T0 + 5000)) == [AMBIGUOUS] * changed


def test_historical_data_uses_the_aliases_of_the_sequence_that_it_continues() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    rig.take(swapped(T0 + 1000))
    for seq in (1, 2):
        assert rig.take(data(T0 + 500, seq, seq, historical=True), late=True) == [("DDATA/g:e", {"load": seq}, True)]
    assert (rig.take(data(T0 + 500, 77, 3, historical=True), late=True), rig.machine.refused) == ([], 1)


def test_values_follow_arrival_order_after_a_clock_was_set_back() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    back = T0 - 3_600_000
    assert rig.take(data(back, 1, 11)) == [("DDATA/g:e", {"speed": 11}, False)]
    again = nbirth(back - 5, metrics=[metric("speed", 1, 12, back - 5)])
    assert rig.take(again) == [("NBIRTH", {}, False), ("DBIRTH/g:e", {"speed": 12}, False)]


def test_data_redelivered_after_a_restart_uses_the_redelivered_birth() -> None:
    rig, again = RepublisherRig(), RepublisherRig(born=False)
    for message in (nbirth(T0), data(T0 + 1, 1, 11), swapped(T0 + 1000)):
        rig.take(message)
    again.machine.restore(rig.machine.snapshot(), T0)
    again.connect()
    assert again.machine.take("repeat", *nbirth(T0), T0, late=True, repeated=True) == []
    assert again.take(data(T0 + 1, 1, 11)) == [("DDATA/g:e", {"speed": 11}, True)]
    assert again.take(swapped(T0 + 1000)) == []
    assert again.take(data(T0 + 1001, 1, 6)) == [("DDATA/g:e", {"load": 6}, False)]


def test_duplicate_of_the_latest_birth_replaces_a_redelivered_older_birth() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0))
    rig.take(swapped(T0 + 1000))
    rig.machine.take("repeat", *nbirth(T0), T0, late=True, repeated=True)
    assert rig.machine.take(rig.key, *swapped(T0 + 1000), T0) == []
    assert rig.take(data(T0 + 1001, 1, 6)) == [("DDATA/g:e", {"load": 6}, False)]


def test_number_of_tracked_nodes_without_a_birth_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(republish, "_UNBORN_MAX", 3)
    rig = RepublisherRig()
    rig.take(nbirth())
    for number in range(10):
        rig.take((f"spBv1.0/g/NDATA/unborn{number}", data(T0 + 1, 1, 11)[1]))
    assert len(rig.machine._nodes) == 4
    assert rig.take(data(T0 + 1, 1, 11)) == [("DDATA/g:e", {"speed": 11}, False)]


def test_data_has_datatypes() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    (sent,) = rig.machine.take("data", *data(T0 + 1, 1, 11), T0)
    assert Pb.FromString(sent.payload).metrics[0].datatype == DataType.Int32


def test_devices_that_change_together_share_their_rebirths() -> None:
    rig, devices = RepublisherRig(), [f"d{number}" for number in range(40)]
    rig.take(nbirth())
    for device in devices:
        rig.take(dbirth(T0, 1, device))
    more = [metric("temp", 2, 20), metric("new", 3, 7)]
    said = [one for device in devices for one in rig.take(dbirth(T0 + 1, 1, device, more))]
    assert rig.settled() == list(range(1, rig.key + 1))
    said += rig.tick(1000)
    births = ["NBIRTH", "DBIRTH/g:e", *(f"DBIRTH/g:e:{device}" for device in devices)]
    assert [kind for kind, _, _ in said] == 2 * births
    assert all(values == {"temp": 20, "new": 7} for _, values, _ in said[-len(devices) :])


@pytest.mark.parametrize("history_first", [False, True])
def test_live_values_of_a_mixed_message_pass_and_its_history_is_limited(history_first) -> None:
    rig = RepublisherRig(rate=1)
    rig.take(nbirth())
    said = []
    for seq in (1, 2, 3):
        values = [Metric(None, 1, T0 + seq, DataType.Int32, 10 + seq), Metric(None, 1, T0 - seq, DataType.Int32, seq)]
        values[1].is_historical = True
        payload = encode(Payload(T0 + seq, values[::-1] if history_first else values, seq))
        said += rig.take((topic("NDATA"), payload), late=history_first)
    assert [(values["speed"], past) for _, values, past in said] == [(11, False), (1, True), (12, False), (13, False)]
    assert rig.tick(1000) + rig.tick(1000) == [("DDATA/g:e", {"speed": value}, True) for value in (2, 3)]


def test_early_data_keeps_waiting_while_a_backlog_holds_up_its_birth() -> None:
    rig = RepublisherRig(born=False)
    for message in (nbirth(), data(T0 + 1, 1, 11), ndeath()):
        rig.take(message)
    rig.machine.take("early", *data(T0 + 9, 7, 17), T0, late=True, received=T0, qos=1)
    for _ in range(3):
        rig.tick(60_000)
    assert rig.machine.awaits_birth("early")
    rig.take(nbirth(T0 + 10, bd_seq=1))
    assert ("DDATA/g:e", {"speed": 17}, True) in rig.connect()
    assert not rig.machine.refused


def test_a_backlog_after_the_loss_of_the_gateway_needs_one_birth() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    assert rig.said(rig.machine.gateway_lost(rig.now)) == [("DDEATH/g:e", {}, False)]
    said = [one for seq in range(1, 6) for one in rig.take(data(T0 + seq, seq, seq), age=60_000) + rig.tick()]
    assert [kind for kind, _, _ in said + rig.tick(1000)] == ["DBIRTH/g:e", *["DDATA/g:e"] * 5, "DDEATH/g:e"]


def test_values_of_a_session_without_data_outlast_an_outage() -> None:
    rig = RepublisherRig(born=False)
    rig.take(nbirth())
    rig.take(ndeath())
    assert rig.connect()[1:] == [("DBIRTH/g:e", {"speed": 10}, False), ("DDEATH/g:e", {}, False)]


@pytest.mark.parametrize("confirmed", [False, True])
def test_replaced_values_of_a_birth_are_repeated_like_data(confirmed: bool) -> None:
    rig = RepublisherRig(replay_window_ms=60_000)
    rig.take(nbirth())
    rig.take(data(T0 + 1, 1, 11))
    if confirmed:
        rig.settled()
    rig.machine.disconnected(rig.now)
    said = rig.connect()
    if confirmed:
        request = encode(Payload(T0, [Metric(REBIRTH, datatype=DataType.Boolean, value=True)]))
        said = rig.said(rig.machine.message("spBv1.0/G/NCMD/E", request, T0))
    assert said[2:] == [("DDATA/g:e", {"speed": value}, True) for value in (10, 11)]


def test_values_of_a_late_birth_are_history() -> None:
    rig = RepublisherRig()
    rig.take(nbirth(T0 + 10, bd_seq=1))
    assert rig.take(nbirth(), late=True) == [("DDATA/g:e", {"speed": 10}, True)]


@pytest.mark.parametrize("restarts", [False, True])
def test_much_early_data_is_stored_so_that_its_birth_can_follow(restarts: bool) -> None:
    rig = RepublisherRig()
    for message in (nbirth(), data(T0 + 1, 1, 11), ndeath()):
        rig.take(message)
    for seq in range(7, 47):
        rig.machine.births_changed = False
        rig.machine.take(100 + seq, *data(T0 + seq, seq, 100 + seq), T0, late=True, received=T0, qos=1)
    assert rig.machine.births_changed and len(rig.settled()) == 43
    if restarts:
        before, rig = rig.machine, RepublisherRig(born=False)
        rig.machine.restore(before.snapshot(), T0, before.early_data())
        rig.connect()
    said = rig.take(nbirth(T0 + 50, bd_seq=1))
    assert [values["speed"] for _, values, past in said if past] == list(range(107, 147))
    assert len(rig.machine.early_data()) == 40
    assert (len(rig.settled()), rig.machine.early_data(), rig.machine.refused) == (1, [], 0)


def test_first_birth_names_the_data_before_it_and_the_backlog_behind_it() -> None:
    rig = RepublisherRig()
    assert rig.take(data(T0 - 1, 2, 12), late=True) == []
    assert ("DDATA/g:e", {"speed": 12}, True) in rig.take(nbirth())
    assert rig.take(data(T0 - 2, 1, 11), late=True) == [("DDATA/g:e", {"speed": 11}, True)]


def test_data_of_a_node_without_births_waits_only_once() -> None:
    rig = RepublisherRig()
    rig.take(data(T0, 1, 11), late=True)
    rig.tick(5000)
    assert rig.machine.refused == 1
    rig.take(data(T0 + 1, 7, 12), late=True)
    assert rig.machine.refused == 2


def test_foreign_data_keeps_only_the_metrics_that_carry_their_names() -> None:
    rig = RepublisherRig()
    rig.take(nbirth())
    by_alias, by_name = Pb.Metric(alias=1, long_value=98), Pb.Metric(name="speed", alias=7, long_value=99)
    body = Pb(timestamp=T0 + 1, seq=1, metrics=[by_alias, by_name]).SerializeToString()
    actions = rig.machine.take("key", "spBv1.0/g/NDATA/e", body, rig.now, late=True, foreign=True)
    assert refused(actions) == [FOREIGN]
    assert rig.said(actions) + rig.tick() == [("DDATA/g:e", {"speed": 99}, True)]


def with_device(**options):
    rig = RepublisherRig(**options)
    rig.take(nbirth())
    rig.take(dbirth(T0, 1))
    return rig


def test_birth_and_death_of_a_node_leave_other_nodes_alone():
    rig, other = with_device(), NodeId("g", "other")
    rig.take(nbirth(id=other))
    assert rig.take(ndeath(None, other)) + rig.tick(10_000) == [("DDEATH/g:other", {}, False)]
    assert [request.topic for request in rig.machine.ask_all(T0)] == [topic("NCMD")]


def test_node_is_asked_again_after_thirty_seconds_or_a_birth():
    rig = with_device()
    assert [len(rig.machine.ask_all(T0 + ms)) for ms in (0, 29_999, 30_000)] == [1, 0, 1]
    rig.take(nbirth(T0 + 1))
    assert rig.machine.ask_all(T0 + 30_001)


def test_identical_dbirth_keeps_its_device_alive_after_an_nbirth():
    rig = with_device()
    rig.take(nbirth(T0 + 1))
    assert rig.take(dbirth(T0, 1)) + rig.tick(10_000) == []


@pytest.mark.parametrize("cause", [ddeath(T0, 2), nbirth(T0 + 1)])
def test_end_of_a_device_is_saved_once(cause):
    rig = with_device()
    rig.machine.births_changed = False
    rig.take(cause)
    assert rig.machine.births_changed
    for changed in ("NBIRTH" in cause[0], False):
        rig.machine.births_changed = False
        rig.tick(10_000)
        assert rig.machine.births_changed == changed


def test_lost_gateway_is_not_saved_as_a_death():
    rig = with_device()
    rig.machine.gateway_lost(T0)
    rig.take(ddeath(T0, 2))
    assert [birth.alive for birth in rig.machine.snapshot()] == [True, False]


def test_late_data_does_not_bring_a_source_back_after_a_lost_gateway():
    rig = with_device()
    rig.machine.gateway_lost(T0)
    rig.take(data(T0, 9, 5), late=True)
    assert (rig.tick(999), rig.tick(1)) == ([], [("DDEATH/g:e", {}, False)])


def test_dead_node_stays_dead_after_late_data_and_a_restart():
    rig, again = with_device(), RepublisherRig(born=False)
    rig.take(ndeath())
    rig.take(data(T0, 2, 5), late=True)
    again.machine.restore(rig.machine.snapshot(), T0)
    assert rig.machine.ask_all(T0) == again.machine.ask_all(T0) == []


@pytest.mark.parametrize(
    ("own", "sent", "received", "at"), [(1, 2, 3, 1), (None, 2, 3, 2), (None, None, 3, 3), (None, None, None, T0)]
)
@pytest.mark.parametrize("kind", ["NDATA", "NBIRTH"])
def test_value_gets_the_nearest_known_time(kind, own, sent, received, at):
    rig = with_device() if kind == "NDATA" else RepublisherRig()
    payload = encode(Payload(sent, [Metric("speed", 1, own, DataType.Int32, 5)], 2))
    (published,) = rig.machine.take(9, topic(kind), payload, T0, received=received)
    assert decode(published.payload).metrics[0].timestamp == at


@pytest.mark.parametrize(("age", "historical"), [(10_000, False), (10_001, True)])
def test_value_is_live_for_ten_seconds(age, historical):
    assert with_device().take(data(T0, 2, 5), age=age) == [("DDATA/g:e", {"speed": 5}, historical)]


@pytest.mark.parametrize(("ahead", "historical"), [(0, False), (60_000, True), (60_001, False)])
def test_without_arrival_times_a_plausible_newer_value_outranks_the_next(ahead, historical):
    rig = with_device()
    rig.machine.take(8, *data(T0 + ahead, 2, 5), T0)
    assert rig.said(rig.machine.take(9, *data(T0, 3, 6), T0)) == [("DDATA/g:e", {"speed": 6}, historical)]


@pytest.mark.parametrize(("value", "at"), [(10, T0 + 1), (11, T0)])
def test_repeated_birth_is_data_if_either_value_or_time_is_new(value, at):
    assert with_device().take(nbirth(T0 + 1, metrics=[metric("speed", 1, value, at)])) == [
        ("DDATA/g:e", {"speed": value}, False)
    ]


def test_device_command_is_forwarded_with_the_current_time_and_may_be_null():
    command = encode(Payload(T0, [metric("temp", value=None)]))
    (passed,) = with_device(commands=True).machine.message("spBv1.0/G/DCMD/E/g:e:d", command, T0 + 7)
    assert passed.topic == topic("DCMD", "d")
    assert decode(passed.payload) == Payload(T0 + 7, [Metric(None, 2, T0 + 7, DataType.Int32, is_null=True)])


def test_retained_command_is_not_forwarded():
    machine, command = with_device(commands=True).machine, encode(Payload(T0, [metric("temp")]))
    assert refused(machine.message("spBv1.0/G/DCMD/E/g:e:d", command, T0, retained=True))


def test_unknown_alias_asks_for_a_rebirth_and_session_metrics_are_left_out():
    rig = with_device()
    metrics = [Pb.Metric(alias=9, int_value=1), Pb.Metric(name="bdSeq", long_value=0), Pb.Metric(alias=1, int_value=5)]
    actions = rig.machine.take(9, topic("NDATA"), Pb(seq=2, metrics=metrics).SerializeToString(), T0)
    assert [type(action) for action in actions] == [Refused, ToSource, Publish]


def test_allowance_beyond_the_rate_ends_with_the_backlog():
    rig = with_device(rate=1)
    rig.take(data(T0, 2, 1), age=60_000)
    rig.machine.arrived()
    rig.take(data(T0, 3, 2))
    rig.machine.arrived()
    assert rig.take(data(T0, 4, 3), age=60_000) == []


def test_births_for_a_returning_host_flag_values_of_a_backlog():
    rig = with_device(primary_host="h")
    rig.take(data(T0, 2, 11), age=60_000)
    said = rig.said(rig.machine.message("spBv1.0/STATE/h", encode_state(State(True, T0)), T0))
    assert said[1] == ("DBIRTH/g:e", {"speed": 11}, True)


def test_known_template_definitions_cause_no_nbirth():
    rig = RepublisherRig()
    rig.take(with_template(ID))
    rig.take(ndeath())
    assert [kind for kind, _, _ in rig.take(with_template(ID)) + rig.tick(5000)] == ["DBIRTH/g:e"]


def certificate_of(message):
    return "$sparkplug/certificates/" + message[0], message[1]


def test_certificate_of_a_live_node_changes_nothing_and_asks_nobody():
    rig = RepublisherRig()
    rig.take(nbirth())
    before = rig.machine.snapshot()
    old = certificate_of(nbirth(T0 - 9, metrics=[metric("old", 1)]))
    assert rig.take(old) == rig.machine.ask_certified(old[0], T0) == []
    assert rig.machine.snapshot() == before


def test_only_the_certificate_of_a_node_that_offers_rebirths_leads_to_a_request():
    for messages in ([nbirth(), dbirth(T0, 1)], [(topic("NBIRTH"), encode(Payload(T0, [metric("a")], 0)))]):
        rig = RepublisherRig()
        for message in messages:
            rig.take(certificate_of(message))
        assert rig.machine.ask_certified(certificate_of(messages[-1])[0], T0) == []


@pytest.mark.parametrize("message", [ndeath(), ("spBv1.0/STATE/h", b"{}")])
def test_state_and_the_death_of_a_stranger_are_settled_silently(message):
    machine = RepublisherRig().machine
    assert (machine.take(1, *message, T0), machine.settled()) == ([], [1])


@pytest.mark.parametrize(("name", "reasons"), [("speed", []), (None, [FOREIGN])])
def test_foreign_data_is_refused_only_without_names(name, reasons):
    payload = encode(Payload(T0 + 1, [metric(name, 1, 11)], 2))
    assert refused(with_device().machine.take("key", topic("NDATA"), payload, T0, foreign=True)) == reasons


def test_command_names_a_metric_that_has_no_alias():
    rig = RepublisherRig(commands=True)
    rig.take(nbirth(metrics=[metric("speed")]))
    (passed,) = rig.machine.message("spBv1.0/G/DCMD/E/g:e", encode(Payload(T0, [metric("speed", value=5)])), T0)
    assert [(one.name, one.alias, one.value) for one in decode(passed.payload).metrics] == [("speed", None, 5)]


def test_metric_of_a_device_may_be_called_bdseq():
    rig = RepublisherRig()
    rig.take(nbirth())
    rig.take(dbirth(T0, 1, metrics=[metric("bdSeq", 2)]))
    (sent,) = rig.machine.take("key", *data(T0 + 1, 2, 7, device="d", alias=2), T0)
    assert [one.value for one in decode(sent.payload).metrics] == [7]


def test_source_known_only_from_a_late_birth_gives_history_and_ends_offline():
    rig = RepublisherRig()
    said = rig.take(nbirth(), late=True) + rig.tick() + rig.tick(2000)
    assert ("DDATA/g:e", {"speed": 10}, True) in said
    assert said[-1][0] == "DDEATH/g:e"


def test_node_without_the_rebirth_metric_is_never_asked():
    rig = RepublisherRig()
    rig.take((topic("NBIRTH"), encode(Payload(T0, [metric("speed", 1, 10)], 0))))
    actions = rig.machine.take("key", *data(T0 + 1, 1, 5, alias=9), T0)
    assert refused(actions) and not any(isinstance(action, ToSource) for action in actions)
    assert rig.machine.ask_all(T0 + 60_000) == []
