"""The sending side of one Sparkplug session: seq, bdSeq, and the births that the host has been given.

The replay and the republisher encode their messages here. An NBIRTH must come first: it resets seq and all devices.
Only a message that is really sent uses a seq, since the host takes a skipped one for a loss. Sending overwrites the seq
and timestamp of the protobuf message (``Pb``) in place.

A ``device`` of None is the node itself, births of equal ``shape`` define the same metrics, and ``now`` is UTC ms.
"""

from typing import Final, final

from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import PbMetric
from sparkplug._metrics.metric_table import BD_SEQ, REBIRTH
from sparkplug.datatypes import DataType
from sparkplug.sequence import SEQ_COUNT
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId, topic_of

_PACKET_OVERHEAD: Final = 8  # of a PUBLISH at QoS 0, beyond its topic and payload


@final
class OutboundSession:
    """One outbound Sparkplug session, which appends QoS 0 messages to ``out`` as (topic, payload). ``max_bytes`` limits
    a packet; 0 = no limit.

    ``announced`` has the sources that are online at the host, each with its birth. With ``keep_timestamps``, data and
    the births of the history keep their payload's timestamp.
    """

    def __init__(self, id: NodeId, bd_seq: int, max_bytes: int = 0, keep_timestamps: bool = False) -> None:
        self.keep_timestamps = keep_timestamps
        self.out: list[tuple[str, bytes]] = []
        self.announced: dict[str | None, Birth] = {}
        self.last_birth_at = 0
        self._id = id
        self._bd_seq = bd_seq
        self._max_bytes = max_bytes
        self._seq = 0
        self._born: dict[str, Birth] = {}  # devices with a DBIRTH since the NBIRTH
        self._aliases: set[int] = set()  # in use since then
        self._oversized_births: set[str | None] = set()  # nothing is sent for these sources until the next NBIRTH

    @property
    def is_born(self) -> bool:
        return None in self.announced and None not in self._oversized_births

    def take_output(self) -> list[tuple[str, bytes]]:
        """Return and clear the topics and payloads to publish."""
        out, self.out = self.out, []
        return out

    def knows(self, device: str | None, birth: Birth) -> bool:
        """Tell whether the host can decode the data that this birth defines."""
        known = self.announced.get(device)
        return known is not None and known.shape == birth.shape

    def can_add(self, device: str, birth: Birth) -> bool:
        """Tell whether a DBIRTH can be sent without a new NBIRTH. A device is born again only after its death, and with
        the same metrics [tck-id-operational-behavior-data-publish-dbirth]. Eclipse Tahu rejects a DBIRTH with an alias
        that is already in use.
        """
        before = self._born.get(device)
        may_be_born = before is None or (device not in self.announced and before.shape == birth.shape)
        return may_be_born and self._aliases.isdisjoint(birth.by_alias)

    def birth(self, device: str | None, birth: Birth, message: Pb, now: int) -> bool:
        """Send ``message`` as the birth of a source; False if it is too large."""
        if device is None:
            self.announced, self._born, self._aliases, self._oversized_births, self._seq = {}, {}, set(), set(), 0
            self._replace_session_metrics(message, now)
        else:
            self._born[device] = birth
        self.announced[device] = birth
        self.last_birth_at = now
        self._aliases.update(birth.by_alias)
        if self._send("BIRTH", device, message, now):
            return True
        self._oversized_births.add(device)
        return False

    def data(self, device: str | None, message: Pb, now: int) -> bool:
        """Send data; False if it or its birth is too large."""
        return self._send("DATA", device, message, (self.keep_timestamps and message.timestamp) or now)

    def probe(self, now: int) -> None:
        """Send a data message that changes no value, so that the host can detect a sequence gap before it."""
        self._send("DATA", None, Pb(metrics=[PbMetric(name=REBIRTH, timestamp=now, boolean_value=False)]), now)

    def death(self, device: str, now: int) -> None:
        if self.announced.pop(device, None) is not None:
            self._send("DEATH", device, Pb(), now)

    def _send(self, kind: str, device: str | None, message: Pb, now: int) -> bool:
        if self._oversized_births and (device in self._oversized_births or None in self._oversized_births):
            return False
        topic = topic_of(self._id, kind, device)
        message.timestamp = now
        message.seq = self._seq
        data = message.SerializeToString()
        if self._max_bytes and len(data) + len(topic.encode()) + _PACKET_OVERHEAD > self._max_bytes:
            return False
        self._seq = (self._seq + 1) % SEQ_COUNT
        self.out.append((topic, data))
        return True

    def _replace_session_metrics(self, message: Pb, now: int) -> None:
        """Replace the source's bdSeq and rebirth metrics with those of this session."""
        own = {
            BD_SEQ: _bd_seq(self._bd_seq, now),
            REBIRTH: PbMetric(name=REBIRTH, timestamp=now, datatype=DataType.Boolean, boolean_value=False),
        }
        for metric in message.metrics:
            if metric.name in own:
                metric.CopyFrom(own.pop(metric.name))
        message.metrics.extend(own.values())


def node_death(id: NodeId, bd_seq: int, now: int) -> tuple[str, bytes]:
    """Return the topic and payload of a session's NDEATH, which is also its will."""
    return topic_of(id, "DEATH", None), Pb(timestamp=now, metrics=[_bd_seq(bd_seq, now)]).SerializeToString()


def _bd_seq(value: int, now: int) -> PbMetric:
    return PbMetric(name=BD_SEQ, timestamp=now, datatype=DataType.Int64, long_value=value)
