"""Tell observed harm from a guess. Harm makes the health other than ``ok``, and a guess is only a note of doctor.

There are two kinds of harm: devices that share a series, and quality codes that are ignored. Each needs evidence from
the field's name and from its contents, so that a batch number or a percentage of good parts raises no alarm. If the
name leaves open what a label stands for, the readings must show that they belong to the label.
"""

import re
from collections.abc import Sequence
from statistics import fmean
from typing import Final

from gateway.manage.value_review.fields import (
    ASSET_WORDS,
    DEVICE_WORDS,
    LEAVES_MAX,
    THING_WORDS,
    Leaf,
    Parsed,
    readings_beside,
)
from gateway.values import roles
from gateway.values.roles import DEVICE, ID, NAME, QUALITY, words_of
from gateway.values.scalars import is_number

NUMBERING_WORDS: Final = frozenset("id uid uuid name no nr num number code tag label serial sn address addr".split())
_EQUIPMENT_WORDS: Final = frozenset(
    "probe thermometer thermocouple transmitter flowmeter analyser analyzer plc controller drive valve freezer fridge "
    "cooler furnace kiln mixer extruder station slave asset equipment channel".split()
)
_ACTUATOR_WORDS: Final = frozenset(
    "valve pump motor fan drive press robot conveyor compressor generator boiler chiller oven furnace mixer line "
    "controller plc battery charger inverter turbine".split()
)
_LASTING_WORDS: Final = (THING_WORDS | ASSET_WORDS | DEVICE_WORDS | _EQUIPMENT_WORDS) - {"target", "client", "vehicle"}
_CHOICE_WORDS: Final = frozenset("active current selected target next last previous lead duty standby".split())
_LOCATION_WORDS: Final = frozenset("location loc place area".split())
_RECEPTION_WORDS: Final = frozenset("rssi snr signal antenna ant phase reads count".split())  # a reader's, of a tag
_REPEATS_MIN: Final = 6  # with fewer further readings of known labels, chance could group them
_VARIANCE_RATIO: Final = 10  # of all readings, to the readings of one label
_READING_MAX: Final = 1e100  # so that its square is finite

_QUALITY_WORDS: Final = frozenset("quality qual qly qlty qc".split())
_VAGUE_QUALITY_WORDS: Final = frozenset("q status statuscode sts stat".split())  # also a flow, or a machine's state
_PLAIN_WORDS: Final = frozenset("opc opcua ua da data tag value code".split())  # unlike "air" or "link"
_DA_GOOD: Final = frozenset(["192", "216"])
_DA_FAILURES: Final = frozenset(str(code) for code in [*range(0, 36, 4), *range(64, 92, 4)])
_UA_FAILURE_NAME: Final = re.compile(r"(Bad|Uncertain)_?[A-Z]\w+")


def names_equipment(label: Leaf) -> bool:
    """Tell whether a key such as "sensor_id" or "meter" says which lasting thing a reading is from."""
    if len(label.words) > 1 and label.words[0] in _CHOICE_WORDS:  # "active_pump" is a state of one machine
        return False
    if label.role.kind == DEVICE or roles.plain(label.key) in DEVICE_WORDS:
        return True
    owners = _owners_of(label)
    if not owners:
        return False
    if owners[-1] in _ACTUATOR_WORDS and NUMBERING_WORDS.isdisjoint(label.words[-1:]):
        return any(char.isdigit() for char in str(label.content))  # unlike the state in "valve": "opening"
    return owners[-1] in _LASTING_WORDS


def may_name_equipment(label: Leaf) -> bool:
    """Tell whether a key such as "id" or "location" leaves open what it stands for: a sensor, or a passing carrier."""
    owners = _owners_of(label)
    return label.role.kind in (NAME, ID) or _LOCATION_WORDS.issuperset(owners)


def _owners_of(label: Leaf) -> list[str]:
    """Return the words that say whose id or name a label is."""
    owners = [word for word in label.words if word not in NUMBERING_WORDS]
    if not owners and label.path != label.key and not label.in_list:  # as in "pallet/id"
        return [word for word in words_of(label.path)[-2:] if word not in (*NUMBERING_WORDS, "data", "payload")]
    return owners


