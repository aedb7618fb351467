"""Find the fields that are new in each message: its id, a counter or a time.

In a name, such a field would start a series with each message. Several messages show whether a field's content
returns. Where it does not, there may still be more devices than messages, so its key and its spelling decide.
"""

import re
from itertools import pairwise
from typing import Final

from gateway.common.base.value_options import Options
from gateway.manage.value_review.fields import ASSET_WORDS, DEVICE_WORDS, THING_WORDS, TIME_WORDS, Leaf, Parsed
from gateway.values import roles
from gateway.values.roles import DEVICE, TIME, words_of

_UNREPEATED_MESSAGES_MIN: Final = 6  # from which a label that has never returned counts as transient
_STEP_MAX: Final = 100  # of a counter; the numbers of two devices also rise half of the time
_TURN_MAX: Final = 64  # numbers that rise further before they start again are a counter's, and not those of devices
_MESSAGES_PER_REPEAT: Final = 16  # rarer repeats of a random id are chance
_SERIAL_NUMBER_MIN: Final = 100_000  # a smaller "serial" more likely counts the messages
_MESSAGE_WORDS: Final = frozenset(
    "message msg event request req correlation trace transaction txn record rec row sample packet frame "
    "seq sequence".split()
)
_WORK_WORDS: Final = frozenset("order job lot batch part piece workpiece pallet barcode vin cycle session".split())
_COUNTER_WORDS: Final = frozenset("seq seqno sequence counter count cnt nonce mid".split())
_NUMBERING_WORDS: Final = frozenset("id uid uuid guid no nr num number index idx serial sn ref".split())
_TAG_WORDS: Final = frozenset("tag point datapoint variable property metric channel signal asset equipment".split())
_OWNER_WORDS: Final = (THING_WORDS | ASSET_WORDS | DEVICE_WORDS | _TAG_WORDS) - _NUMBERING_WORDS
# Unlike a serial number, a cell or a panel, these are no product that passes a station.
_LASTING_WORDS: Final = (THING_WORDS | _TAG_WORDS | DEVICE_WORDS) - {"serial", "serialnumber", "sn", "module"}
_LABEL_WORDS: Final = frozenset("name label key param parameter address addr obis oid".split())
_GENERATED: Final = re.compile(
    r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"  # a UUID
    r"|^(?=(?:\D*\d){4})[0-9A-Za-z]{24,}$"  # a hash or a random id
    r"|\d\d-\d\d[T ]\d\d:\d\d|^\d\d:\d\d:\d\d(?:\.\d+)?$"  # a time
    r"|(?<![0-9A-Za-z])(?:1[7-9]|2[01])\d{8}(?:\d{3}){0,3}(?![0-9A-Za-z])"  # Unix time
)
_COUNT: Final = re.compile(r"(\d{1,20})|[A-Za-z]{1,20}[-_](\d{5,20})", re.ASCII)  # "m-104711", but not "press-2"


def mark_transient(messages: list[Parsed], options: Options) -> None:
    """Set ``is_transient`` and ``never_returns`` of all fields. The messages are in the order of their arrival."""
    distinct = {parsed.message.payload: parsed for parsed in messages}  # a duplicate repeats even its id
    fields: dict[str, dict[bytes, list[Leaf]]] = {}  # by path and payload
    for payload, parsed in distinct.items():
        for leaf in parsed.leaves:
            if type(leaf.content) in (int, str):
                fields.setdefault(leaf.path, {}).setdefault(payload, []).append(leaf)
    paths = {path for path, columns in fields.items() if _is_transient(list(columns.values()), options)}
    changing = {path for path, columns in fields.items() if _never_returns(list(columns.values()))}
    for parsed in messages:
        for leaf in parsed.leaves:
            leaf.is_transient = leaf.path in paths
            leaf.never_returns = leaf.path in changing


def looks_generated(label: str) -> bool:
    return _GENERATED.search(label[:200]) is not None


