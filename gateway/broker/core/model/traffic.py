"""How many messages each source has sent, and when, until the completeness report collects it. Times are monotonic ms.

A source is a topic, or a Sparkplug node. A run is a series of its messages without a long pause. A route (the cached
subscribers of a topic) remembers its source's tally, so that a message costs no lookup.

The publish path counts each message itself, and calls ``after_pause`` only if more than ``tally.pause`` has
passed. A negative ``pause`` forces that call, which is how an idle tally becomes active and a retired one is replaced.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.common.base.topics import Subscription, Trie
from gateway.common.base.uplink_config import is_heartbeat

NAMES_MAX: Final = 4000  # sources under their own names; as many again share their parent topic, and then a prefix
NAME_CHARS_MAX: Final = 200
PAUSE_MS: Final = 500  # a longer pause begins a new run,
RUNS_MAX: Final = 4  # unless this many have ended since the last collection
UNKNOWN_TOPIC: Final = "$client/"  # and a client id
_ID_CHARS_MAX: Final = 100
_NO_LIMIT_MS: Final = 1 << 60
_LIFE_SIGNS: Final = ("NDATA", "DDATA", "NBIRTH", "DBIRTH")  # the Sparkplug messages that count for their node
PREFIXES_MAX: Final = 500  # first levels that get a name when the other names are used up; the rest share "#"

# (time of the first message, time of the last, number of messages, longest pause between two of them)
type RunRow = tuple[int, int, int, int]


@final
class SourceTally:
    """A source's current run of messages."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.retired: bool = False  # routes must look up another one
        self.count: i64 = 0
        self.first: i64 = 0
        self.last: i64 = 0
        self.pause: i64 = -_NO_LIMIT_MS  # the longest within the run; negative while there is none
        self.ended: list[RunRow] = []  # earlier runs
        self.began: i64 = 0  # the time of its very first message
        self.longest_pause: i64 = 0  # also between runs
        self.at_qos0: bool = False  # its last message


def _unresolved() -> SourceTally:
    made = SourceTally("")
    made.retired = True
    return made


UNRESOLVED: Final = _unresolved()


def source_name(topic: str) -> str:
    """Return the filter that names a topic's source, or "" if its messages are no source's data."""
    if topic.startswith(("$", "STATE/")) or is_heartbeat(topic):
        return ""
    if topic.startswith("spBv1.0/"):
        levels = topic.split("/", 4)
        return f"spBv1.0/{levels[1]}/+/{levels[3]}/#" if len(levels) > 3 and levels[2] in _LIFE_SIGNS else ""
    return topic


def unknown_topic_of(client_id: str) -> str:
    """Return the source that stands for a client's message whose topic is not known."""
    return UNKNOWN_TOPIC + "".join(["_" if char in "/+#" else char for char in client_id[:_ID_CHARS_MAX]])


def wider(name: str, depth: int) -> str:
    """Return a filter for the first levels of a source. A negative depth counts from the end."""
    levels = name.removesuffix("/#").split("/")
    counted_levels = levels[:-1][:depth] if depth >= 0 else levels[:depth]
    found = "/".join([*counted_levels, "#"])
    return found if len(found) <= NAME_CHARS_MAX else "#"


def at_most(names: list[str], limit: int) -> list[str]:
    """Return the sources in order. If they are too many, filters stand for the deepest of them."""
    found = set(names)
    depth = max([name.count("/") for name in found], default=0)
    while len(found) > limit and depth >= 0:
        found = {wider(name, depth) if name.count("/") >= depth else name for name in found}
        depth -= 1
    return sorted(found)


@final
class Traffic:
    def __init__(self) -> None:
        self.tallies: dict[str, SourceTally] = {}
        self.active: list[SourceTally] = []  # those with messages since the last collection
        self.by_filter: dict[str, list[SourceTally]] = {}  # of each declared source
        self.cut_off: list[str] = []  # the sources that were sending at QoS 0 when the broker began to stop
        self._filters = Trie()
        self._uncounted = SourceTally("")
        self._uncounted.pause = _NO_LIMIT_MS

    def after_pause(self, tally: SourceTally, topic: str, now: i64) -> SourceTally:
        """Prepare a tally for a message that does not simply continue its run. Return the tally that counts it."""
        if tally.retired:
            tally = self._tally_of(topic)
            if now - tally.last <= tally.pause:
                return tally
        if tally.last:
            tally.longest_pause = max(tally.longest_pause, now - tally.last)
        else:
            tally.began = now
        if tally.count == 0:
            self.active.append(tally)
        elif len(tally.ended) < RUNS_MAX:
            tally.ended.append((int(tally.first), int(tally.last), int(tally.count), int(tally.pause)))
        else:
            tally.pause = now - tally.last
            return tally
        tally.count = 0
        tally.first = now
        tally.pause = PAUSE_MS
        return tally

    def _tally_of(self, topic: str) -> SourceTally:
        name = source_name(topic)
        if not name:
            return self._uncounted
        expected: list[str] = (
            sorted([subscription.filter for subscription in self._filters.match(topic)]) if self.by_filter else []
        )
        suffix = "\0".join(["", *expected])
        size = len(self.tallies)
        if name + suffix not in self.tallies and (size >= NAMES_MAX or len(name) > NAME_CHARS_MAX):
            parent = wider(name, -1)
            if expected:
                name = expected[-1]  # a declared source is always counted by itself
            elif size < 2 * NAMES_MAX or parent in self.tallies:
                name = parent
            else:
                name = wider(name, 1)
                name = name if size < 2 * NAMES_MAX + PREFIXES_MAX or name in self.tallies else "#"
        found = self.tallies.get(name + suffix)
        if found is None:
            found = SourceTally(name)
            self.tallies[name + suffix] = found
            for filter in expected:
                self.by_filter[filter].append(found)
        return found

    def is_expected(self, topic: str) -> bool:
        """Tell whether a topic belongs to a declared source."""
        return len(self.by_filter) > 0 and len(self._filters.match(topic)) > 0

    def take_runs(self) -> list[tuple[str, list[RunRow]]]:
        """Return each source's runs since the last call."""
        found: list[tuple[str, list[RunRow]]] = []
        for tally in self.active:
            tally.ended.append((int(tally.first), int(tally.last), int(tally.count), int(tally.pause)))
            found.append((tally.name, tally.ended))
            tally.ended = []
            tally.count = 0
            tally.pause = -_NO_LIMIT_MS
        self.active = []
        return found

    def forget(self, before: int) -> None:
        """Make room: retire the tallies without a message since then. Call it right after ``take_runs``."""
        for tally in self.tallies.values():
            if tally.last < before:
                tally.retired = True
        self.tallies = {key: tally for key, tally in self.tallies.items() if not tally.retired}
        self.by_filter = {
            filter: [tally for tally in own if not tally.retired] for filter, own in self.by_filter.items()
        }

    def expect(self, filters: list[str]) -> None:
        """Set the filters of the declared sources. Call it right after ``take_runs``."""
        self.forget(_NO_LIMIT_MS)
        self.by_filter = {filter: [] for filter in filters}
        self._filters = Trie()
        for filter in self.by_filter:
            self._filters.add(Subscription(1, filter, 0))
