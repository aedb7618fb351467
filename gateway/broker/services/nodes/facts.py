"""The observed behaviour of one Sparkplug edge node, from which its guarantee level is derived."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Final, Self

from gateway.common.status.sparkplug import Measured, NodeCommand

DATA: Final = ("NDATA", "DDATA")
LOSS_WINDOWS_MAX: Final = 100  # kept for each node; the oldest go first
ATTEMPTS_MAX: Final = 3  # upgrade commands in a row that have no effect
RAISED_MIN: Final = 5  # messages of one connection, all at QoS 1 or 2, that show a node to be set so


@dataclass(slots=True)
class LossWindow:
    """A period in which messages of a node were or may have been lost, in UTC ms."""

    from_ms: int
    to_ms: int
    why: str  # "seq_gap"; "connection": from its last message on a link that ended; "restart": of the gateway
    # "host_offline": it stopped because its primary host was offline; or a drop reason, with the drops of all queues
    messages: int | None = None  # lost for certain (from seq); None = not known


@dataclass(slots=True)
class NodeFacts:
    """The observations about one edge node and its devices. A value not yet seen is None; counters only increase."""

    node: str  # "group/edge node"
    client_id: str = ""  # client id of the last connection that published for the node
    mqtt_version: int | None = None  # 3, 4 or 5
    make: str = ""  # this and the next two are from the Properties/ metrics of the last NBIRTH
    model: str = ""
    firmware: str = ""
    qos: dict[str, list[int]] = field(default_factory=dict)  # "NDATA" -> how many came at QoS 0, 1, 2
    since: dict[str, list[int]] = field(default_factory=dict)  # ``qos`` at the last mark()
    clean: bool | None = None  # clean session, or clean start with no session expiry, of the last CONNECT
    connects: int = 0
    client_ids: int = 0  # different client ids over all connects: 1 = stable
    keep_alive_s: int | None = None  # Keep Alive of the last CONNECT; 0 = none
    will_qos: int | None = None  # QoS of the NDEATH will; None = no will, or nothing was seen
    bdseq_match: int = 0  # births whose bdSeq was that of the will
    bdseq_differ: int = 0
    seq_gaps: int = 0  # sequence gaps still open when their timer ended
    resends: int = 0  # messages repeated on a later connection: same topic and payload hash
    rebirths_asked: int = 0
    rebirths_answered: int = 0
    historical: int = 0  # messages with an is_historical metric
    doubts: int = 0  # times that the evidence for its current birth or sequence conflicted
    upgrade_written: list[int] = field(default_factory=list)  # data at QoS 0, 1, 2 when an upgrade had taken its time
    loss_windows: list[LossWindow] = field(default_factory=list)
    controls: list[str] = field(default_factory=list)  # the "Node Control/" and "Node Info/" metrics of the last NBIRTH
    qos_setting: NodeCommand | None = None  # the command for a metric of that birth that looks like a QoS setting
    raised: list[str] = field(default_factory=list)  # those of DATA that it has published at QoS 1 or 2
    upgrade_attempts: int = 0  # upgrade commands since the last that had an effect; above ATTEMPTS_MAX = given up
    upgrade_restarts: int = 0  # the last of those commands in a row, after each of which it soon connected again
    # What the owner has decided or measured:
    upgrade: NodeCommand | None = None  # the command that the gateway may write
    accepts_qos0: bool = False  # the upgrade was withdrawn, so QoS 0 is no problem
    chosen_profile: str = ""
    measured: Measured | None = None  # by the last probe

    def lost(self, window: LossWindow) -> None:
        """Record a loss window. Beyond the limit, the oldest are removed."""
        self.loss_windows.append(window)
        del self.loss_windows[:-LOSS_WINDOWS_MAX]

    def mark(self) -> None:
        """Restart the per-QoS message counts, because the node reconnected or was commanded to change its QoS."""
        self.since = {name: list(counts) for name, counts in self.qos.items()}

    def data_counts(self) -> list[int]:
        """Return how many NDATA and DDATA came at QoS 0, 1 and 2."""
        return [sum(self.qos[name][qos] for name in DATA if name in self.qos) for qos in (0, 1, 2)]

    def has_buffered(self) -> bool:
        """Tell whether the node has sent historical data. What came before a probe that measured a loss is left out."""
        measured = self.measured
        return self.historical > (measured["historical"] if measured is not None and measured["lost"] else 0)

    def keeps_data(self) -> bool:
        """Tell whether the traffic or a probe has shown that the node keeps its data while it is offline."""
        measured = self.measured
        has_passed_probe = measured is not None and measured["lost"] == 0 and not measured["dead_link_lost"]
        return has_passed_probe or self.has_buffered()

    def upgrade_failed(self) -> bool:
        """Tell whether data has arrived only at QoS 0 since the node was commanded to raise its QoS."""
        since = _since(self.data_counts(), self.upgrade_written) if self.upgrade_written else [0]
        return since[0] > 0 and not any(since[1:])

    def data_qos(self) -> int | None:
        """Return the lowest QoS of NDATA and DDATA since ``mark``, or overall if none arrived since.

        It determines what is lost in an outage between the node and the gateway. None if no data has arrived yet.
        """
        recent = self.recent_qos()
        if recent is not None:
            return recent
        overall = {name: counts for name, counts in self.qos.items() if name in DATA}
        if self.upgrade_attempts or self.accepts_qos0:
            return _lowest(list(overall.values()))
        return _lowest([[0, *counts[1:]] if name in self.raised else counts for name, counts in overall.items()])

    def recent_qos(self) -> int | None:
        """Return the lowest QoS of NDATA and DDATA since ``mark``; None if none has arrived since."""
        return _lowest([self._recent(name) for name in DATA])

    def _recent(self, name: str) -> list[int]:
        return _since(self.qos.get(name, [0, 0, 0]), self.since.get(name))

    def note_raised(self, messages_min: int = RAISED_MIN) -> None:
        """Remember the kinds of data that have arrived only at QoS 1 or 2 since ``mark``."""
        for name in DATA:
            at_qos0, *higher = self._recent(name)
            if not at_qos0 and sum(higher) >= messages_min and name not in self.raised:
                self.raised.append(name)

    def has_fallen(self) -> bool:
        """Tell whether data that used to arrive at QoS 1 or 2 now arrives at QoS 0, against the owner's wish."""
        return not self.accepts_qos0 and any(self._recent(name)[0] for name in self.raised)

    def as_dict(self) -> dict[str, Any]:
        """Convert to plain values, for JSON and the store."""
        values = {name: getattr(self, name) for name in self.__dataclass_fields__}  # ``asdict`` takes ten times as long
        for name in ("qos", "since"):
            values[name] = {kind: list(counts) for kind, counts in values[name].items()}
        for name in ("upgrade_written", "raised"):
            values[name] = list(values[name])
        return values | {"loss_windows": [asdict(window) for window in self.loss_windows]}

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> Self:
        """Rebuild the facts from ``as_dict``, ignoring keys of other versions."""
        known = {name: value for name, value in values.items() if name in cls.__dataclass_fields__}
        windows = [LossWindow(**window) for window in known.pop("loss_windows", ())]
        return cls(**known, loss_windows=windows)


def _since(counts: list[int], before: list[int] | None) -> list[int]:
    return counts if before is None else [now - then for now, then in zip(counts, before, strict=True)]


def _lowest(counts: list[list[int]]) -> int | None:
    return next((qos for qos in (0, 1, 2) if any(count[qos] > 0 for count in counts)), None)
