"""Read a topic's history again after an answer about its devices, since the gateway's own rows have fixed names."""

from collections.abc import Iterable
from dataclasses import replace

from gateway.broker.features.conversion.rules_in_force import Rules, place_of
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.series.end_messages import End, is_given
from gateway.broker.services.series.last_rows import LastRows, Series
from gateway.broker.services.series.stored_values import StoredValues
from gateway.common.base.carried_decisions import ends_in


def read_again(rows: LastRows, messages: Iterable[StoredMessage], fields: set[str]) -> tuple[list[End], set[str]]:
    """Fill ``rows``. Return the ends that they lack, and the names that only the former device ``fields`` give."""
    values, ends, outdated = StoredValues(), list[End](), set[str]()
    former: dict[str, str] = {}  # the prefix of each address
    present = set[str]()  # addresses
    for stored in messages:
        topic, place = stored.message.topic.decode(), place_of(stored.message, stored.arrived)
        rules = rows.rules_of(topic, place)
        if not ends_in(stored.message.props):
            rows.take(stored)
            for options in (rules.options._replace(device_field=field) for field in fields):
                former |= {one.name: one.prefix for one in values.of(stored, topic, Rules(options, None)).values}
            continue
        present.update(rows.sent.get(topic, ()))
        own = list(values.pairs(stored, topic, rules))
        names = {tagged.name for read, tagged in own if read.name in former and read.name not in present}
        outdated |= names
        if not names:
            rows.take(stored)
        if not (place.ends and own):
            continue
        # If the tags could still give an ended series, its machine was silent or removed.
        tags, stored_topic = rows.rules_of(topic, place._replace(ends=b"")).tags, rules.stored_topic(topic)
        has_stopped = any(
            is_given(tags, Series(stored_topic, end.name), topic, read.name, former.get(read.name, ""))
            for read, end in own
        )
        time = max(read.time for read, _ in own)
        if has_stopped:  # the earlier values no longer hold, so they give no first rows
            rows.sent.clear()
        for series, last in rows.found.items():
            is_open = not last.has_ended and last.time < time
            if is_open and (has_stopped or not is_given(tags, series, topic, last.address, last.prefix)):
                ends.append(End(series, last, time))
                rows.found[series] = replace(last, time=time, has_ended=True, value=None)
    return ends, outdated - {series.name for series in rows.found}
