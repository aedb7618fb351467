"""The topic filters that a ``[[source]]`` owns. Each is a *part*, with the series under which its values are stored.

The first is the row's ``topic`` or ``node``, and the others are in ``also``. docs/design/machines.md has the rules.
"""

from collections.abc import Sequence
from itertools import zip_longest
from typing import Final, NamedTuple

from gateway.common.base.source_tags import SPARKPLUG, head_of, series_filter
from gateway.common.settings.groups.source_tags import SourceTag

FILTERS_MAX: Final = 16  # of a machine's present device
PARTS_MAX: Final = 3 * FILTERS_MAX  # with those of its first device, and of the last one that was replaced
FORMER: Final = "former/"  # begins the series of a replaced device, once its successor has taken over


class Part(NamedTuple):
    filter: str
    series: str = ""  # it stands in for the filter's head; "" = nothing does
    is_former: bool = False  # its device was replaced

    @property
    def is_node(self) -> bool:
        return self.filter.startswith(SPARKPLUG)

    @property
    def head(self) -> str:
        return head_of(self.filter)

    @property
    def subject(self) -> str:
        """The filter, or GROUP/NODE."""
        return self.head if self.is_node else self.filter

    @property
    def stored_head(self) -> str:
        return self.series or self.head

    @property
    def stored_filter(self) -> str:
        """A filter for the topics under which its values are stored."""
        if not self.series:
            return self.filter
        if self.is_node:
            return series_filter(self.filter, self.series)
        return self.series + self.filter.removeprefix(self.head)

    @property
    def is_set_apart(self) -> bool:
        """Its values no longer go into the machine's series."""
        return self.is_former and self.series.startswith(FORMER)

    def set_apart(self) -> Part:
        return Part(self.filter, FORMER + (self.head.replace("/", "-") if self.is_node else self.head), True)

    def stored_as(self, head: str) -> Part:
        return self._replace(series="" if head == self.head else head)


def node_filter(node: str) -> str:
    """Return the filter for all topics of the node GROUP/NODE."""
    group, _, name = node.partition("/")
    return f"{SPARKPLUG}{group}/+/{name}/#"


def rebased(topic: str, head: str, new_head: str) -> str | None:
    """Put another head in the place of a topic's beginning. Return None if the topic does not begin with ``head``."""
    levels, own = topic.split("/"), head.split("/")
    beginning = list(zip(own, levels, strict=False))
    if len(levels) < len(own) or any(wanted not in ("+", level) for wanted, level in beginning):
        return None
    wild = iter([level for wanted, level in beginning if wanted == "+"])
    new_levels = [next(wild, "+") if level == "+" else level for level in new_head.split("/")]
    return "/".join(new_levels + levels[len(own) :])


def later_part(part: Part, own_levels: Sequence[str]) -> Part | None:
    """Return the part for the further topics that a device's own level names, such as plant/+/press/#.

    A level with a digit stays, since it is a place such as line4. So does the first of several levels before the
    device's, which keeps the filter narrower than that of the whole plant.
    """
    head, series = part.head.split("/"), part.stored_head.split("/")
    naming = [at for at, level in enumerate(head) if level in own_levels]
    prefix = len(series) - len(head)  # such as former/
    if part.is_node or not naming or prefix < 0:
        return None
    own = naming[-1]
    head, series = head[: own + 1], series[: prefix + own + 1]
    for at in range(0 if own == 1 else 1, own):
        if head[at] == series[prefix + at] and not any(map(str.isdigit, head[at])):
            head[at] = series[prefix + at] = "+"
    if head.count("+") != series.count("+"):
        return None
    return Part("/".join([*head, "#"]), is_former=part.is_former).stored_as("/".join(series))


def with_later_parts(parts: Sequence[Part], own_levels: Sequence[str]) -> tuple[Part, ...]:
    found = {part.filter: part for part in parts}
    for later in filter(None, (later_part(part, own_levels) for part in parts if own_levels)):
        found.setdefault(later.filter, later)
    return tuple(found.values())


def distance(head: str, other: str) -> int:
    """Count the levels in which two heads differ."""
    return sum(one != two for one, two in zip_longest(head.split("/"), other.split("/")))


def tags_of_part(part: Part, parts: Sequence[Part], tags: tuple[SourceTag, ...]) -> tuple[SourceTag, ...]:
    """Return a machine's table as it applies to one of its parts."""
    if not any(tag.topic for tag in tags):
        return tags
    if part.is_node:
        return _of_node(part.head, tags)
    if part.series and len(parts) > 1:  # of two equally narrow rows the later wins, so that for this device comes last
        tags = tuple(sorted(tags, key=lambda tag: rebased(tag.topic, part.head, "") is not None))
    if not part.is_set_apart:
        return tags
    # The rows name the topics of the machine's series, which this part no longer has.
    series = min((own.stored_head for own in parts if not own.is_former), key=lambda head: distance(head, part.head))
    taken = {(tag.address, tag.topic) for tag in tags}
    moved = [tag._replace(topic=topic) for tag in tags if (topic := rebased(tag.topic, series, part.head))]
    return (*tags, *(tag for tag in moved if (tag.address, tag.topic) not in taken))


def _of_node(node: str, tags: tuple[SourceTag, ...]) -> tuple[SourceTag, ...]:
    """A row whose topic is GROUP/NODE or GROUP/NODE/DEVICE is for that node alone, and wins there."""
    rows = {(tag.address, tag.topic): tag for tag in tags}
    for tag in tags:
        if (below := rebased(tag.topic, node, "")) is not None:
            device = below.removeprefix("/")
            rows[tag.address, device] = tag._replace(topic=device)
    return tuple(rows.values())
