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
lazy from gateway.manage.doctor.sample_review import doubts_in


@checks.costly
def _in_samples(gateway: Gateway) -> Iterator[Found]:
    samples = gateway.ask(commands.value_samples)
    return check(doubts_in(samples, gateway.settings))


@checks.cheap
def of_reader(case: Case) -> Iterator[Found]:
    if topics := case.snapshot.sampled_topics_at_limit:
        yield catalogue.VALUES_UNWATCHED.found(topics=topics)
    if topic := case.snapshot.ties_guessed_topic:
        yield catalogue.TIES_GUESSED.found(topic).at(topic, topic=topic)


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
