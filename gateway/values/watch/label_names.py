"""Tell from a field's name how likely it is a *label*: a field that tells apart the devices on one topic."""

import re
from typing import Final

from gateway.values.roles import plain, words_of

# The kinds of fields, from the least to the most telling
NO_LABEL: Final = 0
PART: Final = 1  # "barcode" names what passes the device
POSSIBLE: Final = 2  # only its behaviour can make it a label
SERIAL: Final = 3  # the text in "serial" is that of a device or of a part
VAGUE: Final = 4  # "id" may as well count the messages
HUB: Final = 5  # "logger_id" names equipment, which may report for other equipment
EQUIPMENT: Final = 6

_SERIALS: Final = frozenset(["serial", "sn"])
_NUMBERING: Final = _SERIALS | frozenset("id uid name no nr num number address addr idx tag".split())
_SPELLED_OUT: Final = (
    dict.fromkeys("mac macaddress hostname devicecode unitid".split(), HUB)
    | dict.fromkeys("imei eui deveui machinecode equipmentcode assetcode metercode".split(), EQUIPMENT)
    | dict.fromkeys("barcode datamatrix qrcode partcode productcode".split(), PART)
    | {"unit": VAGUE, "devaddr": NO_LABEL}  # the latter is a radio address, which changes at each join
)
_HUBS: Final = frozenset("device dev node logger thing plc controller collection writer".split())
_INSTRUMENTS: Final = _HUBS | frozenset("machine sensor meter probe camera slave asset equipment inverter".split())
_PRODUCTS: Final = frozenset(  # they are equipment, but their serial number is also that of a part
    "drive tank silo pump motor fan boiler chiller compressor oven press robot conveyor turbine generator spindle "
    "valve freezer furnace mixer extruder cabinet transformer feeder breaker kiln dryer heater cooler fridge well "
    "scale agv vehicle charger".split()
)
_PLACES: Final = frozenset("group site building room zone line station host sender item point".split())
_ROUTES: Final = frozenset("port channel ch slot phase axis index type".split())
_PARTS: Final = frozenset("part workpiece piece product package pack box carton bottle barcode dmc epc vin".split())
_STATES: Final = frozenset(
    "state status mode result quality event action reason error alarm fault message msg text step order job task "
    "batch lot recipe program tool carrier pallet operator user".split()
)
_CHOICES: Final = frozenset("active current selected target next last previous lead duty standby".split())
_RECEPTION: Final = re.compile(r"rssi|snr|signal|antenna|rx_?(?:info|meta)|wifi|(?:gateway|hotspot)s?/", re.IGNORECASE)


def kind_of(name: str, is_text: bool) -> int:
    """``is_text`` is False for a field with a whole number, which most often is a reading."""
    folder, _, key = name.rpartition("/")
    words = words_of(key)
    is_no_label = not words or key.startswith("_") or key[-1].isdigit()  # "_id" is a record's, "sensor1" a reading
    if is_no_label or words[0] in _CHOICES or is_about_reception(name):
        return NO_LABEL
    if plain(key) in _SPELLED_OUT:
        return _SPELLED_OUT[plain(key)]
    if words[-1] in _NUMBERING:
        return _kind_of_numbering(words, folder.rpartition("/")[2], is_text)
    if words[-1] in _PARTS and is_text:
        return PART
    if words[-1] in _STATES:
        return NO_LABEL
    if len(words) == 1 and (words[0] in _INSTRUMENTS or words[0] in _PLACES):
        return VAGUE if is_text else POSSIBLE
    return POSSIBLE if is_text or words[-1] in _ROUTES else NO_LABEL


def _kind_of_numbering(words: list[str], parent: str, is_text: bool) -> int:
    """Judge a key such as "meter_id" by what it numbers. For a mere "id", the key of its object says that."""
    nouns = [word for word in words if word not in _NUMBERING]
    noun = (nouns or words_of(parent) or [""])[-1]
    if noun in _STATES:
        return NO_LABEL
    if noun in _PARTS:
        return PART
    if noun in _INSTRUMENTS or (noun in _PRODUCTS and _SERIALS.isdisjoint(words)):
        return HUB if noun in _HUBS else EQUIPMENT
    if is_text and not _SERIALS.isdisjoint(words):
        return SERIAL
    is_mere_id = not nouns and not parent.isdigit()  # the id of a list's first item is often that of an alarm
    return VAGUE if is_mere_id or noun in _PLACES else POSSIBLE


def is_about_reception(name: str) -> bool:
    """Tell whether a value describes the radio link, and so follows the receiver rather than the device."""
    return _RECEPTION.search(name) is not None
