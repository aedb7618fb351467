"""What the gateway takes of its board in a month: memory, files and writes."""

import asyncio
import gc
import io
import os
import sys
from collections import Counter, defaultdict
from statistics import mean
from types import CodeType, ModuleType
from typing import Final, final

from librt.vecs import vec

from gateway.values import forms, roles
from tests.campaigns.drill.plant.year.board import Board

TOLERANCE: Final = 0.1
_OF_DRILL: Final = ("tests.campaigns.", "unittest.", "logging")
_NOT_DATA: Final = (type, ModuleType, CodeType, io.StringIO, asyncio.AbstractEventLoop)


@final
class Usage:
    """Call ``sample`` at the end of each day."""

    def __init__(self, board: Board) -> None:
        self.details: dict[str, Counter[str]] = {}  # of the last day, to explain a failure
        self._board, self._written = board, board.machine.written_bytes
        self._days: dict[str, list[int]] = defaultdict(list)
        self._memory: list[int] = []

    def sample(self, with_memory: bool) -> None:
        board = self._board
        paths = [path for path in board.data.rglob("*") if path.is_file()]
        files = Counter({str(path.relative_to(board.data)): path.stat().st_size for path in paths})
        self.details["files"] = files
        before, self._written = self._written, board.machine.written_bytes
        if with_memory:
            self.details["memory"] = _memory(board)
            self._memory.append(self.details["memory"].total())
        self._days["bytes of files"].append(files.total())
        self._days["files"].append(len(files))
        self._days["open files"].append(len(os.listdir("/proc/self/fd")))
        self._days["bytes written a day"].append(self._written - before)

    def figures(self) -> dict[str, int]:
        """Of the memory, the lowest sample counts: a leak raises it, and a passing backlog does not."""
        return {name: round(mean(days)) for name, days in self._days.items()} | {"bytes of memory": min(self._memory)}

    def require_as_in(self, earlier: Usage) -> None:
        for name, before in earlier.figures().items():
            now = self.figures()[name]
            assert abs(now - before) <= TOLERANCE * before, f"{before:,} {name} have become {now:,}"


def _memory(board: Board) -> Counter[str]:
    """Return the bytes of all objects that the broker and its output can reach, by the gateway's class that holds them.

    The size of the process would include the drill's records, and the program would hide the growth of its data.
    """
    sizes: Counter[str] = Counter()
    seen = {id(vars(module)) for module in list(sys.modules.values()) if isinstance(module, ModuleType)}
    waiting = [(root, "tasks") for root in (board.gateway.broker, *asyncio.all_tasks(board.machine.loop))]
    waiting += [(cache, "global caches") for cache in (forms._SERIES, roles._cache)]
    for thing, holder in waiting:
        kind = type(thing)
        if id(thing) in seen or isinstance(thing, _NOT_DATA) or kind.__module__.startswith(_OF_DRILL):
            continue
        seen.add(id(thing))
        name = kind.__name__ if kind.__module__.startswith("gateway.") else holder
        sizes[name] += sys.getsizeof(thing)
        if isinstance(thing, vec):  # its size leaves out the items
            sizes[name] += len(bytes(thing))
        waiting += [(part, name) for part in gc.get_referents(thing)]
        if kind is dict:  # the garbage collector leaves out keys that are texts
            waiting += [(key, name) for key in thing]
    return sizes
