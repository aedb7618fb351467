"""List the reader's doubts about the messages that are being read as values, with one fix for each topic.

The reader turns payloads into values. A doubt is a guess that it had to make, with the options that would settle it. If
the messages show that rows are wrong, the doubt is a problem of the health. A sample is a message that the broker has
kept for one topic.
"""

import base64
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.problems import catalogue
from gateway.common.problems.findings import GATEWAY, HERE, NOTE, PUBLISHER
from gateway.common.settings.groups.source import SourceRule, name_for
from gateway.common.settings.groups.values import VALUES
from gateway.common.settings.row_kinds import table_of
from gateway.common.settings.table import Settings
from gateway.manage.doctor.finding import Finding, finding_of
from gateway.manage.value_review.fields import Parsed
from gateway.manage.value_review.review import explain
from gateway.manage.value_review.screening import may_show_harm
from gateway.values.doubts import Doubt, flags_of
from gateway.values.reader import read
from gateway.values.recent import Message
from gateway.values.scalars import COMMA_ERROR

TOPICS_MAX: Final = 50  # with harm, and as many with guesses, in one report
_IF_WRONG: Final = "if Forebay's guess is wrong, values are stored with a wrong name, type, time or quality"


def doubts_in(
    samples: Iterable[Mapping[str, Any]], settings: Settings, only_harm: bool = False
) -> list[dict[str, Any]]:
    """Read the broker's samples with today's options. The result has no payloads, which the caller may not read.

    The doubts that a topic's fix settles share its ``command``, and its options as ``fix``. ``only_harm`` leaves out
    the topics that have only guesses, which is much faster.
    """
    sources = settings.source_options
    found: list[dict[str, Any]] = []
    harmed = guessed = 0
    for sample in samples:
        topic = sample["topic"]
        own = VALUES.parse(table_of(sample["options"])) if sample["options"] != "true" else DEFAULTS
        options = sources.for_topic(topic, own or DEFAULTS)
        message = _message_of(sample)
        others = [_message_of(other) for other in sample.get("others", ())]
        wants_guesses = not only_harm and guessed < TOPICS_MAX
        if not wants_guesses and not may_show_harm(Parsed(topic, message, options), others):
            continue
        doubts = _doubts_about(topic, message, options, others)
        if any(doubt.observed for doubt in doubts):
            harmed += 1
        elif doubts and wants_guesses:
            guessed += 1
        else:
            continue
        found += _records(topic, doubts, settings.source)
        if harmed == TOPICS_MAX:
            break
    return found


def _message_of(sample: Mapping[str, Any]) -> Message:
    return Message(base64.b64decode(sample["payload"]), sample["arrived"], sample["synchronised"])


def _doubts_about(topic: str, message: Message, options: Options, others: list[Message]) -> list[Doubt]:
    result = explain(topic, message.payload, message.arrived, message.synchronised, options, others)
    doubts = list(result.doubts.values())
    if result.error == COMMA_ERROR:
        with_comma = options._replace(decimal_comma=True)
        if not read(topic, message.payload, message.arrived, message.synchronised, with_comma).error:
            doubts.append(Doubt("decimal_comma").suggest("decimal_comma", True))
    return doubts


def _records(topic: str, doubts: list[Doubt], rules: Sequence[SourceRule]) -> Iterator[dict[str, Any]]:
    """Options that only the user can look up wait until the others are applied, so that the fix works as it is."""
    fixable = [doubt for doubt in doubts if doubt.options]
    settled = [doubt for doubt in fixable if doubt.observed or not doubt.harm] or fixable
    fix: dict[str, str | bool] = {}
    for doubt in sorted(settled, key=lambda doubt: not doubt.observed):  # the first value of an option counts
        fix |= {option: value for option, value in doubt.options.items() if not fix.get(option)}
    command = f"{_command_for(topic, rules)} {flags_of(fix)}"
    for doubt in doubts:
        remedy = {"command": command, "fix": fix} if doubt in settled else {"command": "", "fix": {}}
        yield doubt.as_record() | {"topic": topic, "observed": doubt.observed} | remedy


def _command_for(topic: str, rules: Sequence[SourceRule]) -> str:
    for rule in rules:
        if rule.topic == topic:
            return f"forebay source set {shlex.quote(rule.name)}"
    name = name_for(topic, {rule.name for rule in rules})
    return f"forebay source add {name} --topic={shlex.quote(topic)}"


def check(doubts: Iterable[Mapping[str, Any]]) -> Iterator[Finding]:
    """Each topic has one finding with its fix. It is a note if the reader's guesses may be right."""
    fixable: dict[str, list[Mapping[str, Any]]] = {}
    for doubt in doubts:
        topic = doubt["topic"]
        if doubt["command"]:
            fixable.setdefault(topic, []).append(doubt)
        else:
            step = "check what the device means, and see how it is read: forebay values TOPIC"
            what = f"on {topic}, {doubt['text']}"
            yield Finding("values_in_doubt", NOTE, what, _IF_WRONG, step, PUBLISHER, topic, topic=topic)
    for topic, own in fixable.items():
        command = own[0]["command"]
        harms = [doubt["observed"] for doubt in own if doubt.get("observed")]
        guesses = "; and ".join(doubt["text"] for doubt in own if not doubt.get("observed"))
        if harms:
            also = f". The fix also settles a guess: {guesses}" if guesses else ""
            found = catalogue.VALUES_MISREAD.found(topic, harm="; and ".join(harms), command=command, also=also)
            yield finding_of(found, topic=topic)
        else:
            yield Finding(
                "values_in_doubt", NOTE, f"on {topic}, {guesses}", _IF_WRONG, command, GATEWAY, HERE, topic=topic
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
            f"since the gateway started, some rows may have been doubled, most recently on {topic}",
            "readings could not be told from earlier ones of the same time: the device's clock is coarse or was set "
            "back, or the device has repeated old data. `forebay report` lists the sources and periods",
            "let the device send timestamps in milliseconds, and synchronise its clock",
            PUBLISHER,
            topic,
            topic=topic,
        )
