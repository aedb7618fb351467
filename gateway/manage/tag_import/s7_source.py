"""Turn the data blocks of a source into tags. A source has no offsets, so they are computed from its types."""

from collections.abc import Sequence
from typing import final

from gateway.common.errors import reraised
from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.tag_table import TAGS_MAX, Tag, TagError
from gateway.manage.tag_import import s7_layout, s7_syntax
from gateway.manage.tag_import.account import NOTE, UNREADABLE, Account, LimitError, require_room
from gateway.manage.tag_import.answers import Answers, meaning_of, parse_types
from gateway.manage.tag_import.s7_layout import Shape, block_number
from gateway.manage.tag_import.s7_syntax import DATA_BLOCK, TYPE, Block, Declaration


@final
class UserTypes:
    """The user types of a source and of the user's other files. Each is laid out once."""

    def __init__(self, blocks: Sequence[Block], answers: Answers) -> None:
        with reraised(TagError, as_=TagError, about="--udt"):
            others = s7_syntax.parse(answers.udts)
        self._members = {block.name.lower(): block.members for block in (*others, *blocks) if block.kind == TYPE}
        self._meanings = parse_types(answers.types)
        self._shapes: dict[str, Shape] = {}
        self._failures: dict[str, str] = {}

    def members_of(self, name: str) -> tuple[Declaration, ...]:
        return self._members.get(name.strip('"').lower(), ())

    def shape_of(self, declaration: Declaration, depth: int = 0) -> Shape:
        """Raises TagError."""
        if declaration.type:
            shape = self._named(declaration.type, depth)
        else:
            shape = self._structure(declaration.members, depth)
        return shape if declaration.bounds is None else s7_layout.array(declaration.bounds, shape)

    def _named(self, name: str, depth: int) -> Shape:
        if shape := s7_layout.elementary(name):
            return shape
        key = name.strip('"').lower()
        if key not in self._members:
            meaning = meaning_of(key, self._meanings)
            if meaning.type != key and not meaning.scale and (shape := s7_layout.elementary(meaning.type)):
                return shape
            raise TagError(f"the type {name} is not defined: generate a source with dependent blocks, or give --udt")
        if key in self._failures:
            raise TagError(self._failures[key])
        if key not in self._shapes:
            try:
                self._shapes[key] = self._structure(self._members[key], depth)
            except TagError as error:
                self._failures[key] = str(error)
                raise
        return self._shapes[key]

    def _structure(self, members: Sequence[Declaration], depth: int) -> Shape:
        inner = s7_layout.deeper(depth)
        return s7_layout.structure([(member.name, self.shape_of(member, inner)) for member in members])


def read(text: str, answers: Answers, account: Account) -> None:
    """Raises TagError."""
    blocks = s7_syntax.parse(text)
    types = UserTypes(blocks, answers)
    data_blocks = [block for block in blocks if block.kind == DATA_BLOCK]
    if not data_blocks:
        raise TagError("this source has no data block: load a block's source instead, and give its types with --udt")
    numbers = _numbers(answers.table, data_blocks)
    for block in blocks:
        if block.kind not in (DATA_BLOCK, TYPE):
            account.remark_on_line(NOTE, block.line, block.name, "left out, as program code")
    for block in data_blocks:
        with account.reading(block.line, block.name):
            if block.is_optimised:
                raise TagError(s7_layout.OPTIMISED)
            members = block.members or types.members_of(block.based_on)
            if not members:
                raise TagError(
                    "the source lacks its members: give the block's type with --udt, "
                    "or copy an instance's table, with the offsets, from TIA Portal"
                )
            number = numbers.get(block.name.lower()) or block_number(block.name)
            if number is None and len(data_blocks) > 1:
                raise TagError(f"the source lacks the block's number: give it, as in --table '{block.name}=DB5,...'")
            if number is None:
                account.ask("the source lacks the block's number: give it, as in --table DB5")
            _read_block(members, f"{block.name}." if len(data_blocks) > 1 else "", number or 0, types, account)


def _numbers(table: str, blocks: Sequence[Block]) -> dict[str, int]:
    """Read ``DB5`` or ``NAME=DB5,...``."""
    names = {block.name.lower() for block in blocks}
    if len(names) < len(blocks):
        raise TagError("two data blocks have the same name")
    numbers: dict[str, int] = {}
    for part in table.split(",") if table else ():
        name, _, cell = part.rpartition("=")
        if not name and len(blocks) == 1:
            name = blocks[0].name
        name, number = name.strip(' "').lower(), block_number(cell)
        if name not in names or not number or number in numbers.values():
            listed = ", ".join(block.name for block in blocks[:50])
            raise TagError(f"table {part}: expected NAME=DB5,... with different numbers for the blocks {listed}")
        numbers[name] = number
    return numbers


def _read_block(members: Sequence[Declaration], prefix: str, number: int, types: UserTypes, account: Account) -> None:
    end = 0
    unknown = ""  # the first member without a known size
    for member in members:
        name = prefix + member.name
        try:
            shape = types.shape_of(member)
        except LimitError:
            raise
        except TagError as error:
            account.remark_on_line(UNREADABLE, member.line, name, str(error))
            unknown = unknown or name
            continue
        start = shape.start_after(end)
        end = start + shape.bits
        with account.reading(member.line, name):
            if unknown:
                raise TagError(f"its offset depends on the size of {unknown}")
            require_room(shape.values, TAGS_MAX - len(account.entries))
            for leaf in s7_layout.leaves(name, start, shape):
                address = s7_layout.address_of(s7_tags.DATA_BLOCK, number, leaf.offset)
                account.add(member.line, Tag(leaf.name, address, type=leaf.shape.type))
