"""The retained message store, with lookup by filter and expiry.

This is the copy in RAM; callers check the limits and put the rows into a commit. Each entry is in three indexes: by
topic, in a tree of topic levels, and in insertion order. ``set`` and ``remove`` keep them and the byte counts in step.

A ``Scan`` lasts across changes of the store, and may still refer to removed entries. So ``remove`` marks an entry with
``_GONE``, and a scan finds its place by ``order`` and not by its index alone.
"""

import heapq
from bisect import bisect_right
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.quota import Usage, row_cost
from gateway.common.base.topics import Subscription, matches

ENTRY_BYTES: Final = 550  # RAM overhead of a retained message
LEVEL_BYTES: Final = 300
# A scan lists its matches, unless they are over this share of all topics. It then walks all topics, which needs no RAM.
LISTED_SHARE: Final = 8
LISTED_MIN: Final = 512  # matches that a scan always lists


@final
class _Level:
    """One level in the tree of retained topics."""

    def __init__(self) -> None:
        self.children: dict[str, _Level] = {}
        self.entry: _Entry | None = None


@final
class _Entry:
    def __init__(self, topic: str, order: int, message: Message) -> None:
        self.topic = topic
        self.order = order  # the number of the change that added the topic
        self.message = message
        self.version = order  # number of the last change
        self.disk: i64 = 0  # bytes; 0 = it is in RAM only


_GONE: Final = Message(b"", b"", 0, False)  # the message of a removed entry


def _order_of(entry: _Entry) -> int:
    return entry.order


@final
class Scan:
    """A cursor over the topics that matched a filter at one moment. It is cheap however many topics match."""

    def __init__(self, filter: str, version: int) -> None:
        self.filter = filter
        self.version = version
        self.after: int = 0  # the order of the last topic that was passed
        self.index: int = 0  # where the next one probably is
        self.started: bool = False
        self.listed: list[_Entry] | None = None  # the matches, if they are few; None = walk all topics


