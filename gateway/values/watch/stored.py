"""The stored form of a topic's memory: one row of the state table, which holds a JSON object.

A row has what was learned, so that a restart repeats no doubt. It lacks what the next few messages show again.
"""

import json
from typing import Any, Final

from gateway.values.clocks.device_clock import DeviceClock
from gateway.values.watch.memory import HEX_CODES, Memory, Series
from gateway.values.watch.turns import Identifier
from gateway.values.watch.vague_labels import Sighting, VagueLabel

ROW_PREFIX: Final = "hints "  # precedes the topic
# An entry in "labels" begins with its kind.
_SETTLED: Final = 1  # only for a rollback, after which a vague label would otherwise begin with doubts
_IDENTIFIER: Final = 2


def pack_memory(memory: Memory) -> bytes:
    """Also notes that the memory is saved."""
    logins = memory.logins
    settled: dict[str, list[object]] = {
        name: [_SETTLED, label.owner, label.owner_pause, 0, 0, []]
        for name, label in memory.labels.items()
        if label.is_telling and label.evidence == 0
    }
    record = {
        "heard": memory.heard,
        "series": {name: _packed_series(series) for name, series in memory.series.items()},
        "codes": memory.codes,
        "by": memory.apart_by,
        "by_login": memory.is_apart_by_login,
        "plain": memory.has_plain_series,
        "labels": settled | {name: _packed_identifier(label) for name, label in memory.identifiers.items()},
        "vague": {name: _packed_label(label) for name, label in memory.labels.items() if label.is_worth_saving()},
        "logins": None if logins is None else _packed_identifier(logins),
        "clocks": {key: _packed_clock(clock) for key, clock in memory.clocks.items()},
        "date_field": memory.date_field,
        "no_date_field": memory.ignores_date_fields,
        "uptime": memory.uptime,
    }
    memory.saved_heard, memory.saved_uptime, memory.saved_series = memory.heard, memory.uptime, len(memory.series)
    return json.dumps(record, separators=(",", ":")).encode()


def unpack_memory(topic: str, row: bytes) -> Memory | None:
    """Return None if the row is damaged."""
    try:
        return _memory_of(topic, json.loads(row))
    except ValueError, TypeError, LookupError, AttributeError:
        return None


def _memory_of(topic: str, record: Any) -> Memory:
    memory = Memory(topic)
    memory.heard = memory.saved_heard = int(record["heard"])
    for name, entry in record["series"].items():
        series = memory.add_series(name)
        if series is not None:
            series.holds, series.login, series.address_at = int(entry[0]), str(entry[1]), int(entry[2])
            series.element_at = int(entry[3]) if len(entry) > 3 else 0
            memory.has_hex_codes = memory.has_hex_codes or series.holds == HEX_CODES
    memory.saved_series = len(memory.series)
    memory.codes = {str(key): bool(has_codes) for key, has_codes in record["codes"].items()}
    memory.apart_by = str(record["by"])
    memory.is_apart_by_login = bool(record["by_login"])
    memory.has_plain_series = bool(record["plain"])
    for name, entry in record["labels"].items():
        if entry[0] == _IDENTIFIER:
            memory.identifiers[str(name)] = _identifier_of(entry)
    memory.logins = None if record["logins"] is None else _identifier_of(record["logins"])
    memory.labels = {str(name): _label_of(entry) for name, entry in record.get("vague", {}).items()}
    memory.count_labels()
    memory.clocks = {str(key): _clock_of(entry) for key, entry in record["clocks"].items()}
    memory.date_field = str(record["date_field"])
    memory.ignores_date_fields = bool(record["no_date_field"])
    memory.uptime = memory.saved_uptime = int(record["uptime"])
    return memory


def _packed_series(series: Series) -> list[object]:
    return [series.holds, series.login, series.address_at, series.element_at]


def _packed_identifier(label: Identifier) -> list[object]:
    return [_IDENTIFIER, label.owner, label.owner_pause, label.changes, label.prefixes_left, label.guests]


def _identifier_of(entry: Any) -> Identifier:
    label = Identifier(str(entry[1]))
    label.owner_pause, label.changes, label.prefixes_left = int(entry[2]), int(entry[3]), int(entry[4])
    label.guests = [str(guest) for guest in entry[5]]
    return label


def _packed_label(label: VagueLabel) -> list[object]:
    contents = list(label.sightings) if label.evidence > 0 else []
    return [label.owner, label.is_telling, label.owner_pause, label.suspicions_left, label.evidence, contents]


def _label_of(entry: Any) -> VagueLabel:
    label = VagueLabel(str(entry[0]), bool(entry[1]))
    label.owner_pause, label.suspicions_left = int(entry[2]), int(entry[3])
    label.add_evidence(int(entry[4]))
    label.sightings |= {str(content): Sighting({}, 0) for content in entry[5]}
    return label


def _packed_clock(clock: DeviceClock) -> list[object]:
    """The first entry is how far the clock is ahead, which is all that a rollback reads of the offsets."""
    ahead = -clock.offsets.offset if clock.offsets.is_measured else None
    return [ahead, clock.shows_blocks, clock.frozen_at, clock.is_relative, clock.offsets.as_record()]


def _clock_of(entry: Any) -> DeviceClock:
    clock = DeviceClock()
    clock.shows_blocks = bool(entry[1])
    if len(entry) > 2:
        clock.frozen_at, clock.is_relative = int(entry[2]), bool(entry[3])
        clock.offsets.load(entry[4])
    elif entry[0] is not None:
        clock.is_relative = True  # until its next message tells
        clock.offsets.measure(-int(entry[0]), -int(entry[0]), 0, True)
    return clock