def _is_transient(columns: list[list[Leaf]], options: Options) -> bool:
    """``columns`` has one field's occurrences in each message."""
    first = columns[0][0]
    last_word = first.words[-1] if first.words else ""
    is_numbering = last_word in _NUMBERING_WORDS
    if first.role.kind == TIME or last_word in _COUNTER_WORDS or roles.plain(first.key) in roles.MESSAGE_IDS:
        return True
    if is_numbering and not _MESSAGE_WORDS.isdisjoint(first.words[-2:]):
        return True
    if _names_work(first) and not _count_comebacks(columns):
        return True
    if _has_owner(first, _OWNER_WORDS):
        return False
    if is_numbering and all(_numbers_samples(column, options) for column in columns):
        return True
    if _repeats(columns):
        return is_numbering and _wraps_around(columns)
    if looks_generated(str(first.content)):
        return True
    if len(columns) == 1:
        is_small = type(first.content) is int and first.content < _SERIAL_NUMBER_MIN
        return is_small and last_word in ("serial", "sn") and not first.in_list
    leaves = [leaf for column in columns for leaf in column]
    return is_numbering and (_counts(leaves) or len(columns) >= _UNREPEATED_MESSAGES_MIN)


def _names_work(leaf: Leaf) -> bool:
    """Tell whether a key such as "lot" or "partSerialNo" identifies the work in hand, which may stay for hours."""
    words = [word for word in leaf.words if word not in _NUMBERING_WORDS]
    return not leaf.in_list and not _WORK_WORDS.isdisjoint(words[-1:])


def _never_returns(columns: list[list[Leaf]]) -> bool:
    first = columns[0][0]
    contents = {frozenset(leaf.content for leaf in column) for column in columns}
    if len(contents) < _UNREPEATED_MESSAGES_MIN or _count_comebacks(columns) > len(columns) // _MESSAGES_PER_REPEAT:
        return False
    is_label = first.role.kind == roles.NAME or not _LABEL_WORDS.isdisjoint(first.words[-1:])
    return not is_label and not _has_owner(first, _LASTING_WORDS)


def _count_comebacks(columns: list[list[Leaf]]) -> int:
    """Count the messages with a label that was seen earlier, but not in the message before."""
    seen: set[str] = set()
    previous: set[str] = set()
    count = 0
    for column in columns:
        labels = {str(leaf.content) for leaf in column}
        if not seen.isdisjoint(labels - previous):
            count += 1
        seen.update(labels)
        previous = labels
    return count


def _wraps_around(columns: list[list[Leaf]]) -> bool:
    """Tell whether a number repeats only because it is a counter that overflows or restarts."""
    numbers = [column[0].content for column in columns if len(column) == 1 and type(column[0].content) is int]
    if len(numbers) <= _UNREPEATED_MESSAGES_MIN or max(numbers) - min(numbers) <= _TURN_MAX:
        return False
    steps = [later - earlier for earlier, later in pairwise(numbers)][-_UNREPEATED_MESSAGES_MIN:]
    return steps.count(1) >= len(steps) - 1


def _has_owner(leaf: Leaf, owners: frozenset[str]) -> bool:
    """Tell whether a key such as "device/uuid" or "tagId" says which lasting thing it identifies."""
    is_bare_id = leaf.role.kind == roles.NAME or roles.plain(leaf.key) in _NUMBERING_WORDS
    words = [word.removesuffix("s") for word in words_of(leaf.path if is_bare_id else leaf.key)[-2:]]
    return leaf.role.kind == DEVICE or not owners.isdisjoint([*words, roles.plain(leaf.key)])


def _repeats(columns: list[list[Leaf]]) -> bool:
    """Tell whether messages have the same label, more often than by chance."""
    count = 0
    seen: set[str] = set()
    for column in columns:
        labels = {str(leaf.content) for leaf in column}
        if not seen.isdisjoint(labels):
            count += 1
        seen.update(labels)
    return count > len(columns) // _MESSAGES_PER_REPEAT


def _counts(leaves: list[Leaf]) -> bool:
    """Tell whether the contents rise in small steps."""
    numbers: list[int] = []
    for leaf in leaves:
        found = _COUNT.fullmatch(str(leaf.content))
        if found is None:
            return False
        numbers.append(int(found[1] or found[2]))
    return numbers == sorted(set(numbers)) and numbers[-1] - numbers[0] <= _STEP_MAX * len(numbers)


def _numbers_samples(column: list[Leaf], options: Options) -> bool:
    """Tell whether a field counts the items of a list, up or down, and each item has a time of its own."""
    times: set[str] = set()
    for leaf in column:
        keys = [key for key in leaf.siblings if key == options.time_field or _is_time_key(key)]
        if not keys or not leaf.in_list:
            return False
        times.add(str([leaf.siblings[key] for key in keys]))
    return len(times) == len(column) and (_counts(column) or _counts(list(reversed(column))))


def _is_time_key(key: str) -> bool:
    return roles.usual_role(key).kind == TIME or not TIME_WORDS.isdisjoint(words_of(key))
