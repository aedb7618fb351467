"""The republisher's output: its edge node, the queued messages, and the tracking of their confirmation.

Each device has a queue. Births and deaths wait until earlier data is sent, and the backlog is rate limited.
"""

from collections import OrderedDict, deque
from collections.abc import Hashable
from dataclasses import replace
from typing import Final, final

from sparkplug._replay.live_feed import ALL_BIRTHS_INTERVAL_MS, LARGE_NODE_SOURCES
from sparkplug._replay.window import ReplayWindow
from sparkplug._republish.device_values import try_encode
from sparkplug._republish.sources import Kind, Output, QueuedPart, Target
from sparkplug.actions import Action, Refused
from sparkplug.model import Metric, Payload
from sparkplug.node import EdgeNode, Phase
from sparkplug.payload import encode
from sparkplug.sequence import due
from sparkplug.topic import NodeId

_RECENT: Final = 10_000  # keys remembered, for messages that come again because their acknowledgement was lost
_WINDOW_ENTRIES_MAX: Final = 50_000  # the replay window is in RAM
_LINGER_MS: Final = 1000  # a device that was born for its history waits this long for more of it
_BURST_S: Final = 0.25  # of the rate may go out at once


@final
class Destination:
    """The output side of the republisher. ``rate``: backlog messages per second, 0 = unlimited. ``window_ms``: the
    replay window, 0 = none. ``pause_ms``: the time between a session's first births and its backlog.

    The queues of the nodes in ``blocked`` are paused.
    """

    def __init__(self, node: EdgeNode, rate: float, window_ms: int = 0, pause_ms: int = 0) -> None:
        self.blocked: set[NodeId] = set()
        self.earned = 0  # backlog messages that may go out beyond the rate
        self._window = ReplayWindow(window_ms)
        # The replay window's data, each entry with its number.
        self._repeatable: deque[tuple[int, QueuedPart]] = deque(maxlen=_WINDOW_ENTRIES_MAX)
        self._now = 0
        self._pause_ms = pause_ms
        self._born_at: int | None = None  # when the session's first births were seen to be sent
        self._lingering: dict[Target, int] = {}  # with the time of their last history
        self._reborn_at = 0  # when a device last caused all births
        self.node = node
        self.targets: dict[str, Target] = {}
        self.sent = 0  # counts the entries that were sent, and so numbers them
        self.refused = 0
        self._rate = rate
        self._open: dict[Hashable, int] = {}  # how many entries a message still has
        self._recent: OrderedDict[Hashable, None] = OrderedDict()
        self._settled: list[Hashable] = []
        self._sent: deque[tuple[int, QueuedPart]] = deque()  # the unconfirmed entries, with their numbers
        self._credit = 1.0  # backlog messages that the rate allows now
        self._credit_at: int | None = None

    @property
    def unconfirmed(self) -> int:
        return len(self._sent)

    def begin(self, key: Hashable) -> bool:
        """Start tracking a message until ``done``. Return False if it is already in progress or finished."""
        if key in self._open:
            return False
        if key in self._recent:
            self._settled.append(key)
            return False
        self._open[key] = 1
        return True

    def postpone(self, key: Hashable) -> None:
        """Keep a message in progress until one more ``done``."""
        self._open[key] += 1

    def done(self, key: Hashable | None) -> None:
        """Finish one part of a message. After the last part, the message can be acknowledged."""
        if key is None:
            return
        self._open[key] -= 1
        if not self._open[key]:
            del self._open[key]
            self._settled.append(key)
            self._recent[key] = None
            if len(self._recent) > _RECENT:
                self._recent.popitem(last=False)

    def settled(self) -> list[Hashable]:
        """Return the keys of the messages that have become ready to acknowledge since the last call."""
        found, self._settled = self._settled, []
        return found

    def lost(self) -> None:
        """Requeue the unconfirmed messages after the destination was lost."""
        for _, entry in reversed(self._sent):
            if entry.kind is Kind.DATA:
                entry.target.queue.appendleft(entry)
            else:
                self.done(entry.key)
        self._sent.clear()
        self._born_at = None

    def confirmed(self, mark: int) -> None:
        """Record that the destination has received everything that was sent until ``sent`` reached ``mark``."""
        while self._sent and self._sent[0][0] <= mark:
            position, entry = self._sent.popleft()
            self.done(entry.key)
            if self._window.length_ms and entry.kind is Kind.DATA:
                self._repeatable.append((position, entry))
        self._window.confirmed(mark, self._now)

    def repeat(self) -> None:
        """Queue the data of the replay window again, ahead of the backlog."""
        while self._repeatable:
            _position, entry = self._repeatable.pop()
            entry.target.queue.appendleft(QueuedPart(Kind.DATA, entry.target, None, entry.metrics, entry.birth))
        self._window.clear()

    def counted(self, entry: QueuedPart) -> QueuedPart:
        """Count one more part of the entry's message, which is then sent or queued."""
        if entry.key is not None:
            self._open[entry.key] += 1
        return entry

    def queue(self, entry: QueuedPart) -> None:
        """Queue an entry. Births and deaths follow earlier data, and history follows the rate limit."""
        entry.target.barriers += entry.kind is not Kind.DATA
        entry.target.queue.append(self.counted(entry))

    def advance(self, now: int) -> list[Output]:
        """Send the births and deaths that are due, and as much backlog as the rate limit allows."""
        self._now = now
        may_send = False
        if self.node.phase is Phase.BORN:
            self._born_at = now if self._born_at is None else self._born_at
            may_send = due(self._born_at, self._pause_ms, now)
            safe = self._window.host_seen(now)
            while self._repeatable and self._repeatable[0][0] <= safe:
                self._repeatable.popleft()
        if self._rate:
            since = 0 if self._credit_at is None else max(now - self._credit_at, 0)
            self._credit = min(self._credit + self._rate * since / 1000, max(1.0, self._rate * _BURST_S))
            self._credit_at = now
        actions = self._end_lingering(now)
        busy = [target for target in self.targets.values() if target.queue and target.id not in self.blocked]
        busy.sort(key=lambda target: target.barriers == 0)
        while True:
            actions += self._drain(busy, may_send, now)
            changed = [target for target in busy if target.queue and self.needs_rebirth(target.queue[0])]
            if not changed or not (
                len(self.targets) < LARGE_NODE_SOURCES or due(self._reborn_at, ALL_BIRTHS_INTERVAL_MS, now)
            ):
                return actions
            actions += self._rebirth(changed, now)

    def _end_lingering(self, now: int) -> list[Output]:
        actions: list[Output] = []
        for target in [source for source, since in self._lingering.items() if due(since, _LINGER_MS, now)]:
            del self._lingering[target]
            if not target.queue and not target.alive:
                actions += self.node.device_lost(target.name, now)
        return actions

    def needs_rebirth(self, entry: QueuedPart) -> bool:
        """Tell whether an entry needs all births. Otherwise a device is born again only after its death, and with the
        same metrics [tck-id-operational-behavior-data-publish-dbirth].
        """
        target = entry.target
        if target.announced is None or not self.node.was_born(target.name):
            return False
        if entry.kind is Kind.BIRTH:
            return self.online(target) or target.announced.datatypes != target.latest.datatypes
        return any(metric.datatype and metric.name not in target.announced.datatypes for metric in entry.metrics)

    def _rebirth(self, changed: list[Target], now: int) -> list[Action]:
        """Apply the changes that these devices wait for. All births replace the single ones that this would publish."""
        self._reborn_at = now
        for target in changed:
            if target.queue[0].kind is Kind.DATA:
                self._add_lacking(target.queue[0], now)
            else:
                self._birth_or_death(target.queue.popleft(), now)
        return self.node.redefine(None, self.node.source(None).metrics.values(), now)

    def _drain(self, targets: list[Target], may_send: bool, now: int) -> list[Output]:
        actions: list[Output] = []
        for target in targets:
            while target.queue and not self.needs_rebirth(entry := target.queue[0]):
                if entry.kind is Kind.DATA:
                    if not (may_send and self._spend() if entry.untold() else self.node.phase is Phase.BORN):
                        break
                    target.queue.popleft()
                    for metric in entry.metrics:
                        metric.is_historical = True
                    actions += self.say(entry, now)
                else:
                    target.queue.popleft()
                    actions += self._birth_or_death(entry, now)
            if not target.queue and not target.alive and target.announced is not None:
                if target.unheard:  # the gateway delivers the rest of its backlog in small parts
                    self._lingering[target] = now
                else:
                    actions += self.node.device_lost(target.name, now)  # it was born for its history alone
        return actions

    def _spend(self) -> bool:
        """Take a rate limit token for one backlog message; return False if none is available."""
        if self.earned:
            self.earned -= 1
        elif self._rate:
            if self._credit < 1:
                return False
            self._credit -= 1
        return True

    def _birth_or_death(self, entry: QueuedPart, now: int) -> list[Action]:
        target = entry.target
        target.barriers -= 1
        if entry.kind is Kind.DEATH:
            actions = self.node.device_lost(target.name, now) if target.announced is not None else []
        else:
            actions = self.announce(target, now)
        self._out(entry, bool(actions))
        return actions

    def announce(self, target: Target, now: int) -> list[Action]:
        """Publish the device's birth with its latest values."""
        define = self.node.add_device if target.announced is None else self.node.redefine
        target.announced = target.latest
        target.latest.outdated.clear()
        return define(target.name, target.latest.metrics().values(), now) + self.node.device_back(target.name, now)

    def _add_lacking(self, entry: QueuedPart, now: int) -> list[Action]:
        """Define the metrics of history that the device no longer has, with null values."""
        target, announced = entry.target, entry.target.announced
        assert announced is not None
        lacking = [
            Metric(metric.name, datatype=metric.datatype, timestamp=metric.timestamp, is_null=True)
            for metric in {metric.name: metric for metric in entry.metrics}.values()
            if metric.name not in announced.datatypes and metric.datatype
        ]
        if not lacking:
            return []
        target.latest.add(lacking)
        announced.add(lacking)
        return self.node.redefine(target.name, announced.metrics().values(), now)

    def say(self, entry: QueuedPart, now: int) -> list[Output]:
        """Send one DATA message, preceded by a birth if the device is offline."""
        target, node = entry.target, self.node
        assert target.announced is not None
        known = target.announced.datatypes
        actions: list[Output] = [*self._add_lacking(entry, now), *node.device_back(target.name, now)]
        metrics, untold = [], entry.untold()
        for metric in untold:
            outgoing = encodable(metric) if known.get(metric.name or "") == metric.datatype else None
            if outgoing is None:
                reason = f"{metric.name!r}: the value does not match the metric in the birth"
                actions.append(self.refuse(target.name, reason, _payload_of(metric)))
            else:
                metrics.append(outgoing)
        if metrics:
            actions += node.report(target.name, metrics, now)
        self._out(entry, bool(metrics) or not untold)
        return actions

    def _out(self, entry: QueuedPart, is_sent: bool) -> None:
        if is_sent:
            self.sent += 1
            self._sent.append((self.sent, entry))
        else:
            self.done(entry.key)

    def refuse(self, topic: str, reason: str, data: bytes = b"") -> Refused:
        self.refused += 1
        return Refused(topic, reason, data)

    def online(self, target: Target) -> bool:
        return self.node.is_online(target.name)


def _payload_of(metric: Metric) -> bytes:
    own = encodable(metric)
    return b"" if own is None else encode(Payload(metrics=[own]))


def encodable(metric: Metric) -> Metric | None:
    """Return the metric in a form that can be encoded, without its metadata and properties if necessary."""
    if not metric.datatype:
        return None
    if try_encode(metric) is not None:
        return metric
    bare = replace(metric, properties=None, metadata=None)
    return None if try_encode(bare) is None else bare
