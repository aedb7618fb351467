"""Report the reader's doubts about the messages that are being read as values.

The reader turns payloads into values. A doubt is a guess that it had to make, with the options that would settle it.
``sample_review`` finds the doubts.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from gateway.common.problems.findings import GATEWAY, HERE, NOTE, PUBLISHER
from gateway.manage.doctor.finding import Finding

_IF_WRONG: Final = "if Forebay's guess is wrong, values are stored with a wrong name, type, time or quality"


def check(doubts: Iterable[Mapping[str, Any]]) -> Iterator[Finding]:
    """Each topic has one note with its fix."""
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
        what = f"on {topic}, " + "; and ".join(doubt["text"] for doubt in own)
        yield Finding("values_in_doubt", NOTE, what, _IF_WRONG, own[0]["command"], GATEWAY, HERE, topic=topic)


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
