"""List the reader's doubts about the messages that are being read as values.

The reader turns payloads into values. A doubt is a guess that it had to make, with the options that would settle it. A
sample is a message that the broker has kept for one topic.
"""

import base64
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.problems.findings import GATEWAY, HERE, NOTE, PUBLISHER
from gateway.common.settings.groups.source import SourceRule, name_for
from gateway.common.settings.groups.values import VALUES
from gateway.common.settings.row_kinds import table_of
from gateway.common.settings.table import Settings
from gateway.manage.doctor.finding import Finding
from gateway.manage.value_review.review import explain
from gateway.values.reader import read
from gateway.values.recent import Message
from gateway.values.scalars import COMMA_ERROR

TOPICS_MAX: Final = 50  # with doubts, in one report
COMMA_DOUBT: Final[dict[str, Any]] = {
    "code": "decimal_comma",
    "text": "a number has a comma, so the message gives no values",
    "fields": [],
    "options": {"decimal_comma": True},
}


def doubts_in(samples: Iterable[Mapping[str, Any]], settings: Settings) -> list[dict[str, Any]]:
    """Read the broker's samples with today's options. The result has no payloads, which the caller may not read."""
    sources = settings.source_options
    found: list[dict[str, Any]] = []
    topics = 0
    for sample in samples:
        topic = sample["topic"]
        own = VALUES.parse(table_of(sample["options"])) if sample["options"] != "true" else DEFAULTS
        options = sources.for_topic(topic, own or DEFAULTS)
        message = _message_of(sample)
        others = [_message_of(other) for other in sample.get("others", ())]
        result = explain(topic, message.payload, message.arrived, message.synchronised, options, others)
        for doubt in result.doubts.values():
            command = f"{_command_for(topic, settings.source)} {doubt.flags()}" if doubt.options else ""
            found.append(doubt.as_record() | {"topic": topic, "command": command})
        has_comma = result.error == COMMA_ERROR and _is_read_with_comma(topic, message, options)
        if has_comma:
            command = f"{_command_for(topic, settings.source)} --decimal-comma"
            found.append(COMMA_DOUBT | {"topic": topic, "command": command})
        topics += bool(result.doubts) or has_comma
        if topics == TOPICS_MAX:
            break
    return found


def _message_of(sample: Mapping[str, Any]) -> Message:
    return Message(base64.b64decode(sample["payload"]), sample["arrived"], sample["synchronised"])


def _is_read_with_comma(topic: str, message: Message, options: Options) -> bool:
    with_comma = options._replace(decimal_comma=True)
    return not read(topic, message.payload, message.arrived, message.synchronised, with_comma).error


def _command_for(topic: str, rules: Sequence[SourceRule]) -> str:
    for rule in rules:
        if rule.topic == topic:
            return f"forebay source set {shlex.quote(rule.name)}"
    name = name_for(topic, {rule.name for rule in rules})
    return f"forebay source add {name} --topic={shlex.quote(topic)}"


def check(doubts: Iterable[Mapping[str, Any]]) -> Iterator[Finding]:
    """They are notes, since the reader's guess may be right."""
    for doubt in doubts:
        yield Finding(
            "values_in_doubt",
            NOTE,
            f"on {doubt['topic']}, {doubt['text']}",
            "if the reader's guess is wrong, values are stored with a wrong name, type, time or quality",
            doubt["command"] or "check what the device means, and see how it is read: forebay values TOPIC",
            GATEWAY if doubt["command"] else PUBLISHER,
            HERE if doubt["command"] else doubt["topic"],
            topic=doubt["topic"],
        )


def check_limit(topics: int) -> Iterator[Finding]:
    """``topics`` is how many are sampled, or 0 if there is room for more."""
    if topics:
        yield Finding(
            "values_unwatched",
            NOTE,
            f"the value checks follow {topics:,} topics, and have no room for more",
            "further topics are stored as usual, but their unreadable payloads, changed types and wrong clocks raise "
            "no alarm",
            "check those topics in the database, or spread the machines over more gateways",
            GATEWAY,
            HERE,
        )


def check_ties(topic: str) -> Iterator[Finding]:
    """``topic`` is where a tie was last guessed, or "" if none was since the start."""
    if topic:
        yield Finding(
            "ties_guessed",
            NOTE,
            f"since the gateway started, some rows may have been doubled or replaced, most recently on {topic}",
            "readings could not be told from earlier ones of the same time: the device's clock is coarse or was set "
            "back, it repeats old data, or there are too many series",
            "let the device send timestamps in milliseconds, and synchronise its clock",
            PUBLISHER,
            topic,
            topic=topic,
        )
