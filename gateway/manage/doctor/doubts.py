"""Report the reader's doubts about the messages that are being read as values.

The reader turns payloads into values. A doubt is a guess that it had to make, with the options that would settle it.
``sample_review`` finds the doubts.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from gateway.common.control import commands
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.manage.doctor import checks
from gateway.manage.doctor.snapshot_index import Case
from gateway.manage.gateway import Gateway


@checks.costly
def _in_samples(gateway: Gateway) -> Iterator[Found]:
    from gateway.manage.doctor.sample_review import doubts_in  # the health does not need the reader

    samples = gateway.ask(commands.value_samples)
    return check(doubts_in(samples, gateway.settings))


@checks.cheap
def _of_reader(case: Case) -> Iterator[Found]:
    yield from check_limit(case.snapshot.sampled_topics_at_limit)
    yield from check_ties(case.snapshot.ties_guessed_topic)


def check(doubts: Iterable[Mapping[str, Any]]) -> Iterator[Found]:
    """Each topic has one note with its fix."""
    fixable: dict[str, list[Mapping[str, Any]]] = {}
    for doubt in doubts:
        topic = doubt["topic"]
        if doubt["command"]:
            fixable.setdefault(topic, []).append(doubt)
        else:
            yield catalogue.DEVICE_IN_DOUBT.found(topic, doubt=doubt["text"]).at(topic, topic=topic)
    for topic, own in fixable.items():
        text = "; and ".join(doubt["text"] for doubt in own)
        yield catalogue.VALUES_IN_DOUBT.found(topic, doubt=text, fix=own[0]["command"]).at(topic=topic)


def check_limit(topics: int) -> Iterator[Found]:
    """``topics`` is how many are sampled, or 0 if there is room for more."""
    if topics:
        yield catalogue.VALUES_UNWATCHED.found(topics=topics)


def check_ties(topic: str) -> Iterator[Found]:
    """``topic`` is where a tie was last guessed, or "" if none was since the start."""
    if topic:
        yield catalogue.TIES_GUESSED.found(topic).at(topic, topic=topic)
