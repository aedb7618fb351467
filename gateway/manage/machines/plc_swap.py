"""Give a machine another PLC, or continue the counts of the meter that has taken the place of its PLC."""

import dataclasses
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final, final

from gateway.common.settings.groups.counts import Count, carried, number_text
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.groups.source_parts import Part
from gateway.common.status.inputs import TagValue
from gateway.common.status.row_changes import CONTINUES, MachineRows, RowChange, StoredRow
from gateway.common.util.times import utc_ms
from gateway.manage.draft import RowPreview
from gateway.manage.editing.row_preview import ROWS_MAX
from gateway.manage.gateway import Gateway
from gateway.manage.machines import input_probe
from gateway.manage.machines.claims import key_of_counts
from gateway.manage.machines.counters import Number, last_numbers, restarts_of
from gateway.manage.machines.restarts import CountReading, Field, Restart
from gateway.values.model import GOOD

_PLACE: Final = ("address", "unit_id", "rack", "slot", "remote_tsap")  # the keys that tell which device answers
# These keys of an input say what is stored. The others say how to talk to its device.
_OF_THE_SERIES: Final = (
    "name",
    "topic",
    "tag_topics",
    "interval",
    "repeat",
    "changes_only",
    "deadband",
    "working_hours",
    "first_address",
    "tags",
    "counts",
)


def keys_of_device(own: dict[str, Any], added: dict[str, Any]) -> dict[str, Any]:
    """Return the keys with which an input talks to the device of an added input. None removes a key."""
    return {key: added.get(key) for key in own | added if key not in _OF_THE_SERIES}


def added_at(inputs: Sequence[InputRow], new: InputRow) -> InputRow | None:
    """Return another input that reads the same tags from the same PLC. Meters on one bus differ in their unit."""

    def places(row: InputRow) -> tuple[object, ...]:
        return row.address, row.unit_id, {(tag.address, tag.unit_id) for tag in row.tags}

    is_moved = all(row.address != new.address for row in inputs if row.name == new.name)
    return next((row for row in inputs if is_moved and places(row) == places(new)), None)


@final
class PlcSwap:
    """``new`` is the input as it reaches the new PLC."""

    def __init__(self, gateway: Gateway, name: str, plc: InputRow, new: InputRow, counters: Sequence[str]) -> None:
        self._gateway, self._name, self._old, self._new = gateway, name, plc, new
        self.is_moved = any(getattr(new, key) != getattr(plc, key) for key in _PLACE)
        self._counts: list[Count] = []
        self._read: dict[str, TagValue] = {}  # from the new PLC, by the tag's name
        if self.is_moved:
            probe = input_probe.ask(gateway, self._new, None, False)
            self._read = {value["name"]: value for value in probe.get("values", ()) if value["value"] is not None}
            if probe["error"]:
                gateway.warn(f"{self._new.address} cannot be read now: {probe['error']}")
        # The former PLC may have been polled again during the probe.
        self.numbers = last_numbers(gateway, [Part(plc.topic)], counters)

    def restarts(self, numbers: Sequence[Number]) -> list[Restart]:
        """Return where these counts begin again. A new PLC that cannot be read yet is taken to begin at zero."""
        if not self.is_moved:
            return restarts_of(self._gateway, [Part(self._old.topic)], numbers)
        return [self._at_new_address(number) for number in numbers]

    def _at_new_address(self, number: Number) -> Restart:
        plc, tag = self._old, number.address
        value = self._read[tag]["value"] if tag in self._read else None
        first = plc.unscaled(tag, Decimal(repr(value))) if isinstance(value, int | float) else Decimal(0)
        last = CountReading(number.arrived, plc.unscaled(tag, Decimal(number.last_text)))
        return Restart(Field(plc.topic, tag), last, CountReading(utc_ms(), first), carried(plc.counts, tag))

    def continue_count(self, restart: Restart) -> None:
        count = restart.as_count()._replace(topic="")
        if not self.is_moved:
            lacking = restart.to_add * self._old.scaling_of(count.field).scale
            count = count._replace(until=utc_ms(), lacking=number_text(lacking))
        self._counts.append(count)

    def key_of_counts(self) -> dict[str, Any]:
        return key_of_counts([*self._old.counts, *self._counts]) if self._counts else {}

    def preview(self) -> RowPreview:
        """Compare the last stored numbers with those that the next poll will store."""
        values = self._next_values()
        rows = [self._change_of(number, values[number.address]) for number in self.numbers if number.address in values]
        rows.sort(key=lambda row: not row["is_changed"])
        machine = MachineRows(
            machine=self._name,
            filters=[self._old.topic],
            is_other=False,
            is_former=False,
            summary="its series continue",
            rows=rows[:ROWS_MAX],
            more=max(0, len(rows) - ROWS_MAX),
        )
        effects = [f"The series of {self._name} continue with the values of {self._new.address}."] * self.is_moved
        return RowPreview([machine] if rows else [], {self._old.name: effects}, [], [])

    def _next_values(self) -> dict[str, object]:
        """Return the values that the PLC gives now, without the counts that this change adds."""
        if self.is_moved:
            return {name: value["value"] for name, value in self._read.items()}
        return {number.address: number.values[-1] for number in self.numbers}

    def _change_of(self, number: Number, value: object) -> RowChange:
        tag = number.address
        if isinstance(value, int | float) and any(count.field == tag for count in self._counts):
            continued = dataclasses.replace(self._old, counts=(*self._old.counts, *self._counts))
            value = continued.scaling_of(tag).apply(float(self._old.unscaled(tag, Decimal(repr(value)))))
        before = StoredRow(
            series=number.topic,
            name=number.name,
            value=number.values[-1],
            unit=number.unit,
            quality=GOOD,
            time=number.arrived,
            course=CONTINUES,
        )
        after = before | {"value": value if isinstance(value, int | float) else str(value)}
        return {"topic": number.topic, "address": tag, "before": before, "after": after, "is_changed": before != after}
