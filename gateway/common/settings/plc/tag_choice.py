"""Choose some of a PLC's tags by their names."""

import fnmatch
import re
from collections.abc import Sequence
from typing import Final, final

LISTED_MAX: Final = 200_000  # the values in a list to choose from
SEARCHED_MAX: Final = 2_000_000  # the values that a choice is made among


@final
class Choice:
    """Each pattern is a whole name with the wildcards * and ?, or else a text to search for. Case is ignored.

    Brackets are no wildcards, since they hold the indexes of arrays. Without patterns, all names are chosen.
    """

    def __init__(self, patterns: Sequence[str] = ()) -> None:
        self.patterns = [pattern.strip() for pattern in patterns if pattern.strip()]
        self._expression = re.compile("|".join(map(_expression_of, self.patterns)), re.IGNORECASE)

    def takes(self, name: str) -> bool:
        return self._expression.match(name) is not None

    def positions_in(self, names: Sequence[str]) -> list[int]:
        """Like ``takes`` for each name, but several times quicker for one text without wildcards."""
        if len(self.patterns) == 1 and not _has_wildcards(self.patterns[0]):
            text = self.patterns[0].lower()
            return [position for position, name in enumerate(names) if text in name.lower()]
        return [position for position, name in enumerate(names) if self.takes(name)]

    def nothing_chosen(self) -> str:
        return f"no tag matches {' or '.join(map(repr, self.patterns))}"

    def unused_note(self, chosen: Sequence[str]) -> str:
        """Name the patterns that match none of the chosen names, as a mistyped pattern does. Or else return ""."""
        unused = [pattern for pattern in self.patterns if not any(map(Choice([pattern]).takes, chosen))]
        return Choice(unused).nothing_chosen() if unused and chosen else ""

    def aims_at(self, name: str) -> bool:
        """Tell whether a pattern names this tag, or some of its members or elements."""
        stems = [re.sub(r"[.\[][^.]*$", "", pattern) for pattern in self.patterns]
        is_named = any(name.lower() in pattern.lower() for pattern in self.patterns)
        return self.takes(name) or is_named or any(Choice([stem]).takes(name) for stem in stems if stem.strip("*"))


def _has_wildcards(pattern: str) -> bool:
    return "*" in pattern or "?" in pattern


def _expression_of(pattern: str) -> str:
    whole_name = pattern if _has_wildcards(pattern) else f"*{pattern}*"
    return fnmatch.translate(whole_name.replace("[", "[[]"))
