"""The state with which Sparkplug metrics are named at delivery (conversion/sparkplug_values.py).

The caches have limits in bytes and drop their oldest entries, so any lookup may miss. An entry's size includes its
birth's payload: call ``forget`` before that payload changes, or the totals go wrong.
"""

from collections.abc import Callable
from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import Birth, NodeTopic
from gateway.broker.core.model.unnamed import Named, Unnamed
from gateway.broker.features.conversion.carried_definitions import CarriedDefinitions
from gateway.values.sparkplug_metrics import Definitions

DEFINITIONS_BYTES_MAX: Final = 33_554_432
METRIC_KEYS_BYTES_MAX: Final = 16_777_216
METRIC_KEY_BYTES: Final = 100  # RAM of an integer in a set
PASSED_BYTES_MAX: Final = 8_388_608
PASSED_MAX: Final = 4  # for each session and source; a redelivery may need one before the last
_PASSED_BYTES: Final = 300  # RAM of an entry, without its payload
_KEY_SET_BYTES: Final = 500  # the same for a birth's metric keys


@final
class PassedBirth:
    """A birth that is no longer stored, from a session's own queue. ``drops``: the session's count at that time."""

    def __init__(self, birth: Birth, drops: int) -> None:
        self.birth = birth
        self.drops = drops
        self.replaced_at: int = 0  # the log offset of the next birth, once that has passed too


@final
class MetricNaming:
    def __init__(self) -> None:
        # The interpreter, which the driver supplies because it needs protobuf. ``awaits_birth`` also takes the UTC ms.
        self.decode: Callable[[Unnamed], Named] | None = None
        self.excerpt: Callable[[Unnamed], bytes] | None = None
        self.awaits_birth: Callable[[Unnamed, int], bool] | None = None
        self.carried = CarriedDefinitions()
        self._limits: object = None  # the settings for which the definitions were made
        self._definitions: dict[Birth, Definitions] = {}
        self._definitions_bytes: int = 0
        self._metric_keys: dict[Birth, set[int]] = {}  # aliases and hashed names, against which data is checked
        self._metric_keys_bytes: int = 0
        self._passed: dict[tuple[int, NodeTopic], list[PassedBirth]] = {}  # by sid
        self._passed_bytes: int = 0

    def definitions_of(self, birth: Birth, limits: object) -> Definitions | None:
        if limits is not self._limits:
            self._limits = limits
            self._definitions = {}
            self._definitions_bytes = 0
        return self._definitions.get(birth)

    def remember(self, birth: Birth, definitions: Definitions) -> None:
        """Cache a birth's definitions, in place of the oldest ones if need be."""
        self._forget_definitions(birth)
        self._definitions_bytes += definitions.size + len(birth.payload)
        while self._definitions and self._definitions_bytes > DEFINITIONS_BYTES_MAX:
            self._forget_definitions(next(iter(self._definitions)))
        self._definitions[birth] = definitions

    def metric_keys_of(self, birth: Birth) -> set[int] | None:
        return self._metric_keys.get(birth)

    def remember_metric_keys(self, birth: Birth, keys: set[int]) -> None:
        """Cache a birth's metric keys, in place of the oldest ones if need be."""
        self._metric_keys_bytes += _metric_keys_size(birth, keys)
        while self._metric_keys and self._metric_keys_bytes > METRIC_KEYS_BYTES_MAX:
            self._forget_metric_keys(next(iter(self._metric_keys)))
        self._metric_keys[birth] = keys

    def forget(self, birth: Birth) -> None:
        """Call before a birth is deleted, or its payload is freed."""
        self._forget_definitions(birth)
        self._forget_metric_keys(birth)

    def _forget_metric_keys(self, birth: Birth) -> None:
        keys = self._metric_keys.pop(birth, None)
        if keys is not None:
            self._metric_keys_bytes -= _metric_keys_size(birth, keys)

    def _forget_definitions(self, birth: Birth) -> None:
        definitions = self._definitions.pop(birth, None)
        if definitions is not None:
            self._definitions_bytes -= definitions.size + len(birth.payload)

    def note_passed(self, sid: int, source: NodeTopic, passed: PassedBirth) -> None:
        known = self._take_passed((sid, source))
        known = [other for other in known if other.birth.offset != passed.birth.offset][1 - PASSED_MAX :]
        known.append(passed)
        self._passed_bytes += _size_of(known)
        while self._passed and self._passed_bytes > PASSED_BYTES_MAX:
            self._take_passed(next(iter(self._passed)))
        self._passed[sid, source] = known

    def note_replaced(self, sid: int, source: NodeTopic, offset: int) -> None:
        """Keep the passed births before this offset from naming later data, even if the birth there is deleted."""
        for passed in self._passed.get((sid, source), []):
            if passed.birth.offset < offset:
                passed.replaced_at = min(passed.replaced_at or offset, offset)

    def passed_at(self, sid: int, source: NodeTopic, offset: int) -> PassedBirth | None:
        """Return the last birth up to an offset that has passed through the session's queue."""
        if not self._passed:
            return None
        found: PassedBirth | None = None
        for passed in self._passed.get((sid, source), []):
            if passed.birth.offset <= offset and (found is None or passed.birth.offset > found.birth.offset):
                found = passed
        if found is not None and 0 < found.replaced_at <= offset:
            return None
        return found

    def _take_passed(self, key: tuple[int, NodeTopic]) -> list[PassedBirth]:
        known = self._passed.pop(key, [])
        self._passed_bytes -= _size_of(known)
        return known


def _metric_keys_size(birth: Birth, keys: set[int]) -> int:
    return _KEY_SET_BYTES + len(birth.payload) + METRIC_KEY_BYTES * len(keys)


def _size_of(births: list[PassedBirth]) -> int:
    return sum([len(passed.birth.payload) + _PASSED_BYTES for passed in births])
