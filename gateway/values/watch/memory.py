"""What the watch remembers of one topic. ``stored`` says which parts outlive a restart."""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.common.base.hints import NO_HINTS, Hints
from gateway.values.clocks.device_clock import DeviceClock
from gateway.values.failures import rating_in
from gateway.values.hinted import object_of
from gateway.values.quoted_numbers import IDENTIFIER, kind_of_texts
from gateway.values.roles import CACHED_KEYS_MAX, words_of
from gateway.values.watch.label_names import NO_LABEL, is_about_reception, kind_of
from gateway.values.watch.turns import Identifier, Turns
from gateway.values.watch.vague_labels import VagueLabel

SERIES_MAX: Final = 4096  # of one topic
LABELS_MAX: Final = 256  # that are vague
NAME_CHARS_MAX: Final = 256  # a longer name is not followed
ERROR_ENDING: Final = "_error"  # of a field that may come in place of its reading

# Estimates of RAM
_TOPIC_BYTES: Final = 850
_SERIES_BYTES: Final = 180
_CLOCK_BYTES: Final = 700
_LABEL_BYTES: Final = 700
_CONTENT_BYTES: Final = 150
_SIGHTING_BYTES: Final = 1200

# How far a memory may grow, given the size of all
ROOM: Final = 0
LITTLE_ROOM: Final = 1  # only for the series that say something about others
NO_ROOM: Final = 2

# What a series has held
TEXTS: Final = 0
NUMBERS: Final = 1
HEX_CODES: Final = 2

_DATING: Final = frozenset("created measured captured reported recorded seen updated time timestamp ts unix".split())
_ABOUT_MESSAGE: Final = frozenset("seq sequence fcnt cnt msg message uptime timestamp ts".split())
_OTHER_TIMES: Final = frozenset("start end stop boot next due since until cycle run up".split())


@mypyc_attr(acyclic=True)
@final
class Traits:
    """What a value's name suggests."""

    def __init__(self, name: str) -> None:
        words = words_of(name.rpartition("/")[2])
        rating = rating_in(name)
        self.may_hold_codes: bool = rating is not None and rating.may_hold_da_codes
        self.text_kind: int = kind_of(name, True) if len(name) <= NAME_CHARS_MAX else NO_LABEL  # as a label
        self.number_kind: int = kind_of(name, False) if self.text_kind != NO_LABEL else NO_LABEL
        self.may_date: bool = not _DATING.isdisjoint(words) and _OTHER_TIMES.isdisjoint(words)
        is_about_message = not _ABOUT_MESSAGE.isdisjoint(words) or is_about_reception(name)
        self.is_measurement: bool = kind_of_texts(name) != IDENTIFIER and not is_about_message
        # Its numbers say something about the other values.
        self.is_notable: bool = self.may_hold_codes or self.may_date


_traits: Final[dict[str, Traits]] = {}


def traits_of(name: str) -> Traits:
    traits = _traits.get(name)
    if traits is None:
        if len(_traits) >= CACHED_KEYS_MAX:
            _traits.clear()
        traits = _traits[name] = Traits(name)
    return traits


@mypyc_attr(acyclic=True)
@final
class Series:
    def __init__(self, traits: Traits) -> None:
        self.traits = traits
        self.holds: int = TEXTS
        self.login: str = ""  # the first that has sent it
        self.address_at: int = 0  # where its name goes on after the prefix; 0 if it has none
        self.element_at: int = 0  # as in ``Value``
        self.is_ended: bool = False  # by the split of its topic, or with its element
        self.has_device_in_name: bool = False  # as the payload gives it
        # fields.py
        self.is_regular: bool = False  # the present run has it, and is regular
        self.repeats: i64 = 0  # how often it was seen unchanged
        self.last_checksum: i64 = 0

    def is_shared(self) -> bool:
        return not self.address_at and not self.has_device_in_name


@mypyc_attr(acyclic=True)
@final
class Run:
    """The latest messages that have the same fields, and the regular fields that they lack. Times are UTC ms."""

    def __init__(self) -> None:
        self.shape: i64 = 0  # see ``View.shape``
        self.messages: i64 = 0
        self.first: i64 = 0
        self.last: i64 = 0
        self.is_regular: bool = False
        self.compared_from: i64 = 0  # the number of the next message whose values are compared
        self.missing: list[str] = []
        self.missing_from: i64 = 0  # so many messages
        self.overdue_at: i64 = 0
        self.still_repeats: bool = False  # a regular number has come unchanged while the others were missing


