"""What the service has yet to look at, and what it has settled. It is stored, so that a kill loses no end."""

import json
import zlib
from dataclasses import asdict
from typing import Final, NamedTuple, final

from gateway.broker.services.series.silences import Silence

ROW_PREFIX: Final = "series "
RETIREMENTS_MAX: Final = 1000  # that wait; beyond it, the oldest is dropped
_SOURCES_ROW: Final = ROW_PREFIX + "sources"
_SILENCES_ROW: Final = ROW_PREFIX + "silences"
_INPUT_ROW: Final = ROW_PREFIX + "input "  # followed by its topic

type Units = dict[str, str]  # by the name of a tag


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
        self.silences: dict[str, Silence] = {}  # by the name of their source
        self._stored = rows
        for key, data in rows.items():
            try:
                self._load(key, json.loads(zlib.decompress(data)))
            except ValueError, TypeError, LookupError, AttributeError, zlib.error:  # a damaged row
                continue

    def _load(self, key: str, content: dict[str, object]) -> None:
        if key.startswith(_INPUT_ROW):
            self.input_tags[key.removeprefix(_INPUT_ROW)] = {name: str(unit) for name, unit in content.items()}
            return
        if key == _SILENCES_ROW:
            self.silences = {name: Silence(**one) for name, one in content.items() if isinstance(one, dict)}
            return
        settled, retirements = content["settled"], content["retirements"]
        assert isinstance(settled, dict) and isinstance(retirements, list)
        self.settled = {filter: (int(offset), int(utc)) for filter, (offset, utc) in settled.items()}
        self.retirements = [Retirement(*retirement) for retirement in retirements]

    def take_rows(self, topics: list[str]) -> dict[str, bytes | None]:
        """Return the rows that have changed, of the sources and of these inputs. None deletes a row."""
        has_sources = bool(self.settled or self.retirements)
        sources = {"settled": self.settled, "retirements": self.retirements} if has_sources else None
        contents: dict[str, object] = {_INPUT_ROW + topic: self.input_tags.get(topic) for topic in topics}
        contents[_SOURCES_ROW] = sources
        contents[_SILENCES_ROW] = {name: asdict(silence) for name, silence in self.silences.items()}
        changed: dict[str, bytes | None] = {}
        for key, content in contents.items():
            data = zlib.compress(json.dumps(content).encode()) if content else b""
            if data != self._stored.get(key, b""):
                self._stored[key] = data
                changed[key] = data or None
        return changed
