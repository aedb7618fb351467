"""What the service has yet to look at, and what it has settled. It is stored, so that a kill loses no end."""

import json
import zlib
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, final

from gateway.broker.machines.sources import of_topic

ROW_PREFIX: Final = "series "
RETIREMENTS_MAX: Final = 1000  # that wait; beyond it, the oldest is dropped
_SOURCES_ROW: Final = ROW_PREFIX + "sources"
_SILENCES_ROW: Final = ROW_PREFIX + "silences"  # of 0.10.0
_ENDED_ROW: Final = ROW_PREFIX + "ended "  # followed by a source and its device, in JSON
_INPUT_ROW: Final = ROW_PREFIX + "input "  # followed by its topic

type Units = dict[str, str]  # by the name of a tag
type SourceKey = tuple[str, str | None]  # a source and its device, as the record of presence names them


@dataclass(slots=True)
class Ended:
    """The series of a plain source have been ended. Times are UTC ms, and only the first three are stored."""

    since: int  # of its absence
    time: int  # of the ends; 0 = its values have no times of their own, so its return cannot precede them
    written_at: int
    searched_from: int = 0
    returned_at: int = 0
    looks: int = 0  # since its return


class Retirement(NamedTuple):
    at: int  # UTC ms
    topics: list[str]  # filters
    shared: list[str]  # those within them that another source has too
    receivers: list[str]  # the destinations of values at that time; one that is added later has no series to end


@final
class State:
    def __init__(self, rows: dict[str, bytes]) -> None:
        self.settled: dict[str, tuple[int, int]] = {}  # by filter: the last change of its tags whose ends are logged
        self.retirements: list[Retirement] = []
        self.input_tags: dict[str, Units] = {}  # by topic: the tags that may have a series without an end
        self.ended: dict[SourceKey, Ended] = {}
        self._stored = rows
        for key, data in rows.items():
            try:
                self._load(key, json.loads(zlib.decompress(data)))
            except ValueError, TypeError, LookupError, AttributeError, zlib.error:  # a damaged row
                continue

    def _load(self, key: str, content: dict[str, Any]) -> None:
        if key.startswith(_INPUT_ROW):
            self.input_tags[key.removeprefix(_INPUT_ROW)] = {name: str(unit) for name, unit in content.items()}
            return
        if key == _SILENCES_ROW:
            for silence in content.values():
                for topic, time in silence["end_times"].items():
                    self.ended.setdefault((of_topic(topic), None), Ended(0, time, silence["heard_at"] + 1000))
            return
        if key.startswith(_ENDED_ROW):
            source, device = json.loads(key.removeprefix(_ENDED_ROW))
            self.ended[source, device] = Ended(int(content["since"]), int(content["time"]), int(content["written_at"]))
            return
        settled, retirements = content["settled"], content["retirements"]
        assert isinstance(settled, dict) and isinstance(retirements, list)
        self.settled = {filter: (int(offset), int(utc)) for filter, (offset, utc) in settled.items()}
        self.retirements = [Retirement(*retirement) for retirement in retirements]

    def set_ended(self, key: SourceKey, ended: Ended | None) -> tuple[str, bytes | None]:
        """Return the row to store. Each source has its own, since a plant may have thousands that are off."""
        if ended is None:
            del self.ended[key]
            return _ENDED_ROW + json.dumps(key), None
        self.ended[key] = ended
        content = {"since": ended.since, "time": ended.time, "written_at": ended.written_at}
        return _ENDED_ROW + json.dumps(key), zlib.compress(json.dumps(content).encode())

    def take_rows(self, topics: list[str]) -> dict[str, bytes | None]:
        """Return the rows that have changed, of the sources and of these inputs. None deletes a row."""
        has_sources = bool(self.settled or self.retirements)
        sources = {"settled": self.settled, "retirements": self.retirements} if has_sources else None
        contents: dict[str, object] = {_INPUT_ROW + topic: self.input_tags.get(topic) for topic in topics}
        contents[_SOURCES_ROW] = sources
        changed: dict[str, bytes | None] = {}
        if self._stored.pop(_SILENCES_ROW, None):
            changed = dict([(_SILENCES_ROW, None), *(self.set_ended(*one) for one in self.ended.items())])
        for key, content in contents.items():
            data = zlib.compress(json.dumps(content).encode()) if content else b""
            if data != self._stored.get(key, b""):
                self._stored[key] = data
                changed[key] = data or None
        return changed
