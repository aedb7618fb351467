"""The user's statements about a tag file."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from gateway.common.settings.plc.scaling import number_of
from gateway.common.settings.plc.tag_table import Tag, TagError, plain, read_table

FIRST_DIGIT: Final = "first-digit"  # in place of a table: that of 40001 is holding
NO_TYPE: Final = "default"  # in place of a vendor's type: the lines that have none
KEYS_USED: Final = ("address", "first_address", "word_order", "unit_id", "tags")  # of an input, by ``with_keys``

_MEANING: Final = re.compile(
    r"(?P<type>[^*/]+?)(?:/(?P<order>high-first|low-first|abcd|cdab|badc|dcba))?(?:\*(?P<scale>.+))?", re.IGNORECASE
)


class Answers(NamedTuple):
    columns: str = ""
    table: str = ""  # of the addresses that name none, FIRST_DIGIT, or the numbers of data blocks
    types: str = ""
    sheet: str = ""
    udts: str = ""  # the sources of the user types that a data block's source lacks
    skip_unreadable: bool = False
    scheme: str = ""
    first_address: int | None = None
    has_word_order: bool = False
    has_unit_id: bool = False
    match: tuple[str, ...] = ()  # the patterns of the tags to take; see ``Choice``
    stored_tags: str = ""  # the table that the input has so far

    def with_keys(self, keys: Mapping[str, object]) -> Answers:
        """Add the keys that were given for the input."""
        return self._replace(
            scheme=str(keys.get("address", "")).partition("://")[0].lower(),
            first_address={"0": 0, "1": 1}.get(str(keys.get("first_address"))),
            has_word_order=keys.get("word_order") is not None,
            has_unit_id=keys.get("unit_id") is not None,
            stored_tags=str(keys.get("tags") or ""),
        )

    def stored(self) -> list[Tag]:
        try:
            return read_table(self.stored_tags)
        except TagError:  # the file is to replace them
            return []


class Meaning(NamedTuple):
    """Our terms for a vendor's type."""

    type: str
    word_order: str = ""
    scale: str = ""


type Meanings = Mapping[str, Meaning]  # by the vendor's plain name


def parse_types(text: str) -> Meanings:
    """Read ``NAME=TYPE[/ORDER][*SCALE],...``. Raises TagError."""
    meanings = {}
    for part in text.split(",") if text.strip() else ():
        name, _, meaning = part.rpartition("=")
        found = _MEANING.fullmatch(meaning.replace(" ", ""))
        if found is None or "=" not in part:
            raise TagError(f"types {part}: expected NAME=TYPE, such as INT=int32, FP=float32/cdab or Temp=int16*0.1")
        number_of("types: the scale", found["scale"] or "1")
        meanings[plain(name) or NO_TYPE] = Meaning(found["type"], found["order"] or "", found["scale"] or "")
    return meanings


def meaning_of(cell: str, meanings: Meanings) -> Meaning:
    return meanings.get(plain(cell) or NO_TYPE, Meaning(cell))
