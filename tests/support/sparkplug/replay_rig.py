"""Helpers for the tests of the Sparkplug replay: a scripted edge node, and a host as strict as Eclipse Tahu."""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, final

from gateway.broker_access.control_client import ask
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.process.harness import Broker

Publisher = Callable[[str, bytes], object]


def control(gateway: Broker, command: str, **arguments: object) -> Any:
    """Send a command to a running gateway through its control socket."""
    return ask(gateway.data_dir / "control.sock", {"cmd": command, **arguments}, 60)


def rebirth_request() -> bytes:
    return Pb(timestamp=1, metrics=[Pb.Metric(name="Node Control/Rebirth", boolean_value=True)]).SerializeToString()


class Value(NamedTuple):
    source: str  # NODE or NODE/DEVICE
    name: str
    value: int
    timestamp: int


@final
class Source:
    """The edge node g/NAME. ``layout`` maps each source (None = the node) to its metrics' aliases.

    ``made`` has every value that it has published, births included.
    """

    def __init__(self, name: str, publish: Publisher, clock: Callable[[], int]) -> None:
        self.name = name
        self.publish = publish
        self.layout: dict[str | None, dict[str, int]] = {None: {"speed": 1}, "plc": {"a": 2, "b": 3}}
        self.datatypes: dict[str, int] = {}  # by name; Int64 otherwise
        self.alive: set[str | None] = set()
        self.made: list[Value] = []
        self.latest: dict[tuple[str, str], Value] = {}
        self.bd_seq = 40
        self._clock = clock
        self._seq = self._number = 0

    def will(self) -> tuple[str, bytes]:
        death = Pb(timestamp=self._clock(), metrics=[Pb.Metric(name="bdSeq", datatype=4, long_value=self.bd_seq)])
        return self.topic("DEATH", None), death.SerializeToString()

    def topic(self, kind: str, device: str | None) -> str:
        return f"spBv1.0/g/N{kind}/{self.name}" if device is None else f"spBv1.0/g/D{kind}/{self.name}/{device}"

    def births(self) -> None:
        for device in self.layout:
            self.birth(device)

    def birth(self, device: str | None) -> None:
        metrics = [
            self.metric(device, name, name=name, datatype=self.datatypes.get(name, 4)) for name in self.layout[device]
        ]
        if device is None:
            self._seq, self.alive = 0, set()
            metrics.append(Pb.Metric(name="bdSeq", datatype=4, long_value=self.bd_seq))
            metrics.append(Pb.Metric(name="Node Control/Rebirth", datatype=11, boolean_value=False))
        self.alive.add(device)
        self.send("BIRTH", device, metrics)

    def data(self, device: str | None = "plc", times: int = 1) -> None:
        for _ in range(times):
            self.send("DATA", device, [self.metric(device, next(iter(self.layout[device])))])

    def death(self, device: str | None) -> None:
        if device is None:
            self.alive.clear()
            self.publish(*self.will())
            self.bd_seq = (self.bd_seq + 1) % 256
        else:
            self.alive.discard(device)
            self.send("DEATH", device, [])

    def send(self, kind: str, device: str | None, metrics: Iterable[Pb.Metric]) -> None:
        payload = Pb(timestamp=self._clock(), seq=self._seq, metrics=metrics)
        self._seq = (self._seq + 1) % 256
        self.publish(self.topic(kind, device), payload.SerializeToString())

    def metric(self, device: str | None, metric: str, **more: Any) -> Pb.Metric:
        self._number += 1
        value = Value(self.name if device is None else f"{self.name}/{device}", metric, self._number, self._clock())
        self.made.append(value)
        self.latest[value.source, metric] = value
        return Pb.Metric(alias=self.layout[device][metric], timestamp=value.timestamp, long_value=value.value, **more)


@final
class StrictHost:
    """A host that fails the test on anything that would cause a rebirth request. ``live`` has the values of the online
    sources.

    ``last`` has the values for a host that applies historical values too. ``nulls`` has the null values that mark
    offline periods.
    """

    def __init__(self) -> None:
        self.got: set[Value] = set()
        self.live: dict[tuple[str, str], Value] = {}
        self.last: dict[tuple[str, str], Value] = {}
        self.nulls: list[Value] = []
        self.live_data: list[Value] = []
        self.online: set[str] = set()
        self.messages: list[tuple[str, Pb]] = []
        self._names: dict[str, dict[int, tuple[str, str]]] = {}  # by node
        self._seqs: dict[str, int] = {}
        self._bd_seqs: dict[str, int] = {}

    def take(self, topic: str, payload: bytes) -> None:
        _, _, kind, node, *device = topic.split("/")
        source, message = "/".join([node, *device]), Pb.FromString(payload)
        self.messages.append((topic, message))
        if kind == "NDEATH":
            if message.metrics[0].long_value == self._bd_seqs.get(node):
                self._offline(lambda name: name.partition("/")[0] == node)
            return
        if kind == "NBIRTH":
            self._offline(lambda name: name.partition("/")[0] == node)
            self._names[node], self._seqs[node] = {}, -1
            self._bd_seqs[node] = next(metric.long_value for metric in message.metrics if metric.name == "bdSeq")
        assert kind.endswith("BIRTH") or source in self.online, f"{topic} without a birth"
        assert kind == "NBIRTH" or node in self.online, f"{topic} without an NBIRTH"
        assert message.seq == (self._seqs[node] + 1) % 256, f"{topic} is out of sequence"
        self._seqs[node] = message.seq
        if kind == "DDEATH":
            self._offline(lambda name: name == source)
            return
        self.online.add(source)
        for metric in message.metrics:
            if metric.HasField("alias"):
                self._metric(node, source, kind.endswith("BIRTH"), metric)

    def _metric(self, node: str, source: str, born: bool, metric: Pb.Metric) -> None:
        names = self._names[node]
        if born:
            assert metric.alias not in names, f"{source} repeats alias {metric.alias}"
            names[metric.alias] = source, metric.name
        assert names[metric.alias][0] == source
        value = Value(source, names[metric.alias][1], metric.long_value, metric.timestamp)
        self.last[source, value.name] = value
        if metric.is_null:
            assert metric.is_historical
            self.nulls.append(value)
            return
        self.got.add(value)
        if not metric.is_historical:
            self.live[source, value.name] = value
            self.live_data += [] if born else [value]

    def _offline(self, selects: Callable[[str], bool]) -> None:
        self.online = {name for name in self.online if not selects(name)}
        self.live = {key: value for key, value in self.live.items() if not selects(key[0])}
        self.last = {key: value for key, value in self.last.items() if not selects(key[0])}


def status_row(**changes: object) -> dict[str, Any]:
    """Return a row of ``status["replays"]``."""
    counts = "nodes_failing nodes_behind backlog history_age_s queued dropped refused dead_letters commands_dropped"
    return {
        **dict.fromkeys(counts.split(), 0),
        "uplink": "wan",
        "primary_host": "scada",
        "stand_in": True,
        "state": "live",
        "error": None,
        "session": "$sparkplug/uplink/wan",
        "nodes_alive": 2,
        "nodes_live": 2,
        "sent_live": 7,
        "sent_history": 5,
        "unrepeated": 0,
        "seconds_left": None,
        "rate": 1000,
        "unlimited": False,
        "ignored_state": None,
        "host_in_doubt": False,
        **changes,
    }
