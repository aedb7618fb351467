"""The last value of each tag, from plain and Sparkplug messages."""

import json
import math
from typing import Any, Final, final

from gateway.broker.features.conversion.rules_in_force import BY_TIME, Place, Rules, RulesOf
from gateway.common.base.commands import is_from_host
from gateway.common.base.hints import unpack_hints
from gateway.common.base.series_ends import tags_of_ends
from gateway.common.base.value_options import DEFAULTS, NO_SOURCES, SourceOptions
from gateway.common.status.values import LiveValue
from gateway.connectors.collect.value_table import Entry, ValueTable
from gateway.manage.live_values.sparkplug_preview import PAYLOAD_BYTES_MAX
from gateway.values.model import GOOD, UNCERTAIN
from sparkplug.topic import CERTIFICATES, MessageType, node_topic

VALUES_MAX: Final = 1000
CHARS_MAX: Final = 200  # of a value
POINTS_MAX: Final = 60  # of a trend
DIGITS: Final = 4  # significant ones, of a rounded value
_DATA: Final = (MessageType.NDATA, MessageType.DDATA)
_DEATHS: Final = (MessageType.NDEATH, MessageType.DDEATH)
_NOW: Final = Place(BY_TIME, BY_TIME, 0)  # stands for today's rules
_CONTROLS: Final = ("bdSeq", "Node Control/", "Device Control/")


