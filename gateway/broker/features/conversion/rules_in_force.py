"""Choose the reading options and the tags of a message: those that held when it arrived.

Today's rules are in ``Limits``, and serve every message since the last change. For an earlier one, ``Past.look_up``
asks the stored revisions (gateway/broker/history/revisions). docs/design/revisions.md explains the rule.
"""

from collections.abc import Callable, Collection
from typing import Final, NamedTuple, final

from mypy_extensions import i64

from gateway.broker.core.model.history_record import has_original
from gateway.broker.core.model.message import Message
from gateway.common.base.carried_decisions import (
    AS_NEW,
    BY_ARRIVAL,
    ends_in,
    line_in,
    original_in,
    reading_in,
    rules_in,
)
from gateway.common.base.series_ends import FIRST_ROWS, tags_of_ends
from gateway.common.base.source_tags import TopicTags
from gateway.common.base.value_options import DEFAULTS, Options

BY_TIME: Final = 0  # in place of an offset


class Rules(NamedTuple):
    options: Options
    tags: TopicTags | None
    outdated: Collection[str] = ()  # the names that an answer about devices has since taken from the topic

    def stored_topic(self, topic: str) -> str:
        """Return the topic under which the values of a message on ``topic`` are stored."""
        return topic if self.tags is None else self.tags.topic


class Place(NamedTuple):
    """The log offsets that choose a message's rules. With BY_TIME, ``arrived`` chooses, which is UTC ms."""

    for_options: int
    for_tags: int
    arrived: int
    ends: bytes = b""  # the mark of a message that ends series, which has its own rules
    line: bytes = b""  # the mark of the admitted line that has sent it
    line_rules: bytes = b""  # by which that line reads it


type RulesOf = Callable[[str, Place], Rules]  # it takes a topic


def place_of(message: Message, arrived: int) -> Place:
    place = _place_in_log(message, arrived)
    line = line_in(message.props)
    return place._replace(line=line, line_rules=rules_in(message.props)) if len(line) > 0 else place


def _place_in_log(message: Message, arrived: int) -> Place:
    """The offset is preferred, since a clock can jump."""
    provenance = message.provenance
    offset: int = message.offset
    if provenance is not None and provenance.offset:
        offset = provenance.offset
    elif has_original(message):  # such as a retained message, whose offset is not kept
        offset = BY_TIME
    if message.props:
        ends = ends_in(message.props)
        if ends and ends != FIRST_ROWS:
            return Place(offset, offset, arrived, ends)
        reading = reading_in(message.props)
        if reading == AS_NEW:
            return Place(message.offset, BY_TIME, arrived)
        if reading == BY_ARRIVAL:
            return Place(BY_TIME, BY_TIME, arrived)
        if original_in(message.props) is not None:  # each resend of its first gateway gets another offset here
            return Place(offset, BY_TIME, arrived)
    return Place(offset, offset, arrived)


def rules_of_ends(ends: bytes) -> Rules:
    return Rules(DEFAULTS, tags_of_ends(ends))


@final
class Past:
    """The last change of any rule was at ``end_offset`` and ``end_utc``; 0 = there has been none."""

    def __init__(self) -> None:
        self.end_offset: i64 = 0
        self.end_utc: int = 0
        # It takes the destination's name and a topic, and returns None for a destination that it does not know.
        self.look_up: Callable[[str, str, Place], Rules | None] | None = None
        # It takes that name, a topic and an offset, and returns the ``fields`` and ``outdated`` of a later answer.
        self.before_answer: Callable[[str, str, int], tuple[list[str], set[str]]] | None = None

    def may_include(self, message: Message, arrived: int) -> bool:
        """Tell cheaply whether a message may have other rules than today's."""
        if self.end_offset == 0:
            return False
        if 0 < message.offset < self.end_offset or arrived < self.end_utc or message.provenance is not None:
            return True
        return len(ends_in(message.props)) > 0
