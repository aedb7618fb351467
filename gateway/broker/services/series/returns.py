"""Find the series that need a good row again, now that their silent machine has returned."""

from collections.abc import Iterator

from gateway.broker.services.series.end_messages import time_after
from gateway.broker.services.series.first_rows import FirstRow
from gateway.broker.services.series.last_rows import LastRows
from gateway.broker.services.series.silences import Silence


def awaits_messages(rows: LastRows, silence: Silence) -> bool:
    """Tell whether any series that the silence has ended has had no message since."""
    ended = (series for series, last in rows.found.items() if last.topic in silence.end_times)
    return not all(silence.precedes(rows.heard_at.get(series, 0)) for series in ended)


def rows_after_return(rows: LastRows, silence: Silence) -> Iterator[FirstRow]:
    """Yield the newest value of each series that has had a message since its end, but no later row."""
    for topic, end_time in silence.end_times.items():
        for last in rows.sent.get(topic, {}).values():
            if last.series is None or last.series not in rows.found or last.read.value is None:
                continue
            heard_at = rows.heard_at.get(last.series, 0)
            if silence.precedes(heard_at) and rows.found[last.series].time <= end_time:
                yield FirstRow(topic, last, time_after(rows, topic, end_time, heard_at))
