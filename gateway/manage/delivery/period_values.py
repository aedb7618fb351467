"""Select the values of a period by the times under which a database has them. mypyc compiles this module."""

from collections.abc import Iterable, Iterator
from typing import final

from gateway.broker.features.conversion.rules_in_force import RulesOf
from gateway.broker.history.own_times import OwnTimes
from gateway.common.base.carried_decisions import ties_in
from gateway.common.base.value_options import DEFAULTS
from gateway.common.util.safe_csv import TimeText
from gateway.connectors.collect.csv_rows import HEADER, lines_of, with_gateway
from gateway.connectors.collect.value_table import Entry, Values, ValueTable
from gateway.manage.delivery.exported_values import ExportedValues
from gateway.manage.delivery.queue_csv import Named, entry_of_message


@final
class PeriodValues:
    """The period includes both ``first`` and ``last``, which are UTC ms."""

    def __init__(self, first: int, last: int, rules_of: RulesOf) -> None:
        self._first, self._last = first, last
        self._table = ValueTable(DEFAULTS, exact_times=True, rules_of=rules_of)
        self._own_times = OwnTimes(rules_of=rules_of)

    def csv_lines(self, messages: Iterable[Named], names_gateways: bool, time_text: TimeText) -> Iterator[bytes]:
        """Yield a line for each value. A value that its device has sent twice gets one line, as it gets one row."""
        yield from with_gateway([HEADER], "gateway") if names_gateways else [HEADER]
        exported = ExportedValues()
        for stored, births in messages:
            if exported.is_repeat(stored.message, stored.arrived):
                continue
            entry = entry_of_message(stored, births)
            values = exported.new_among(self._values(entry), entry, ties_in(stored.message.props))
            lines = lines_of(entry, values, time_text)
            yield from with_gateway(lines, entry.line) if names_gateways else lines

    def count(self, message: Named) -> int:
        return sum(bool(value.get("name")) for value in self._values(entry_of_message(*message)))

    def has_any(self, message: Named) -> bool:
        stored, _births = message
        is_all_inside = all(map(self._is_inside, (stored.arrived, *self._own_times.of(stored.message))))
        return is_all_inside or bool(self._values(entry_of_message(*message)))

    def _values(self, entry: Entry) -> list[Values]:
        values = self._table.values(entry)
        return [value for value in values if self._is_inside(value.get("timestamp") or entry.time)]

    def _is_inside(self, time: int | None) -> bool:
        return time is None or self._first <= time <= self._last
