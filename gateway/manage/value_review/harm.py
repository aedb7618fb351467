"""Tell observed harm from a guess. Harm makes the health other than ``ok``, and a guess is only a note of doctor.

There are two kinds of harm: devices that share a series, and quality codes that are ignored. Each needs evidence from
the field's name and from its contents, so that a batch number or a percentage of good parts raises no alarm.
"""

import re
from collections.abc import Sequence
from typing import Final

from gateway.manage.value_review.fields import ASSET_WORDS, DEVICE_WORDS, THING_WORDS, Leaf, readings_beside
from gateway.values import roles
from gateway.values.roles import DEVICE, ID, NAME, QUALITY, words_of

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

_QUALITY_WORDS: Final = frozenset("quality qual qly qlty qc".split())
_VAGUE_QUALITY_WORDS: Final = frozenset("q status statuscode sts stat".split())  # also a flow, or a machine's state
_PLAIN_WORDS: Final = frozenset("opc opcua ua da data tag value code".split())  # unlike "air" or "link"
_DA_GOOD: Final = frozenset(["192", "216"])
_DA_FAILURES: Final = frozenset(str(code) for code in [*range(0, 36, 4), *range(64, 92, 4)])
_UA_FAILURE_NAME: Final = re.compile(r"(Bad|Uncertain)_?[A-Z]\w+")


def names_equipment(label: Leaf) -> bool:
    """Tell whether a key such as "sensor_id", "meter" or "name" says which lasting thing a reading is from."""
    if len(label.words) > 1 and label.words[0] in _CHOICE_WORDS:  # "active_pump" is a state of one machine
        return False
    owners = [word for word in label.words if word not in NUMBERING_WORDS]
    if not owners and label.path != label.key and not label.in_list:  # as in "pallet/id"
        owners = [word for word in words_of(label.path)[-2:] if word not in (*NUMBERING_WORDS, "data", "payload")]
    if label.role.kind == DEVICE or roles.plain(label.key) in DEVICE_WORDS or not owners:
        return True
    if owners[-1] in _ACTUATOR_WORDS and NUMBERING_WORDS.isdisjoint(label.words[-1:]):
        return any(char.isdigit() for char in str(label.content))  # unlike the state in "valve": "opening"
    return label.role.kind in (NAME, ID) or owners[-1] in _LASTING_WORDS


def is_id_or_name(label: Leaf) -> bool:
    return names_equipment(label) or not NUMBERING_WORDS.isdisjoint(label.words[-1:])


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
