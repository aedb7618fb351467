"""Pass the facts of the admitted lines on to one output.

The core keeps what each line has sent in its present round (``core/model/line_contacts.py``), so an output can get all
of it again after a restore. What this gateway has lost on the way to the output is a gap of the line that sent it.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from gateway.broker.core.model.line_contacts import LineFacts
from gateway.broker.features.conversion.line_series import SOURCES_MAX, LineSeries
from gateway.broker.services.facts import gaps
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.status.drop_reasons import DROP_REASONS
from gateway.common.status.facts import Gap, Sweep, pack
from gateway.common.status.report import NO_DESTINATION, NO_RECORDS, REJECTED, REMOVED, RESTORE, TABLE_LOST, UNCOLLECTED

_OF_OUTPUT: Final = (NO_DESTINATION, REMOVED, TABLE_LOST, UNCOLLECTED)
# A line repeats what this gateway has not acknowledged, so it loses nothing by this gateway's downtime or crash.
_AFTER_ACKNOWLEDGEMENT: Final = {*DROP_REASONS, *_OF_OUTPUT, NO_RECORDS, REJECTED, RESTORE}
_VIA: Final = "central "  # before the writer of such a gap, since the line may have an output of the same name
_ALL_LINES: Final = "#"  # in place of a line's name

type GapsByGateway = dict[str, set[Gap]]  # "" is this gateway


class Told(NamedTuple):
    """A message of facts. ``gateway`` is "" for this gateway's own, and ``arrived`` is in UTC ms."""

    gateway: str
    arrived: int
    message: bytes


@dataclass(slots=True)
class _Place:
    round: object = None
    messages: int = 0  # of that round, that the output has got
    complete: bytes = b""
    own_gaps: set[Gap] | None = None


def by_gateway(found: set[Gap], series: LineSeries) -> GapsByGateway:
    """Put each of this gateway's gaps under the gateways whose messages it may concern. Only a sole one has a count."""
    placed: GapsByGateway = defaultdict(set)
    for gap in found:
        gateways = _concerned_by(gap, series) if series.by_source and gap.cause in _AFTER_ACKNOWLEDGEMENT else {""}
        own = gap if len(gateways) == 1 else gap._replace(messages=None)
        for name in gateways:
            placed[name].add(own._replace(writer=_VIA + gap.writer, machine="") if name else own)
    return placed


def _concerned_by(gap: Gap, series: LineSeries) -> set[str]:
    if gap.source_pattern == ".*" or "#" in gap.topic or "+" in gap.topic or len(series.by_source) >= SOURCES_MAX:
        return {"", _ALL_LINES}
    sent = {gap.topic, node_filter(gap.topic)} & series.by_source.keys()
    lines = {line for source in sent for line in series.by_source[source].lines}
    return lines if sent and not gap.machine and all(map(series.is_read_by_lines, sent)) else {"", *lines}


@final
class FromLines:
    def __init__(self) -> None:
        self._places: dict[str, _Place] = {}  # by the name of the line

    def restart(self) -> None:
        self._places = {}

    def changes(self, lines: Mapping[str, LineFacts], own: GapsByGateway | None, everything: Sweep) -> Iterator[Told]:
        """``own`` are this gateway's gaps for the output, if they are known, and ``everything`` their period."""
        self._places = {name: self._places.get(name) or _Place() for name in lines}
        if own is None:
            return
        sweep = everything._replace(writer=_VIA + everything.writer)
        for name, place in self._places.items():
            losses = own[name] | own[_ALL_LINES]
            yield from (Told(name, 0, message) for message in pack(gaps.changes(place.own_gaps, losses, sweep)))
            place.own_gaps = losses
            yield from _news(name, lines[name], place)


def _news(name: str, facts: LineFacts, place: _Place) -> Iterator[Told]:
    if place.round is not facts.messages:
        place.round, place.messages = facts.messages, 0
    yield from (Told(name, 0, message) for message in facts.messages[place.messages :])
    place.messages = len(facts.messages)
    if facts.complete and facts.complete != place.complete:
        place.complete = facts.complete
        yield Told(name, facts.complete_at, facts.complete)
