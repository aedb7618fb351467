"""Put the excerpt of a birth together from declarations that earlier messages have needed.

The interpreter decides what an excerpt has, but takes several microseconds for each metric. A resend asks for one with
every message. So the declaration of each metric is kept, for as long as the same births apply.
"""

from typing import Final, final

from gateway.broker.core.model.unnamed import Unnamed
from gateway.common.base.ingest_properties import UNSEEN, UNSURE
from gateway.values.sparkplug_wire import UnusualError, metric_keys_in
from sparkplug.sparkplug_b_pb2 import Payload as Pb

BYTES_MAX: Final = 8_388_608  # of RAM, estimated; beyond it, all are forgotten
_ENTRY_BYTES: Final = 200
_ENDING: Final = Pb(seq=0).SerializeToString()  # of every excerpt


@final
class Declarations:
    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.size = 0
        self._bytes_max = bytes_max
        self._by_births: dict[object, dict[object, bytes]] = {}  # each encoded as a payload with that one metric

    def excerpt_for(self, message: Unnamed) -> bytes | None:
        """Return None unless the declarations of all its metrics are known."""
        known = self._by_births.get(_births_key(message))
        keys = _metric_keys(message) if known else []
        if not known or not keys:
            return None
        try:
            return b"".join(dict.fromkeys(map(known.__getitem__, keys))) + _ENDING
        except KeyError:
            return None

    def learn(self, message: Unnamed, excerpt: Pb) -> None:
        """Take the faultless excerpt that the interpreter has made for a data message."""
        births_key, keys = _births_key(message), _metric_keys(message)
        has_one_for_each_metric = len(keys) == len(excerpt.metrics)
        if births_key is None or not has_one_for_each_metric:
            return
        if self.size > self._bytes_max:
            self._by_births, self.size = {}, 0
        if births_key not in self._by_births:
            self._by_births[births_key] = {}
            self.size += _ENTRY_BYTES + sum(len(known.birth.payload) for known in message.births)
        declarations = self._by_births[births_key]
        for key, metric in zip(keys, excerpt.metrics, strict=True):
            if key not in declarations:
                declarations[key] = Pb(metrics=[metric]).SerializeToString()
                self.size += _ENTRY_BYTES + 2 * len(declarations[key])


def _births_key(message: Unnamed) -> object:
    """Return None if the content of the message has a say in which of its births applies."""
    is_live = message.classified and not message.late and message.origin not in (UNSURE, UNSEEN)
    if not is_live or message.definitions is not None:
        return None
    key: list[object] = [message.topic]
    for known in message.births:
        if known.birth.offset > message.offset:
            return None
        key += (known.birth.offset, known.birth.payload, known.late)
    return tuple(key)


def _metric_keys(message: Unnamed) -> list[object]:
    """Return none for a payload that only the full decoder reads."""
    try:
        return metric_keys_in(message.payload)
    except UnusualError:
        return []
