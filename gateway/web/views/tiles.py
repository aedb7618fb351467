"""Template values for the plant on the Overview: a card for each group, with a tile for each machine."""

import re
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from itertools import takewhile
from typing import Final, NamedTuple

from gateway.web.render import Values
from gateway.web.views.machines import MARKS, Condition, Group, Machine, condition_of, word_of
from gateway.web.views.rows import GOOD

FEW: Final = 24  # machines, whose tiles have room for their names
MANY: Final = 150  # with more machines, the tiles have no text
# What fits below three problems, on a screen of 1280 by 800
CARDS_IN_A_ROW: Final = 6
ROWS, TILES_IN_A_ROW = 5, 45
NAMED_ROWS, NAMED_IN_A_ROW = 4, 7
GROUPS_MAX: Final = 48
LEGEND_MAX: Final = 6


class Tile(NamedTuple):
    name: str
    title: str
    text: str
    state: str
    mark: str  # "" if it is normal


class Card(NamedTuple):
    name: str
    title: str
    sending: int
    condition: Condition
    tiles: list[Tile]


def plant(groups: Sequence[Group]) -> Values:
    """The values have no time and no rate, so they stay equal until a machine changes its state."""
    machines = [machine for group in groups for machine in group.machines]
    size = _size_for(groups)
    cards = [_card(group, size) for group in groups]
    if len(cards) > GROUPS_MAX:
        cards.sort(key=lambda card: MARKS.index(card.condition.mark))
    states = Counter((machine.mark, word_of(machine)) for machine in machines)
    legend = sorted(states.items(), key=lambda item: (item[0][0] != GOOD, MARKS.index(item[0][0])))
    return {
        "total": len(machines),
        "size": size,
        "cards": cards[:GROUPS_MAX],
        "more_groups": max(0, len(cards) - GROUPS_MAX),
        "legend": [(mark, word, number) for (mark, word), number in legend[:LEGEND_MAX]],
    }


def _size_for(groups: Sequence[Group]) -> str:
    """Choose the largest tiles with which the cards stand side by side, and stay within the first screen."""
    sizes = [len(group.machines) for group in groups]
    if sum(sizes) <= FEW // 2:
        return "few"
    if len(sizes) > CARDS_IN_A_ROW or sum(sizes) > MANY:
        return "many"
    if sum(sizes) <= FEW and max(sizes) <= NAMED_ROWS * (NAMED_IN_A_ROW // len(sizes)):
        return "few"
    return "" if max(sizes) <= ROWS * (TILES_IN_A_ROW // len(sizes) - 1) else "many"


def _card(group: Group, size: str) -> Card:
    titles = tuple(machine.title for machine in group.machines)
    texts = {"few": titles, "many": [""] * len(titles)}.get(size) or short_names(titles)
    tiles = [_tile(machine, text, size) for machine, text in zip(group.machines, texts, strict=True)]
    sending = sum(machine.is_sending for machine in group.machines)
    return Card(group.name, group.title, sending, condition_of(group.machines), tiles)


def _tile(machine: Machine, text: str, size: str) -> Tile:
    """A small tile has room for either a text or the shape of its state."""
    mark = "" if machine.mark == GOOD else machine.mark
    return Tile(machine.name, machine.title, text if size == "few" or not mark else "", machine.state, mark)


@lru_cache(GROUPS_MAX)
def short_names(titles: tuple[str, ...]) -> list[str]:
    """Return initials, with a second letter where "Chiller 1" and "Compressor 1" would be the same."""
    uses = Counter(_initials(title, 1) for title in titles)
    texts = [_initials(title, 1 if uses[_initials(title, 1)] == 1 else 2) for title in titles]
    alike: dict[str, list[str]] = {}
    for title, text in zip(titles, texts, strict=True):
        alike.setdefault(text, []).append(title)
    return [_told_apart(title, alike[text]) or text for title, text in zip(titles, texts, strict=True)]


def _told_apart(title: str, alike: list[str]) -> str:
    """Return the first letter and the first one that differs, as MB for meterB beside meterC. "" if there is none."""
    shared = takewhile(lambda letters: len(set(letters)) == 1, zip(*alike, strict=False))
    own = title[len(list(shared)) :]
    letter = next(filter(str.isalpha, own), "") if len(alike) > 1 and own != title else ""
    is_numbered = any(map(str.isdigit, title))
    return title[0].upper() + letter if letter and not is_numbered else ""


def _initials(title: str, letters: int) -> str:
    """Shorten a name to three characters at most: "Press 4" is P4, "Gas meter" GM, and "Boiler" Bo."""
    words: list[str] = re.findall(r"[^\W\d_]+", title)
    numbers: list[str] = re.findall(r"\d+", title)
    if numbers:
        number = numbers[-1][-2:]
        return (words[0][: min(letters, 3 - len(number))].capitalize() if words else "") + number
    if len(words) > 1:
        return (words[0][0] + words[1][0]).upper()
    return words[0][:2].capitalize() if words else ""
