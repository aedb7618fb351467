"""Read the tags and types of an L5X file, which is Studio 5000's export in XML.

The file is read as a stream. Most of a controller's file is logic, comments and stored values, which are not kept.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, final
from xml.etree.ElementTree import ParseError

from defusedxml.ElementTree import DefusedXMLParser

from gateway.common.settings.plc.enip_tags import PROGRAM
from gateway.common.settings.plc.logix_types import BOOL, Declaration, Types, dimensions_in
from gateway.common.settings.plc.tag_table import TagError

ROOT: Final = "RSLogix5000Content"
DECLARATIONS_MAX: Final = 300_000  # tags, and members of types
_LEVELS_MAX: Final = 200  # of the XML
_MARKUP_BYTES_MAX: Final = 4 << 20  # of one tag or comment of the XML, which the parser holds whole
_FED_AT_ONCE: Final = 1 << 20
_WORDS_MAX: Final = 10_000  # different names of elements and attributes, which the parser remembers
_KEPT_CHARS_MAX: Final = 32 << 20  # of these names, and of all declarations

# The places of elements, below the root
_CONTROLLER_TAG: Final = ["Controller", "Tags", "Tag"]
_PROGRAM: Final = ["Controller", "Programs", "Program"]
_PROGRAM_TAG: Final = [*_PROGRAM, "Tags", "Tag"]
_USER_TYPES: Final = ["Controller", "DataTypes"]
_INSTRUCTIONS: Final = ["Controller", "AddOnInstructionDefinitions"]
_DECLARED_MEMBERS: Final = (["Members", "Member"], ["Parameters", "Parameter"], ["LocalTags", "LocalTag"])
_STRUCTURES: Final = ("Structure", "StructureMember")  # in the stored values of a tag

type Attributes = Mapping[str, str]


class ExportedTag(NamedTuple):
    line: int  # 0 in an L5X file
    declared: Declaration  # with its whole address as its name; an alias has no type
    alias_for: str = ""
    has_radix: bool = False  # it is a number or a BOOL, or an array of them
    is_accessible: bool = True
    added: Mapping[str, str] | None = None  # the cells that a user has added to a CSV list


class _OpenType(NamedTuple):
    """A type whose element has not ended yet."""

    name: str
    level: int
    is_declared: bool  # or else a tag's stored values show it
    members: list[Declaration]


def is_l5x(text: str) -> bool:
    return text.lstrip().startswith("<") and f"<{ROOT}" in text[:10_000]


def read(parts: Iterable[bytes] | Iterable[str], types: Types) -> list[ExportedTag]:
    """Return the tags of a file that is given in parts, and add its types to ``types``. Raises TagError."""
    collector = _Collector(types)
    parser = DefusedXMLParser(target=collector, forbid_dtd=True)
    try:
        for part in parts:
            for at in range(0, len(part), _FED_AT_ONCE):
                collector.count_input(min(len(part) - at, _FED_AT_ONCE))
                parser.feed(part[at : at + _FED_AT_ONCE])
        parser.close()
    except TagError:
        raise
    except (ParseError, ValueError, LookupError) as error:
        raise TagError(f"this L5X file is damaged: {error}") from None
    return collector.tags


@final
class _Collector:
    """The parser calls ``start`` and ``end`` for each element.

    The types of modules and of built-in instructions are not declared, but the tags' stored values show their members.
    """

    def __init__(self, types: Types) -> None:
        self.tags: list[ExportedTag] = []
        self._types = types
        self._path: list[str] = []
        self._program = ""
        self._open_types: list[_OpenType] = []
        self._declarations = 0
        self._unparsed_bytes = 0  # since the parser has last called
        self._words: set[str] = set()
        self._kept_chars = 0

    def count_input(self, size: int) -> None:
        self._unparsed_bytes += size
        if self._unparsed_bytes > _MARKUP_BYTES_MAX:
            raise TagError(
                f"this L5X file is damaged: a tag or comment of its XML exceeds {_MARKUP_BYTES_MAX >> 20} MiB"
            )

    def data(self, text: str) -> None:
        self._unparsed_bytes = 0

    def start(self, element: str, attributes: Attributes) -> None:
        self._unparsed_bytes = 0
        if element not in self._words or not self._words.issuperset(attributes):
            self._count_words({element, *attributes} - self._words)
        self._path.append(element)
        place = self._path[1:]
        if len(place) > _LEVELS_MAX:
            raise TagError(f"this L5X file is damaged: it has more than {_LEVELS_MAX} levels")
        if self._open_types and self._is_member_of(self._open_types[-1]):
            self._add_member(self._open_types[-1], attributes)
        if place == _PROGRAM:
            self._program = f"{PROGRAM}{attributes.get('Name')}."
        elif place == _CONTROLLER_TAG:
            self._add_tag(attributes, "")
        elif place == _PROGRAM_TAG:
            self._add_tag(attributes, self._program)
        elif place[:-1] in (_USER_TYPES, _INSTRUCTIONS):
            self._open_types.append(_OpenType(attributes.get("Name", ""), len(self._path), True, []))
        elif element in _STRUCTURES and not self._types.knows(name := attributes.get("DataType", "")):
            self._open_types.append(_OpenType(name, len(self._path), False, []))

    def end(self, element: str) -> None:
        self._unparsed_bytes = 0
        if self._open_types and self._open_types[-1].level == len(self._path):
            ended = self._open_types.pop()
            self._count_kept([ended.name] if ended.members or ended.is_declared else [])
            is_user_type = self._path[1:-1] == _USER_TYPES
            if ended.members or is_user_type:  # a protected instruction shows no members
                self._types.define(ended.name, ended.members)
        self._path.pop()

    def _is_member_of(self, open_type: _OpenType) -> bool:
        below = self._path[open_type.level :]
        return below in _DECLARED_MEMBERS if open_type.is_declared else len(below) == 1

    def _add_member(self, open_type: _OpenType, attributes: Attributes) -> None:
        member = _declaration(attributes)
        is_alias = not member.type  # it repeats another member
        if attributes.get("Hidden") != "true" and _is_accessible(attributes) and not is_alias:
            self._count_declaration(member.name, member.type)
            open_type.members.append(member)

    def _add_tag(self, attributes: Attributes, prefix: str) -> None:
        declared, alias_for = _declaration(attributes, prefix), attributes.get("AliasFor", "")
        self._count_declaration(declared.name, declared.type, alias_for)
        self.tags.append(ExportedTag(0, declared, alias_for, "Radix" in attributes, _is_accessible(attributes)))

    def _count_words(self, words: set[str]) -> None:
        self._words |= words
        if len(self._words) > _WORDS_MAX:
            raise TagError(f"this L5X file is damaged: it has more than {_WORDS_MAX} kinds of elements and attributes")
        self._count_kept(words)

    def _count_kept(self, texts: Iterable[str]) -> None:
        self._kept_chars += sum(map(len, texts))
        if self._kept_chars > _KEPT_CHARS_MAX:
            raise TagError(f"its names have more than {_KEPT_CHARS_MAX >> 20} MiB: export single programs")

    def _count_declaration(self, *texts: str) -> None:
        self._count_kept(texts)
        self._declarations += 1
        if self._declarations > DECLARATIONS_MAX:
            raise TagError(f"it declares more than {DECLARATIONS_MAX} tags and members: export single programs")


def _is_accessible(attributes: Attributes) -> bool:
    return attributes.get("ExternalAccess") != "None" and attributes.get("Usage") != "InOut"


def _declaration(attributes: Attributes, prefix: str = "") -> Declaration:
    type_name = attributes.get("DataType", "")
    dimensions = dimensions_in(attributes.get("Dimensions") or attributes.get("Dimension") or "")
    return Declaration(prefix + attributes.get("Name", ""), BOOL if type_name == "BIT" else type_name, dimensions)
