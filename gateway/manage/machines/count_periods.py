"""Tell a resend in which periods the rows of a counter need another count than today's settings give.

Today's table of a device has the counts of all former meters, which the messages of those meters must not get. A PLC's
messages have their counts already, except for those between a swap and the day on which its count was continued.
"""

import time
from collections.abc import Collection, Iterator
from decimal import Decimal
from typing import Final

from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.revisions.timeline import BEGINNING
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines.sources import data_topic
from gateway.broker_access import history_flush
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.groups.counts import Count, number_text
from gateway.common.settings.groups.input import InputRow
from gateway.common.status.resend import ALL_SOURCES, CountPeriod
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.manage.machines.restarts import CountHistory, Field

_POLL_S: Final = 1.0
_RESTART_MS: Final = 30_000  # within which a changed input has published its last value with the former settings


def count_periods(gateway: Gateway, sources: Collection[str]) -> list[CountPeriod]:
    settings, found = gateway.settings, list[CountPeriod]()
    for rule in (rule for rule in settings.source if rule.name in sources or ALL_SOURCES in sources):
        for count in rule.counts:
            found.append(_period(count, -Decimal(count.add), BEGINNING, _swap_of(gateway, count)))
    for plc in (plc for plc in settings.input if plc.name in sources or ALL_SOURCES in sources):
        for count in (count._replace(topic=plc.topic) for count in plc.counts if count.lacking):
            first, end = _swap_of(gateway, count), _end_of_lack(gateway, plc, count)
            found.append(_period(count, Decimal(count.lacking), first, end))
    return found


def _period(count: Count, amount: Decimal, first: LogPosition, end: LogPosition) -> CountPeriod:
    return {"topic": count.topic, "field": count.field, "add": number_text(amount), "first": first, "end": end}


def _messages(gateway: Gateway, selection: Selection) -> Iterator[StoredMessage]:
    return iter(Reading(gateway.data_dir, selection, None, True))


def _swap_of(gateway: Gateway, count: Count) -> LogPosition:
    """Return the position of the new meter's first message, or of the oldest that the history still has."""
    selection = Selection(count.since, topics=lambda topic: data_topic(topic) == count.topic)
    first = next(_messages(gateway, selection), None)
    return BEGINNING if first is None else LogPosition(first.message.offset, count.since)


def _end_of_lack(gateway: Gateway, plc: InputRow, count: Count) -> LogPosition:
    """The input's process begins to add the count a moment after the change, so a resend may have to wait for that."""
    while True:
        history_flush.flush(gateway.ask)
        end, has_jumped = _before_jump(gateway, plc, count)
        if has_jumped or not count.until <= utc_ms() <= count.until + _RESTART_MS:
            return end
        time.sleep(_POLL_S)


def _before_jump(gateway: Gateway, plc: InputRow, count: Count) -> tuple[LogPosition, bool]:
    """Return the position after the last value that lacks the count, and whether a value with the count follows."""
    history, field = CountHistory(gateway, gateway.settings), Field(plc.topic, count.field)
    jump = abs(Decimal(count.lacking) / plc.scaling_of(count.field).scale) / 2
    end, previous = BEGINNING, None
    for stored in _messages(gateway, Selection(count.since, count.until + _RESTART_MS, plc.topic.__eq__)):
        for reading in (reading for own, reading in history.readings_in([stored]) if own == field):
            if stored.arrived >= count.until and previous is not None and abs(reading.total - previous) >= jump:
                return end, True
            end, previous = LogPosition(stored.message.offset + 1, stored.arrived + 1), reading.total
    return end, False