@final
class Memory:
    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.heard: int = 0  # UTC ms
        self.saved_heard: int = 0
        self.is_unsaved: bool = False
        self.saved_series: int = 0  # their number
        self.counted_bytes: int = 0
        self.room: int = ROOM
        self.hints: Hints = NO_HINTS  # of the last message, which the next one probably shares
        self.packed: bytes = b""
        # contents.py
        self.series: dict[str, Series] = {}
        self.knows_all_series: bool = True  # of the last message
        self.codes: dict[str, bool] = {}  # by a rating's key: it has shown a good OPC DA code, and no other number
        self.words_since: dict[str, int] = {}  # the series of numbers whose last value was a word
        self.has_hex_codes: bool = False
        self.edition: object = object()  # is replaced when a series turns to numbers, so that plans are seen anew
        # counters.py
        self.last_payload: bytes = b""
        # fields.py
        self.run = Run()
        # senders.py
        self.apart_by: str = ""  # the field that is proven to tell the devices apart
        self.is_apart_by_login: bool = False
        self.has_plain_series: bool = True  # those without a prefix have not been ended
        self.identifiers: dict[str, Identifier] = {}  # by name
        self.logins: Identifier | None = None
        self.labels: dict[str, VagueLabel] = {}  # all others
        self.question: str | None = None  # see ``Watch.questions``
        self.is_split_judged: bool = False
        self._label_bytes: int = 0
        # elements.py
        self.listed_shape: int = 0  # of the last message that had lists
        # dating.py
        self.clocks: dict[str, DeviceClock] = {}
        self.last_data_time: int = 0  # of a Sparkplug node
        self.first_topic_of_time: str = ""  # other topics may share that time, as the devices of one scan do
        self.date_field: str = ""  # a date that the reader stores as a value, such as "created_at"
        self.ignores_date_fields: bool = False
        self.uptime: int = 0  # the last number of a time field that counts from the device's start
        self.saved_uptime: int = 0
        self._name_chars: int = len(topic)

    def is_split(self) -> bool:
        return self.is_apart_by_login or self.apart_by != ""

    def note_change_of(self, label: Turns) -> None:
        if label.is_unsaved:
            label.is_unsaved, self.is_unsaved = False, True

    def only_clock(self) -> DeviceClock:
        if "" not in self.clocks:
            self.clocks[""] = DeviceClock()
        return self.clocks[""]

    def note_clock(self, clock: DeviceClock) -> None:
        if clock.offsets.is_unsaved:
            clock.offsets.is_unsaved, self.is_unsaved = False, True

    def count_labels(self) -> None:
        """Call this after the labels have changed."""
        self.question, self._label_bytes = None, 0
        finest = (False, -1)
        for identifier in [*self.identifiers.values(), self.logins]:
            if identifier is not None:
                self._label_bytes += _LABEL_BYTES + _CONTENT_BYTES * (len(identifier.known) + len(identifier.guests))
        for name, label in self.labels.items():
            self._label_bytes += _LABEL_BYTES + _SIGHTING_BYTES * (len(label.sightings) - 1)
            if label.is_likely and (label.is_telling, label.devices()) > finest:
                finest = (label.is_telling, label.devices())
                key = name.rpartition("/")[2]  # it applies in each object that has it
                self.question = key if object_of(name) and key not in self.series else name

    def add_series(self, name: str) -> Series | None:
        """Return None if there is no room for it."""
        if len(self.series) >= SERIES_MAX or len(name) > NAME_CHARS_MAX or self.room == NO_ROOM:
            return None
        traits = traits_of(name)
        if self.room == LITTLE_ROOM and len(self.series) > 0 and not traits.is_notable:
            return None
        series = self.series[name] = Series(traits)
        self._name_chars += len(name)
        return series

    def forget_series(self, names: list[str]) -> None:
        for name in names:
            del self.series[name]
            self._name_chars -= len(name)
        if names:
            self.edition, self.is_unsaved = object(), True

    def rejoin(self) -> None:
        """Forget a split, once the user has said that there is one device."""
        self.apart_by, self.is_apart_by_login, self.has_plain_series = "", False, True
        self.forget_series(list(self.series))
        self.is_unsaved = True

    def size(self) -> int:
        """Estimate its bytes of RAM."""
        size = _TOPIC_BYTES + self._name_chars + _SERIES_BYTES * len(self.series) + _CLOCK_BYTES * len(self.clocks)
        size += _SERIES_BYTES * (len(self.codes) + len(self.words_since))
        return size + 2 * len(self.packed) + len(self.last_payload) + self._label_bytes