@final
class LastValues:
    """Follows the first ``values_max`` tags that the ``search`` finds. ``has_more`` tells whether there are others.

    With ``earlier_rules``, stored messages are read by the rules of their time, and ended series are left out.
    Reading a large message takes long, so that is done only if ``is_whole`` is set.
    """

    def __init__(
        self,
        sources: SourceOptions = NO_SOURCES,
        earlier_rules: RulesOf | None = None,
        *,
        search: str = "",
        values_max: int = VALUES_MAX,
        is_whole: bool = False,
    ) -> None:
        self.has_more = False
        self._search, self.values_max, self._is_whole = search.lower(), values_max, is_whole
        self._today, self._earlier_rules = sources, earlier_rules
        self._table = ValueTable(DEFAULTS, rules_of=self._rules_of)
        self._sources: dict[str, dict[str, LiveValue]] = {}
        self._count = 0
        self._current: set[tuple[str, str]] = set()  # the tags that today's rules have given to some message
        self._changed: dict[tuple[str, str], LiveValue] = {}
        self._earlier_points: dict[tuple[str, str], dict[int, float]] = {}  # of tags that have a live value already

    def finds(self, source: str, name: str) -> bool:
        return self._search in f"{source}/{name}".lower()

    def take(self, name: str, payload: bytes, now: int, stored: bool, hints: bytes | None = None) -> None:
        """Read a message. A ``stored`` one is retained, or a birth from before the subscription."""
        for value in self._read(name, payload, now, stored, hints):
            self._put(value, replaces=not stored)
            if value["name"] in self._sources[value["source"]]:
                self._current.add((value["source"], value["name"]))

    def take_earlier(
        self, name: str, payload: bytes, arrived: int, place: Place | None = None, hints: bytes = b""
    ) -> None:
        """Read a message from before the subscription, after the stored ones. It replaces only older stored values."""
        topic = node_topic(name)
        if topic is not None and topic.type not in _DATA:
            return
        if place is not None and place.ends:
            self._forget_ended(place.ends)
            return
        for value in self._read(name, payload, arrived, False, hints, place or _NOW):
            known = self._sources[value["source"]].get(value["name"])
            if known is None and topic is not None:  # the present birth does not define it
                continue
            if (value["source"], value["name"]) in self._current and value["source"] != self._source_at(name, _NOW):
                continue  # it is from a former device, and the present one has a value for that series
            if known is not None and not known["stored"]:
                by_second = self._earlier_points.setdefault((value["source"], value["name"]), {})
                by_second.update((arrived // 1000, point) for point in value["points"])
                continue
            is_newer = known is None or (known["time"] or 0) <= (value["time"] or 0)
            self._put(value | {"stored": True}, replaces=is_newer)

    def _forget_ended(self, ends: bytes) -> None:
        """A series has begun again if today's rules give it to a live or retained message, or to a birth."""
        if self._earlier_rules is None:
            return
        tags = tags_of_ends(ends)
        source = _source_of(tags.topic)
        own = self._sources.get(source, {})
        for name in {rule.name for rule in tags.rules.values()} & own.keys():
            if (source, name) not in self._current:
                del own[name]
                self._changed.pop((source, name), None)
                self._count -= 1

    def _rules_of(self, topic: str, place: Place) -> Rules:
        if place is _NOW or self._earlier_rules is None:
            return Rules(self._today.for_topic(topic), self._today.tags_for(topic))
        return self._earlier_rules(topic, place)

    def _source_at(self, topic: str, place: Place) -> str:
        tags = self._rules_of(topic, place).tags
        return _source_of(topic if tags is None else tags.topic)

    def _read(
        self, name: str, payload: bytes, now: int, stored: bool, hints: bytes | None, place: Place = _NOW
    ) -> list[LiveValue]:
        name = name.removeprefix(CERTIFICATES)
        if is_from_host(name) or not (payload or unpack_hints(hints or b"").ended):
            return []
        topic = node_topic(name)
        source = self._source_at(name, place)
        if topic is not None and topic.type in _DEATHS:
            self._mark_stale(source)
            return []
        if source not in self._sources and max(self._count, len(self._sources)) >= self.values_max:
            self.has_more = True
            return []
        if len(payload) > PAYLOAD_BYTES_MAX and not self._is_whole:
            self.has_more = True
            rows: list[dict[str, Any]] = [{"note": "too large to show", "value": ""}]
        else:
            rows = self._table.values(Entry(name, payload, now, now, "synchronised", place=place, hints=hints))
        values = [
            _value(source, row, now, stored, topic is not None)
            for row in rows
            if "value" in row
            and not row.get("historical")
            and not row.get("name", "").startswith(_CONTROLS)
            and self.finds(source, row.get("name", ""))
        ]
        if values or not self._search:  # a search must get past any number of other topics
            self._sources.setdefault(source, {})
        return values

    def changes(self) -> list[LiveValue]:
        """Return the values that have arrived since the last call."""
        found, self._changed = self._changed, {}
        for key, by_second in self._earlier_points.items():
            if key in found:
                found[key]["points"] = [*by_second.values(), *found[key]["points"]][-POINTS_MAX:]
        self._earlier_points = {}
        return list(found.values())

    def _put(self, value: LiveValue, replaces: bool) -> None:
        own, name = self._sources[value["source"]], value["name"]
        if name not in own and self._count >= self.values_max:
            self.has_more = True
        elif name not in own or replaces:
            if (unread := self._changed.get((value["source"], name))) is not None:
                is_same_second = (unread["time"] or 0) // 1000 == (value["time"] or 0) // 1000
                earlier = unread["points"][:-1] if is_same_second else unread["points"]
                if unread["stored"] and not value["stored"]:  # a birth can be older than the points from the history
                    earlier = []
                value["points"] = [*earlier, *value["points"]][-POINTS_MAX:]
            self._count += name not in own
            own[name] = self._changed[value["source"], name] = value

    def _mark_stale(self, dead: str) -> None:
        for source, own in self._sources.items():
            for value in list(own.values()) if source == dead or source.startswith(dead + "/") else ():
                own[value["name"]] = self._changed[source, value["name"]] = value | {"quality": "stale", "points": []}


def _source_of(stored_topic: str) -> str:
    """Return the topic itself, or GROUP/NODE[/DEVICE] for Sparkplug."""
    topic = node_topic(stored_topic)
    return stored_topic if topic is None else "/".join(filter(None, (topic.id.group, topic.id.node, topic.device)))


def _value(source: str, row: dict[str, Any], now: int, stored: bool, is_sparkplug: bool) -> LiveValue:
    value, time = row["value"], row.get("timestamp") or now
    if isinstance(value, float) and value.is_integer() and abs(value) < 1e15:
        value = int(value)
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    if "name" not in row:
        text, quality = row.get("note", ""), "unreadable"
    else:
        quality = _quality(row["quality"], is_sparkplug)
    text = text if len(text) <= CHARS_MAX else text[: CHARS_MAX - 3] + "..."
    is_number = "name" in row and isinstance(value, int | float) and abs(value) < 1e300
    live: LiveValue = {
        "source": source,
        "name": row.get("name", ""),
        "unit": (row.get("unit") or "")[:CHARS_MAX],
        "quality": quality,
        "value": text,
        "rounded": _rounded(value) if is_number and isinstance(value, float) else text,
        "points": [float(value)] if is_number else [],
        "time": None if stored and time == now else time,
        "stored": stored,
    }
    if isinstance(value, list | dict):
        live["has_parts"] = True
    if "remark" in row:
        live["remark"] = row["remark"][:CHARS_MAX]
    return live


def _rounded(value: float) -> str:
    """Round to DIGITS significant digits, but keep all whole digits and one decimal."""
    if not 1e-4 <= abs(value) < 1e15:
        return f"{value:.{DIGITS}g}"
    decimals = max(1, DIGITS - 1 - math.floor(math.log10(abs(value))))
    return repr(round(value, decimals))


def _quality(code: object, is_sparkplug: bool) -> str:
    if not isinstance(code, int):
        return str(code).lower()[:CHARS_MAX]
    if is_sparkplug and code == 500:
        return "stale"
    return "good" if GOOD <= code <= 255 else "uncertain" if UNCERTAIN <= code < 128 else "bad"
