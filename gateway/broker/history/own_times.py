"""Find the times that a message's values carry themselves."""

import re
from collections.abc import Iterable, Sequence
from typing import Final, final

from gateway.broker.core.model.history_record import NEAR_MS
from gateway.broker.core.model.message import SYNCHRONISED, Message
from gateway.broker.core.model.unnamed import bare_topic
from gateway.broker.features.conversion.plain_values import has_metrics
from gateway.broker.features.conversion.rules_in_force import RulesOf, place_of
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.revisions.line_rules import rules_of_line
from gateway.common.base.carried_decisions import hints_in, rules_in
from gateway.common.base.clock_steps import NO_STEPS, corrected
from gateway.common.base.limits import Collector
from gateway.common.base.topics import matches
from gateway.common.base.value_options import DEFAULTS, NO_SOURCES, Options, SourceOptions, with_hints
from gateway.values.hinted import clock_steps_of
from gateway.values.model import Value
from gateway.values.reader import Reading
from gateway.values.sparkplug_wire import UnusualError, timestamps_in
lazy from sparkplug._codec import compression  # protobuf takes several megabytes
lazy from sparkplug.model import PayloadError

# One JSON object without nesting or escapes. With the default options, only a date can give its values a time.
_FLAT_OBJECT: Final = re.compile(rb'\{"[^{\[\\]*')
# Every spelling of a date has one of these: a long number, an exponent or a year.
_PART_OF_DATE: Final = re.compile(rb"\d(?:\d{7}|[eE]|(?<=2)[01]\d\d(?:\d\d)?(?!\d))")


@final
class OwnTimes:
    """Reads plain payloads with today's options: those of their source, and of the first collector that has any.

    With ``rules_of``, it reads them with the options that held at their arrival.
    """

    def __init__(
        self, sources: SourceOptions = NO_SOURCES, collectors: Sequence[Collector] = (), rules_of: RulesOf | None = None
    ) -> None:
        self._rules_of = rules_of
        self._sources = SourceOptions(sources.declared)  # with a cache of its own, since a thread may use it
        self._of_collectors = [
            (topic_filter, options)
            for collector in collectors
            if (options := collector.stamp.values) is not None and options != DEFAULTS
            for topic_filter in collector.filters
        ]

    def of(self, message: Message) -> set[int]:
        """Return UTC ms. A value without a time of its own adds none."""
        if has_metrics(message) and not bare_topic(message).startswith(("spBv1.0/STATE/", "STATE/")):
            steps = clock_steps_of(self._options_for(message)) if hints_in(message.props) else NO_STEPS
            times = [corrected(time, steps) for time in _of_sparkplug(message.payload) if time > 0]
            return {time for time in times if 0 < time < NUMBER_MAX}
        payload = message.payload
        has_no_date = _FLAT_OBJECT.fullmatch(payload) and not _PART_OF_DATE.search(payload)
        if has_no_date and self._options_for(message) == DEFAULTS:  # this costs far less than reading it
            return set()
        return {value.time for value in self.plain_values(message)} - {0, message.arrived_utc}

    def _options_for(self, message: Message) -> Options:
        topic = message.topic.decode(errors="replace")
        if self._rules_of is None:
            line_rules = rules_in(message.props)
            options = rules_of_line(line_rules, topic).options if line_rules else self.options_of(topic)
        else:
            options = self._rules_of(topic, place_of(message, message.arrived_utc)).options
        return with_hints(options, hints_in(message.props))

    def plain_values(self, message: Message) -> list[Value]:
        topic = message.topic.decode(errors="replace")
        is_synchronised = message.clock_state == SYNCHRONISED
        reading = Reading(topic, message.payload, message.arrived_utc, is_synchronised, self._options_for(message))
        while not reading.advance():  # other threads can run between the steps
            pass
        return reading.result.values

    def far_from_arrival(self, messages: Iterable[Message]) -> list[int]:
        """Return the times that an index must list, because the arrivals do not lead to them."""
        times = []
        for message in messages:
            arrived = int(message.arrived_utc)
            times += [time for time in self.of(message) if abs(time - arrived) > NEAR_MS]
        return times

    def options_of(self, topic: str) -> Options:
        for topic_filter, options in self._of_collectors:
            if matches(topic_filter, topic):
                return self._sources.for_topic(topic, options)
        return self._sources.for_topic(topic)


def _of_sparkplug(payload: bytes) -> Iterable[int]:
    try:
        return timestamps_in(payload)
    except UnusualError:
        return _of_unusual_sparkplug(payload)


def _of_unusual_sparkplug(payload: bytes) -> Iterable[int]:
    try:
        content = compression.read(payload)
    except PayloadError:
        return ()
    return [metric.timestamp or content.timestamp for metric in content.metrics]