@final
class Retained:
    """The retained messages, at most one for each topic [MQTT-3.3.1-5].

    ``bytes`` is their total size: topics, properties and payloads. Do not pass a message with an empty payload to
    ``set``: the caller removes the topic instead [MQTT-3.3.1-6].
    """

    def __init__(self) -> None:
        self.bytes: int = 0
        self.disk = Usage()
        self.ram = Usage()
        # topics whose values wait for store.retained_interval, and those that are due (core/log/retained_saves.py)
        self.unsaved: dict[str, bool] = {}
        self.unsaved_since: int = 0
        self.saving: list[str] = []
        self._order: int = 0
        self._ordered: list[_Entry] = []  # may include removed entries
        self._entries: dict[str, _Entry] = {}
        self._root: _Level = _Level()
        # heap of (deadline, topic); stale entries are skipped
        self._deadlines: list[tuple[int, str]] = []

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, topic: str) -> Message | None:
        entry = self._entries.get(topic)
        return None if entry is None else entry.message

    def growth(self, topic: str, size: i64) -> tuple[i64, i64]:
        """Return the bytes of disk and RAM that a message of this size would add."""
        disk = row_cost(len(topic) + size)
        entry = self._entries.get(topic)
        if entry is None:
            return disk, size + 2 * len(topic) + ENTRY_BYTES + LEVEL_BYTES
        return disk - entry.disk, size - entry.message.size

    def set(self, topic: str, message: Message, stored: bool = True) -> Message | None:
        """Retain a message; return the one that it replaces."""
        entry = self._entries.get(topic)
        old: Message | None = None
        self._order += 1
        if entry is not None:
            old = entry.message
            entry.version = self._order
            self.ram.used -= old.size
            self.bytes -= old.size
            entry.message = message
        else:
            entry = _Entry(topic, self._order, message)
            self._ordered.append(entry)
            self.ram.used += 2 * len(topic) + ENTRY_BYTES
            self._entries[topic] = entry
            level = self._root
            for name in topic.split("/"):
                below = level.children.get(name)
                if below is None:
                    below = _Level()
                    self.ram.used += LEVEL_BYTES
                    level.children[name] = below
                level = below
            level.entry = entry
        self.bytes += message.size
        self.ram.used += message.size
        if stored:
            disk = row_cost(len(topic) + message.size)
            self.disk.used += disk - entry.disk
            entry.disk = disk
        if message.expires_at > 0 and (old is None or old.expires_at != message.expires_at):
            self._push_deadline(message.expires_at, topic)
        return old

    def _push_deadline(self, deadline: int, topic: str) -> None:
        heapq.heappush(self._deadlines, (deadline, topic))
        if len(self._deadlines) > 2 * len(self._entries) + 64:
            # repeated updates of a topic would accumulate stale entries
            self._deadlines = []
            for entry in self._entries.values():
                if entry.message.expires_at > 0:
                    self._deadlines.append((entry.message.expires_at, entry.topic))
            heapq.heapify(self._deadlines)

    def remove(self, topic: str) -> Message | None:
        entry = self._entries.pop(topic, None)
        if entry is None:
            return None
        message = entry.message
        entry.message = _GONE
        self.unsaved.pop(topic, False)
        self.bytes -= message.size
        self.disk.used -= entry.disk
        self.ram.used -= message.size + 2 * len(topic) + ENTRY_BYTES
        if len(self._ordered) > 2 * len(self._entries) + 64:
            self._ordered = list(self._entries.values())
        names = topic.split("/")
        path = [self._root]
        for name in names:
            path.append(path[-1].children[name])
        path[-1].entry = None
        depth = len(names)
        while depth > 0 and path[depth].entry is None and not path[depth].children:
            depth -= 1
            del path[depth].children[names[depth]]
            path.pop()
            self.ram.used -= LEVEL_BYTES
        return message

    def match(self, filter: str) -> list[tuple[str, Message]]:
        """Return all retained messages that match the filter, as (topic, message)."""
        scan = self.scan(filter)
        found: list[tuple[str, Message]] = []
        while (entry := self.peek(scan)) is not None:
            scan.after = entry.order
            found.append((entry.topic, entry.message))
        return found

    def scan(self, filter: str) -> Scan:
        """Start a scan of the topics that a plain, well-formed filter matches now, in insertion order."""
        return Scan(filter, self._order)

    def peek(self, scan: Scan) -> _Entry | None:
        """Return the scan's next topic with its current message. Set ``scan.after`` to advance past it.

        Messages whose deadline has passed since the last call of ``expired`` are still returned.
        """
        if not scan.started:
            scan.started = True
            scan.listed = self._few(scan.filter)
        listed = scan.listed
        entries = self._ordered if listed is None else listed
        at = scan.index
        if not 0 < at <= len(entries) or entries[at - 1].order != scan.after:
            at = bisect_right(entries, scan.after, key=_order_of)
        while at < len(entries) and entries[at].order <= scan.version:
            entry = entries[at]
            at += 1
            if entry.message is not _GONE and (listed is not None or matches(scan.filter, entry.topic)):
                scan.index = at
                return entry
            scan.after = entry.order
        return None

    def _few(self, filter: str) -> list[_Entry] | None:
        """Return the matches of a filter, or None if there are too many to list."""
        if filter == "#":
            return None
        limit = max(LISTED_MIN, len(self._entries) // LISTED_SHARE)
        levels = self._levels_of(filter)
        found: list[_Entry] = []
        has_all_below = filter.endswith("#")
        while levels:
            level = levels.pop()
            if level.entry is not None:
                found.append(level.entry)
                if len(found) > limit:
                    return None
            if has_all_below and level.children:
                levels.extend(level.children.values())
        return sorted(found, key=_order_of)

    def _levels_of(self, filter: str) -> list[_Level]:
        """Return the tree nodes that a filter matches, apart from those below its ``#``."""
        levels = [self._root]
        for pattern in filter.split("/"):
            if pattern == "#":
                break
            next_levels: list[_Level] = []
            for level in levels:
                if pattern != "+":
                    below = level.children.get(pattern)
                    if below is not None:
                        next_levels.append(below)
                elif level is self._root:
                    next_levels.extend(self._visible())
                else:
                    next_levels.extend(level.children.values())
            levels = next_levels
            if not levels:
                break
        return levels

    def _visible(self) -> list[_Level]:
        """Return the first levels that a leading wildcard may match [MQTT-4.7.2-1]."""
        return [level for name, level in self._root.children.items() if not name.startswith("$")]

    def expired(self, now_ms: int) -> list[str]:
        """Remove the expired messages and return their topics, earliest first."""
        topics: list[str] = []
        while self._deadlines and self._deadlines[0][0] <= now_ms:
            deadline, topic = heapq.heappop(self._deadlines)
            entry = self._entries.get(topic)
            if entry is not None and entry.message.expires_at == deadline:
                self.remove(topic)
                topics.append(topic)
        return topics


@final
class RetainedCursor:
    """A cursor over the retained messages that a new subscription has yet to receive."""

    def __init__(self, subscription: Subscription, scan: Scan, resend: bool = False) -> None:
        self.subscription = subscription
        self.resend = resend  # the receiver may have had them before
        self.scan = scan
        self.stored: bool = False  # the subscription's row says that retained messages are to come
