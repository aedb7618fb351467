"""Store a replay's caches and positions in the state table, so that a restart continues where it stopped.

The rows are "replay NAME head", "replay NAME node GROUP/NODE" and "replay NAME bdSeq GROUP/NODE". Every message up
to the stored head is contained in the stored caches, so only that part of the stream may be released.

The pump calls ``load`` once, ``changed`` after each message, and ``tick`` periodically. A node that is holding messages
back is not saved, since its cache lacks them. ``now`` is monotonic ms, and ``turn.touch()`` lets the broker commit.
"""

import json
import zlib
from typing import Final, NamedTuple, final

from gateway.broker.features.state_port import StatePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.connection import Turn
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.stream_replay import Replay, snapshot_of
from sparkplug.sequence import SEQ_COUNT
from sparkplug.topic import NodeId

INTERVAL_MS: Final = 30_000  # between the rows of one node, plus 1 ms for each of its bytes: 1 kB/s at most
INTERVAL_MS_MAX: Final = 600_000
ROUND_BYTES: Final = 32_768  # stored in one call


def prefix_of(name: str) -> str:
    return f"replay {name} "


def replay_name_in(key: str) -> str:
    """Return the name of the replay that a row belongs to."""
    return key.split(" ")[1]


class _Unsaved(NamedTuple):
    after: int  # messages after this offset have changed the node
    due_at: int


@final
class Checkpoints:
    """Stores a replay's state. ``head`` is the offset up to which the caches are on disk."""

    def __init__(self, turn: Turn, name: str, replay: Replay) -> None:
        self.head = 0
        self.interval_ms = INTERVAL_MS
        self._turn = turn
        self._replay = replay
        self._prefix = prefix_of(name)
        self._bd_seqs: dict[NodeId, int] = {}
        self._unsaved: dict[NodeReplay, _Unsaved] = {}
        self._rows: dict[str, bytes] = {}  # as last written, without the prefix
        self._written_head = 0  # the head of the last row, which may not be on disk yet

    def load(self, rows: dict[str, bytes]) -> list[str]:
        """Restore the replay from the rows with its prefix; return a warning for each invalid one."""
        warnings, end = [], self._turn.router.port(StreamPort).end()
        self._rows = {key.removeprefix(self._prefix): data for key, data in rows.items()}
        for key, data in rows.items():
            kind, _, name = key.removeprefix(self._prefix).partition(" ")
            group, _, node = name.partition("/")
            try:
                if kind == "head":
                    self.head = self._written_head = self._replay.head = min(int(data), end)
                elif kind == "bdSeq":
                    self._bd_seqs[NodeId(group, node)] = int(data) % SEQ_COUNT
                elif kind == "node":
                    self._replay.restore(NodeId(group, node), json.loads(zlib.decompress(data)), end)
            except ValueError, KeyError, TypeError, zlib.error:
                warnings.append(f"ignoring the invalid stored state {key!r}")
        if warnings:  # rebuild what can be rebuilt from the stream
            self.head = self._written_head = self._replay.head = 0
        return warnings

    def next_bd_seq(self, id: NodeId) -> int:
        """Allocate a node's next bdSeq. It is on disk once ``stored`` confirms it."""
        bd_seq = self._bd_seqs[id] = (self._bd_seqs.get(id, -1) + 1) % SEQ_COUNT
        self._put_row(f"bdSeq {id}", b"%d" % bd_seq)
        self._turn.router.port(StreamPort).hurry(self._turn.now())
        self._turn.touch()
        return bd_seq

    def stored(self, id: NodeId) -> bool:
        return self._turn.router.port(StreamPort).is_stored(f"{self._prefix}bdSeq {id}")

    def changed(self, node: NodeReplay, after: int, now: int) -> None:
        """Record that messages after this offset have changed a node's state, and schedule its checkpoint."""
        if node not in self._unsaved:
            wait_ms = min(self.interval_ms + len(self._rows.get(f"node {node.id}", b"")), INTERVAL_MS_MAX)
            self._unsaved[node] = _Unsaved(after, now + wait_ms)

    def forget(self, id: NodeId) -> None:
        self._unsaved = {node: entry for node, entry in self._unsaved.items() if node.id != id}
        self._bd_seqs.pop(id, None)
        self._put_row(f"node {id}", None)
        self._put_row(f"bdSeq {id}", None)

    def delete(self) -> None:
        for key in list(self._rows):
            self._put_row(key, None)

    def rename(self, name: str) -> None:
        """Move the rows to another name, in one commit."""
        rows = dict(self._rows)
        self.delete()
        self._prefix = prefix_of(name)
        for key, data in rows.items():
            self._put_row(key, data)

    def tick(self, now: int) -> None:
        """Store the state of each node whose checkpoint is due."""
        if self._turn.router.port(StreamPort).is_stored(self._prefix + "head"):
            self.head = self._written_head
        bytes_left = ROUND_BYTES
        for node, (_, due) in list(self._unsaved.items()):
            if due <= now and not node.holding and bytes_left > 0:
                bytes_left -= self._save(node)
        if bytes_left < ROUND_BYTES or not self._unsaved:
            self._save_head()

    def save_all(self) -> None:
        for node in self._replay.nodes.values():
            if not node.holding:
                self._save(node)
        self._save_head()

    def _save(self, node: NodeReplay) -> int:
        data = zlib.compress(json.dumps(snapshot_of(node), separators=(",", ":")).encode(), 1)
        self._put_row(f"node {node.id}", data)
        node.progress.saved()
        self._unsaved.pop(node, None)
        return len(data)

    def _save_head(self) -> None:
        head = min([self._replay.head, *(after for after, _ in self._unsaved.values())])
        if head > self._written_head:
            self._written_head = head
            self._put_row("head", b"%d" % head)

    def _put_row(self, key: str, data: bytes | None) -> None:
        if data is None:
            self._rows.pop(key, None)
        else:
            self._rows[key] = data
        self._turn.router.port(StatePort).keep(self._prefix + key, data, self._turn.now())
        self._turn.touch()