def is_id_or_name(label: Leaf) -> bool:
    return names_equipment(label) or may_name_equipment(label) or not NUMBERING_WORDS.isdisjoint(label.words[-1:])


def has_own_readings(label: Leaf, messages: Sequence[Parsed]) -> bool:
    """Tell whether some measurement differs much more between the contents of a label than within each."""
    by_name: dict[str, dict[str, list[float]]] = {}  # and by the label's content
    for parsed in messages:
        for leaf in parsed.leaves:
            if leaf.path == label.path:
                for name, number in _numbers_with(leaf, parsed):
                    by_name.setdefault(name, {}).setdefault(str(leaf.content), []).append(number)
    return any(_is_measured(name, label) and _are_apart(list(groups.values())) for name, groups in by_name.items())


def _numbers_with(label: Leaf, parsed: Parsed) -> list[tuple[str, float]]:
    """Return the numbers of a label's item in a list, or else of its whole message."""
    if label.in_list:
        fields = list(label.siblings.items())
    else:
        fields = [(value.name, value.value) for value in parsed.result.values[:LEAVES_MAX]]
    numbers = [(name, float(str(content))) for name, content in fields if is_number(content)]
    return [(name, number) for name, number in numbers if abs(number) < _READING_MAX]


def _is_measured(name: str, label: Leaf) -> bool:
    key = name.rpartition("/")[2]
    return key != label.key and not roles.is_identifier(key) and _RECEPTION_WORDS.isdisjoint(words_of(key))


def _are_apart(groups: list[list[float]]) -> bool:
    numbers = [number for group in groups for number in group]
    repeats = len(numbers) - len(groups)
    if repeats < _REPEATS_MIN or len(set(numbers)) == 1:
        return False
    variance_within = sum(map(_squared_deviations, groups)) / repeats
    return _squared_deviations(numbers) / (len(numbers) - 1) > _VARIANCE_RATIO * variance_within


def _squared_deviations(numbers: list[float]) -> float:
    mean = fmean(numbers)
    return sum((number - mean) ** 2 for number in numbers)


def may_be_quality(leaf: Leaf) -> bool:
    """Tell whether a field with the name of a quality is read as a value, beside readings that it could rate."""
    if not leaf.is_value or type(leaf.content) not in (int, str):
        return False
    words = [word for word in leaf.words if word not in _PLAIN_WORDS]
    if not words or words[-1] not in _QUALITY_WORDS | _VAGUE_QUALITY_WORDS:
        return False
    readings = readings_beside(leaf)
    if len(words) > 1:  # as "temp_quality" beside "temp"
        return any(words_of(reading) == words[:-1] for reading in readings)
    return bool(readings) or (leaf.is_beside_value() and leaf.role.kind != QUALITY)


def good_code_of(column: Sequence[Leaf]) -> str | None:
    """Return how a field spells good if it plainly holds OPC quality codes: "" for the usual way. Otherwise None.

    ``column`` has its occurrences in all messages.
    """
    spellings = {str(leaf.content) for leaf in column}
    if any(_UA_FAILURE_NAME.fullmatch(spelling) for spelling in spellings):
        return ""
    failures = spellings - {"0"}
    if failures and all(map(_is_ua_failure, failures)):
        return "0"
    if spellings.isdisjoint(_DA_GOOD) or not spellings <= _DA_GOOD | _DA_FAILURES:
        return None
    is_vague = _QUALITY_WORDS.isdisjoint(column[0].words)
    return None if is_vague and spellings <= _DA_GOOD else ""


def _is_ua_failure(spelling: str) -> bool:
    """An OPC UA status code has its severity in the highest bits, and no bits between its two halves."""
    is_code = spelling.isascii() and spelling.isdigit() and len(spelling) == 10
    return is_code and int(spelling) >> 28 in (4, 8) and int(spelling) & 0xF000 == 0
