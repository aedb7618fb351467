"""The core's interface to services that read a stored queue and publish.

A stream is an internal session that never connects. Its service reads from any offset without consuming anything,
and releases messages separately. It can therefore keep several cursors, and rewind, with the backlog on disk.
"""

from typing import final

from mypy_extensions import i64

from gateway.core.base.ingest_properties import is_late
from gateway.core.base.uplink_config import DEAD_PREFIX, MAPPING_ID, STREAM_PREFIX, is_replay
from gateway.core.log import outcomes
from gateway.core.log.durable_queue import release_segment
from gateway.core.log.readahead import count_damage, entries_for, has_unreadable, request, rows_by_segment, target_of
from gateway.core.log.write_stall import no_room
from gateway.core.model.arrival_clock import CLOCK_STATES
from gateway.core.model.broker_state import STREAM_READ, Core, Reading
from gateway.core.model.message import NO_TIME, PROVISIONAL, UNSYNCHRONISED, Message, Segment
from gateway.core.model.outcomes import ACKNOWLEDGED, SENT
from gateway.core.model.session import Backlog, Channel
from gateway.core.model.sparkplug_nodes import COMMAND
from gateway.core.outbound.client_policy import apply
from gateway.core.routing import fanout
from gateway.core.routing.route_cache import route_of
from gateway.core.session.internal import ensure_session, set_subscriptions
from gateway.core.session.lifecycle import end_session
from gateway.core.sparkplug.ingest import MAPPED_KEY, publish_mapped
from gateway.core.sparkplug.origin import stored_origin
from gateway.core.status import report
from gateway.core.uplink import queues
from gateway.mqtt.packets import Filter
from gateway.status.drop_reasons import REFUSED
from gateway.status.sessions import SessionRow


@final
class Read:
    """A read of the messages after offset ``after``, up to ``upto``.

    ``row`` is the last stored row that it covers; it lets the next read start there.
    """

    def __init__(self, after: int, upto: int, row: int, reading: Reading) -> None:
        self.after = after
        self.upto = upto
        self.row = row
        self.reading = reading
        self.messages: list[Message] = []
        self.segments: list[Segment] = []  # of each message
        self.origins: dict[int, tuple[int, int]] = {}  # of the late ones, by offset
        self.more: bool = False  # further messages were committed already
        self.failed: bool = False  # repeat it, without a row

    @property
    def arrived(self) -> bool:
        return self.reading.rows is not None


