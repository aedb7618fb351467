"""Which admitted line a message is from, and by which rules that line reads it (docs/design/lines.md).

A line sends its reading options and tags along with each message that has any. The central gateway adds the line's
*mark*, and stores both with the message. So every delivery, resend and export gives the line's own rows.
"""

import json
from decimal import Decimal
from typing import Final, final
from zlib import compress, decompressobj
from zlib import error as zlib_error

from gateway.common.base.source_tags import TagRule, TopicTags
from gateway.common.base.value_options import DEFAULTS, Options

RELAYED_BY: Final = ":"  # in "plant:line-4", the name of a line behind an admitted gateway; no login has it
RULES_BYTES_MAX: Final = 16_777_216  # unpacked
_CACHED_MAX: Final = 1024
_NO_SETTINGS: Final = ("zone", "hints")


@final
class LineMark:
    """``name`` is the ``gateway`` of the message's rows.

    A line that ``sends_rules`` decides how its messages are read, and ends its own series. The destinations in
    ``kept_by`` have had the message's series since before lines had names, and read it as any other.
    """

    def __init__(self, name: str, sends_rules: bool, kept_by: list[str]) -> None:
        self.name = name
        self.sends_rules = sends_rules
        self.kept_by = kept_by

    def pack(self) -> bytes:
        return json.dumps([self.name, int(self.sends_rules), *self.kept_by], separators=(",", ":")).encode()


_marks: Final[dict[bytes, LineMark]] = {}


def unpack_mark(packed: bytes) -> LineMark | None:
    """Anything invalid counts as no mark."""
    if len(packed) == 0:
        return None
    mark = _marks.get(packed)
    if mark is None:
        try:
            name, sends_rules, *kept_by = json.loads(packed)
        except ValueError, TypeError, RecursionError:
            return None
        if len(_marks) >= _CACHED_MAX:
            _marks.clear()
        mark = _marks[packed] = LineMark(str(name), bool(sends_rules), [str(receiver) for receiver in kept_by])
    return mark


def mark_for(packed: bytes, receiver: str) -> LineMark | None:
    """Return the mark, if it applies to the destination with this ``Stamp.receiver``."""
    mark = unpack_mark(packed)
    return None if mark is None or receiver in mark.kept_by else mark


def pack_rules(topic: str, options: Options, tags: TopicTags | None, rules: list[TagRule]) -> bytes:
    """``rules`` are those of the ``tags`` that a message on the topic needs. Return b"" if all are the defaults."""
    record: dict[str, object] = {}
    chosen = {key: value for key, value in options._asdict().items() if value and key not in _NO_SETTINGS}
    if chosen:
        record["options"] = chosen
    if tags is not None and tags.is_moved:
        record["moved"] = [topic, tags.topic]
    if rules:
        record["tags"] = [rule.cells() for rule in rules]
    return compress(json.dumps(record, separators=(",", ":")).encode()) if record else b""


def unpack_rules(packed: bytes, topic: str) -> tuple[Options, TopicTags | None]:
    """Return the options without their ``zone``, and the tags for the topic that the message has here.

    Raises ValueError. An option of a later release is skipped.
    """
    try:
        record = json.loads(decompressobj().decompress(packed, RULES_BYTES_MAX))
        defaults = DEFAULTS._asdict()
        given = {key: value for key, value in record.get("options", {}).items() if key in defaults}
        if any(key in _NO_SETTINGS or type(value) is not type(defaults[key]) for key, value in given.items()):
            raise ValueError("an option has the wrong type")
        rules = {rule.address: rule for rule in [_rule_of(cells) for cells in record.get("tags", [])]}
        sent_on, stored_under = record.get("moved", (topic, topic))
        prefix = topic.removesuffix(sent_on) if topic.endswith(sent_on) else ""  # which the uplink has added
        is_moved = "moved" in record
        tags = TopicTags(prefix + stored_under, is_moved, rules) if rules or is_moved else None
        return DEFAULTS._replace(**given), tags
    except (zlib_error, TypeError, AttributeError, LookupError, ArithmeticError, RecursionError) as error:
        raise ValueError(str(error)) from None


def _rule_of(cells: list[str]) -> TagRule:
    name, address, scale, offset, unit, stored = [str(cell) for cell in cells[:6]]
    factors = [Decimal(scale), Decimal(offset)]
    if any(not factor.is_finite() or abs(factor.adjusted()) > 400 for factor in factors):
        raise ValueError("a scale is out of range")
    return TagRule(name, address, "", factors[0], factors[1], unit, stored == "1")