@final
class StreamPort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._filters: dict[str, list[str]] = {}  # of the configured streams, by client id
        self._refused: dict[int, int] = {}  # by sid
        self._node_channel: Channel | None = None  # stands for the connection of all mapped nodes

    def open(self, name: str, filters: list[str], max_bytes: int, max_age_s: int, now: int) -> bool:
        """Create or update a stream; return True if it is new."""
        core = self._core
        new = STREAM_PREFIX + name not in core.sessions
        s = ensure_session(core, STREAM_PREFIX + name)
        self._filters[s.client_id] = filters
        core.nodes.streams = True
        set_subscriptions(core, s, [Filter(text, 1, False, False, 2) for text in filters], now)
        core.nodes.stream_limits[s.client_id] = (max_bytes, max_age_s)
        apply(core, s)
        return new

    def removed(self, client_id: str, now: int) -> None:
        """Recreate a configured stream, empty, after an operator removed its session."""
        filters = self._filters.get(client_id)
        if filters is not None:
            max_bytes, max_age_s = self._core.nodes.stream_limits[client_id]
            self.open(client_id[len(STREAM_PREFIX) :], filters, max_bytes, max_age_s, now)

    def rename(self, old: str, new: str, now: int) -> None:
        """Move a stream and its dead letters to an unused name. Open it again afterwards."""
        self._filters.pop(STREAM_PREFIX + old, None)
        self._core.nodes.stream_limits.pop(STREAM_PREFIX + old, None)
        queues.rename(self._core, STREAM_PREFIX, old, new, now)
        queues.rename(self._core, DEAD_PREFIX + STREAM_PREFIX, old, new, now)

    def names(self) -> list[str]:
        """List the streams, including those that are no longer configured."""
        return [name[len(STREAM_PREFIX) :] for name in self._core.sessions if name.startswith(STREAM_PREFIX)]

    def exists(self, name: str) -> bool:
        return STREAM_PREFIX + name in self._core.sessions

    def takes(self, name: str, topic: str) -> bool:
        """Tell whether a stream subscribes to a topic."""
        s = self._core.sessions.get(STREAM_PREFIX + name)
        return s is not None and any(sub.sid == s.sid for sub in self._core.trie.match(topic))

    def lost(self, name: str) -> int:
        """Count the messages that were dropped from the stream, by the quota, a limit or an operator."""
        s = self._core.sessions.get(STREAM_PREFIX + name)
        return -1 if s is None else self._core.ledger.dropped(s.sid) - self._refused.get(s.sid, 0)

    def queued(self, name: str) -> int:
        s = self._core.sessions.get(STREAM_PREFIX + name)
        return 0 if s is None else s.owed()

    def awaits_clock(self) -> bool:
        """Tell whether the clock is unsynchronised, so that the times of new messages may yet be corrected."""
        return self._core.arrivals.state == PROVISIONAL

    def retire(self, name: str, now: int) -> bool:
        """Stop a stream that is no longer configured. If it is empty, delete it and return True."""
        core = self._core
        self._filters.pop(STREAM_PREFIX + name, None)
        s = core.sessions.get(STREAM_PREFIX + name)
        if s is None:
            return True
        if not s.owed():
            end_session(core, s, now)
            return True
        set_subscriptions(core, s, [], now)
        remove = f"forebay sessions remove '{s.client_id}'"
        core.alarms.append(f"{s.client_id} is no longer configured: {s.owed()} messages remain queued ({remove})")
        return False

    def start(self, name: str) -> int:
        """Return the offset up to which messages are released or dropped."""
        b = self._backlog(name)
        end: int = self._core.log.next_seq
        return end - 1 if b is None else int(b.lowest(end)) - 1

    def end(self) -> int:
        """Return the last offset that was assigned in the log."""
        return int(self._core.log.next_seq) - 1

    def read(self, name: str, after: int, row: int, most_bytes: int) -> Read | None:
        """Start reading the committed messages after an offset; None if there are none. ``row`` may be 0."""
        core = self._core
        b = self._backlog(name)
        if b is None:
            return None
        core.outcomes.read_to[b.sid] = after
        segments: list[Segment] = []
        size: i64 = 0
        more = False
        for segment in self._after(b, after):
            if not segment.committed or size >= most_bytes:
                more = segment.committed
                break
            segments.append(segment)
            size += segment.bytes
        if not segments or segments[-1].upto <= row:
            return None
        reading = Reading(b, segments, row + 1, STREAM_READ)
        request(core, reading)
        read = Read(after, max([segment.last for segment in segments]), segments[-1].upto, reading)
        read.more = more
        return read

    def finish(self, read: Read, now: int) -> None:
        """Decode a read that has arrived. Damaged messages are counted as lost."""
        core = self._core
        reading = read.reading
        b = reading.backlog
        rows = reading.rows
        assert b is not None and rows is not None
        for segment, parts in rows_by_segment(core, reading, rows, None):
            before = len(read.messages)
            for id, part in parts.items():
                for e in entries_for(b, id, part):
                    seq: int = e.message.seq
                    if seq > read.after and _has(b, seq):
                        read.messages.append(e.message)
                        read.segments.append(segment)
                        if is_late(e.message.tail):
                            read.origins[seq] = stored_origin(target_of(e.targets, b.sid))
            outcomes.note_read(core, b.sid, segment, read.messages[before:])
            damaged = any(part.damaged for part in parts.values())
            if has_unreadable(parts) or (damaged and (segment.id not in parts or segment.upto not in parts)):
                read.failed = True
                return
            count_damage(core, b, segment, parts, now)

    def claim(self, name: str, offset: int) -> bool:
        """Note that the service now handles a message that it has read. Return False if it was dropped meanwhile."""
        b = self._backlog(name)
        if b is None or not _has(b, offset):
            return False
        self._core.outcomes.read_to[b.sid] = offset
        return True

    def release(self, name: str, offset: int, now: int) -> None:
        """Acknowledge the messages up to an offset, in whole segments."""
        core = self._core
        b = self._backlog(name)
        if b is None or b.session is None:
            return
        done: list[Segment] = []
        for id in b.owed:
            segment = core.log.segments.get(id)
            if segment is None or not segment.committed or segment.last > offset:
                break
            done.append(segment)
        for segment in done:
            b.session.settled += b.owed[segment.id]
            outcomes.released(core, b.session, segment, b.owed[segment.id], not is_replay(b.session.client_id))
            release_segment(core, b, segment, now)

    def refused(self, name: str, topic: str = "", utc_ms: int = 0, kept: bool = False) -> None:
        """Count a message that the service could not forward. It is released together with the forwarded messages."""
        s = self._core.sessions.get(STREAM_PREFIX + name)
        if s is not None:
            total = SENT if is_replay(s.client_id) else ACKNOWLEDGED
            outcomes.drop_taken(self._core, s, REFUSED, topic.encode(), utc_ms, kept, total)
            self._refused[s.sid] = self._refused.get(s.sid, 0) + 1
            s.settled -= 1

    def row(self, name: str, now: int) -> SessionRow | None:
        """Return the stream's row of ``forebay sessions``."""
        s = self._core.sessions.get(STREAM_PREFIX + name)
        return None if s is None else report.session_row(self._core, s, now)

    def hurry(self, now: int) -> None:
        """Request a commit at once. Unlike an urgent commit, it happens even if only Sparkplug bridge rows changed."""
        self._core.commit_by(now)

    def is_stored(self, key: str) -> bool:
        """Tell whether the last change of a row of the bridge's table is on disk."""
        committing = self._core.committing
        return key not in self._core.commit.bridge and (committing is None or key not in committing.bridge)

    def last_commit(self) -> int:
        """Return the number of the commit that has the newest message."""
        core = self._core
        if core.commit.messages:
            return core.commit.number
        return core.log.durable_commit if core.committing is None else core.committing.number

    def committed(self) -> int:
        """Return the number of the last commit on disk."""
        return self._core.log.durable_commit

    def has_room(self) -> bool:
        """Tell whether the store can take a service's own messages."""
        return not no_room(self._core)

    def levels_max(self) -> int:
        return self._core.limits.max_topic_levels

    def publish(self, topic: str, payload: bytes, retain: bool, now: int) -> Message:
        """Publish at QoS 1, even on a topic closed to clients. The message has an offset if a durable queue took it."""
        core = self._core
        route = route_of(core, topic)
        expiry_ms: int = core.limits.message_expiry_s * 1000
        m = Message(route.topic, payload, 1, retain, b"", now + expiry_ms if expiry_ms else 0)
        m.promised = True
        if retain:
            fanout.store_retained(core, route, m)
            core.commit_lazily(now)
        fanout.deliver_all(core, route, m, None, False, now)
        return m

    def is_real_node(self, key: str) -> bool:
        """Tell whether a client has published for the edge node "GROUP/NODE"."""
        node = self._core.nodes.by_key.get(key)
        if node is None or node.mapped:
            return False
        return node.stays() or any(s.kind < COMMAND and s.qos0 + s.qos1 + s.qos2 > 0 for s in node.sources)

    def restore_node(self, key: str, data: bytes, now: int) -> None:
        """Mark a node as mapped from its stored row, unless the last birth is of another session."""
        node = self._core.nodes.by_key.get(key)
        if node is not None and data == b"%d" % int(node.bd_seq):
            node.mapped = True
            node.born = False
            node.birth_time = node.left_time = -1
        else:
            self._core.commit.put_bridge(MAPPED_KEY + key, None)
            self._core.commit_lazily(now)

    def claim_node(self, group: str, edge: str) -> int | None:
        """Reserve an edge node id for a mapping, and return its last bdSeq, or -1. Return None if it is a real node's
        id, or the limit of nodes is reached.
        """
        node = self._core.nodes.by_key.get(group + "/" + edge)
        if node is None or not node.mapped:
            source = route_of(self._core, f"spBv1.0/{group}/NBIRTH/{edge}").source
            if source is None or self.is_real_node(source.node.key):
                return None
            node = source.node
            node.mapped = True
        return int(node.bd_seq)

    def reclaim_node(self, key: str, now: int) -> bool:
        """Make a real node's id available to the mappings, until its next birth. Return False if it is connected."""
        core = self._core
        node = core.nodes.by_key[key]
        speaker = node.speaker
        if node.client is not None or (speaker is not None and not speaker.closed):
            return False
        node.mapped = True
        node.born = False
        core.commit.put_bridge(MAPPED_KEY + key, b"%d" % int(node.bd_seq))
        core.commit_by(now)
        return True

    def begin_node(self, key: str, bd_seq: int, will: bytes, now: int) -> None:
        """Record the session of a claimed node, before its NBIRTH. ``will`` is published if a real node appears."""
        core = self._core
        node = core.nodes.by_key[key]
        node.bd_seq = bd_seq
        node.will = will
        core.commit.put_bridge(MAPPED_KEY + key, b"%d" % bd_seq)
        core.commit_lazily(now)

    def publish_for_node(
        self, topic: str, payload: bytes, at: int, qos: int, now: int, clock: str = "", offset: int = 0
    ) -> None:
        """Publish a Sparkplug message of a claimed node, as received at the UTC time ``at``. If that is the time of a
        queued message, ``clock`` and ``offset`` are those of that message.
        """
        arrivals = self._core.arrivals
        state = CLOCK_STATES.get(clock, NO_TIME)
        if state == UNSYNCHRONISED and arrivals.state == PROVISIONAL and offset >= arrivals.first:
            state = PROVISIONAL
        c = self._node_channel
        if c is None:  # it has no socket; through its session, the bridge sees that the node listens for commands
            c = Channel(None, MAPPING_ID, 0, now)
            self._node_channel = c
        c.session = self._core.sessions.get(MAPPING_ID)
        publish_mapped(self._core, c, topic, payload, at, qos, now, state)

    def clear_retained(self, filter: str) -> None:
        for topic, _ in self._core.retained.match(filter):
            self._core.retained.remove(topic)
            self._core.commit.put_retained(topic, None)

    def take_news(self) -> bool:
        """Tell whether a commit or a read has completed since the last call."""
        nodes = self._core.nodes
        news = nodes.news
        nodes.news = False
        return news

    def _backlog(self, name: str) -> Backlog | None:
        s = self._core.sessions.get(STREAM_PREFIX + name)
        return None if s is None else s.backlog

    def _after(self, b: Backlog, offset: int) -> list[Segment]:
        """Return the queue's segments that end after an offset. It searches from the end, where a live cursor is."""
        found: list[Segment] = []
        for id in reversed(b.owed):
            segment = self._core.log.segments.get(id)
            if segment is None:
                continue
            if segment.committed and segment.last <= offset:
                break
            found.append(segment)
        found.reverse()
        return found


def _has(b: Backlog, offset: int) -> bool:
    return offset > b.loaded and offset not in b.ahead
