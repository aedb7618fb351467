"""Try the options of a doubt on a topic's messages, and withdraw those that do harm."""

from typing import Any, Final, NamedTuple, final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.manage.value_review.dates import as_utc, has_device_time
from gateway.manage.value_review.fields import LEAVES_MAX, Parsed
from gateway.manage.value_review.qualities import is_good_status_byte, ratings_in
from gateway.manage.value_review.transient import looks_generated
from gateway.values.doubts import TURNS_BAD, Doubt
from gateway.values.model import GOOD, Result, Value
from gateway.values.quoted_numbers import RAW, is_hex_code, kind_of_texts
from gateway.values.reader import read
from gateway.values.scalars import (
    NO_QUALITY,
    is_marker,
    is_number,
    quality_of,
)

UNREADABLE: Final = "make a message unreadable"
NEW_SERIES: Final = "start a new series with each message"
LOSES_TIMES: Final = "discard good times of the device"
ONE_TIME: Final = "give different readings the same time"
HEX_AS_DECIMAL: Final = "read hexadecimal codes as decimal numbers"
FAR_TIME: Final = "date readings far from their arrival"

_STANDING_MS: Final = 2000  # a clock may count whole seconds, and a message may be delayed
_NEAR_MS: Final = 86_400_000  # the zone of a time may be unknown


class _Redated(NamedTuple):
    """A value that gets its time from a suggested field."""

    value: Value
    arrived: int


@final
class Trial:
    def __init__(self, topic: str, messages: list[Parsed], options: Options) -> None:
        self.topic = topic
        self.messages = messages
        self.options = options
        self._accepted: dict[str, str | bool] = {}

    def check(self, doubt: Doubt) -> None:
        """Try its options alone, and with those of the earlier doubts, since a user may apply either."""
        options = self.options_with(doubt.options)
        if options == self.options:
            return
        doubt.harm = self.harm_of(options, self.results_with(options))
        together = self.options_with(self._accepted | doubt.options)
        if not doubt.harm and together != options:
            doubt.harm = self.harm_of(together, self.results_with(together))
        if doubt.harm == TURNS_BAD:  # only the user knows what the codes mean
            doubt.options = {option: "" for option in [*doubt.options, "good_quality"] if "quality" in option}
        elif doubt.harm:
            doubt.options = {}
        else:
            self._accepted.update(doubt.options)

    def options_with(self, suggested: dict[str, str | bool]) -> Options:
        """Add the options that have a value. UTC stands in for a zone that only the user knows."""
        known: dict[str, Any] = {option: value for option, value in suggested.items() if value}
        if known and "time_zone" in suggested:
            known["zone"] = as_utc
        return self.options._replace(**known)

    def results_with(self, options: Options) -> list[Result]:
        messages = [parsed.message for parsed in self.messages]
        return [read(self.topic, each.payload, each.arrived, each.synchronised, options) for each in messages]

    def harm_of(self, options: Options, results: list[Result]) -> str:
        """Return what the options make worse, or ""."""
        for before, after in zip(self.messages, results, strict=True):
            if after.error:
                return UNREADABLE
            if self._has_transient_name(before, after, options):
                return NEW_SERIES
            if _has_turned_bad(before.result, after) and not self._are_failures_stated(options):
                return TURNS_BAD
            if has_device_time(before.result) and not has_device_time(after):
                return LOSES_TIMES
        if options.quoted_numbers and not self.options.quoted_numbers and self._converts_codes(results):
            return HEX_AS_DECIMAL
        if options.time_field != self.options.time_field:
            return _harm_of_times(self._redated_by(options))
        return ""

    def _converts_codes(self, results: list[Result]) -> bool:
        """Tell whether a text has become a number, although its name or another of its texts shows it to be hex."""
        texts = [value for parsed in self.messages for value in parsed.result.values if isinstance(value.value, str)]
        hex_names = {value.name for value in texts if is_hex_code(str(value.value))}
        converted = [value for result in results for value in result.values if value.spelling.isalnum()]
        return any(value.name in hex_names or kind_of_texts(value.name) == RAW for value in converted)

    def _has_transient_name(self, before: Parsed, after: Result, options: Options) -> bool:
        if options.columns != self.options.columns:  # a cell has no key to judge it by
            return any(looks_generated(level) for level in _levels(after) - _levels(before.result))
        fields = _naming_fields(options) - _naming_fields(self.options)
        for leaf in before.leaves:
            addresses = [leaf.path, *leaf.path.split("/")[-2:]]  # an option may name an object of labels
            if (leaf.is_transient or leaf.never_returns) and not fields.isdisjoint(addresses):
                return True
        return False

    def _are_failures_stated(self, options: Options) -> bool:
        """Tell whether each quality that the options reject is a failure in its usual meaning too."""
        ratings = [leaf for parsed in self.messages for leaf in ratings_in(parsed.leaves, options)]
        rejected = [leaf for leaf in ratings if quality_of("quality", leaf.content, options) != GOOD]
        is_any_good = len(rejected) < len(ratings)
        for leaf in rejected:
            if leaf.content is None or (isinstance(leaf.content, bool) and options.good_quality in ("", "false")):
                continue
            usual = quality_of("quality", leaf.content, DEFAULTS)
            if usual == GOOD or (usual == NO_QUALITY and options.good_quality):
                return False
            if is_number(leaf.content) and (not is_any_good or is_good_status_byte(leaf)):
                return False  # a code means a failure only in contrast to another
        return True

    def _redated_by(self, options: Options) -> list[_Redated]:
        """A time without a zone counts too, since it takes effect as soon as the user gives a zone."""
        with_field = options._replace(zone=options.zone or as_utc)
        without_field = with_field._replace(time_field=self.options.time_field)
        befores, afters = self.results_with(without_field), self.results_with(with_field)
        redated: list[_Redated] = []
        for parsed, before, after in zip(self.messages, befores, afters, strict=True):
            known = {(value.name, value.time) for value in before.values if value.from_device}
            dated = [value for value in after.values[:LEAVES_MAX] if value.from_device]
            redated += [_Redated(each, parsed.message.arrived) for each in dated if (each.name, each.time) not in known]
        return redated


def _harm_of_times(redated: list[_Redated]) -> str:
    """The time of a reading is near its arrival, and moves on with it, unlike the date of a batch or a restart.

    A tag that has not changed may keep an old time, as long as another tag's time moves.
    """
    if not redated:
        return ""
    if all(abs(value.time - arrived) > _NEAR_MS for value, arrived in redated):
        return FAR_TIME
    firsts: dict[tuple[str, int], _Redated] = {}  # by name and time
    has_stood = False
    for each in redated:
        first = firsts.setdefault((each.value.name, each.value.time), each)
        if each.arrived - first.arrived > _STANDING_MS:
            if each.value.value != first.value.value:
                return ONE_TIME
            has_stood = True
    has_moved = len(firsts) > len({name for name, _ in firsts})
    return ONE_TIME if has_stood and not has_moved else ""


def _naming_fields(options: Options) -> set[str]:
    return {field for field in [options.device_field, *options.name_field.split(",")] if field}


def _levels(result: Result) -> set[str]:
    return {level for value in result.values[:LEAVES_MAX] for level in value.name.split("/")}


def _count_bad_readings(result: Result) -> int:
    """A marker for no value is meant to be bad, so it does not count."""
    readings = [value.value for value in result.values if value.quality != GOOD and value.value is not None]
    return len([reading for reading in readings if not is_marker(str(reading))])


def _has_turned_bad(before: Result, after: Result) -> bool:
    """Names and places may have changed, so this also compares how many readings are bad."""
    good = {(value.name, value.time) for value in before.values if value.quality == GOOD}
    bad = {(value.name, value.time) for value in after.values if value.quality != GOOD and is_number(value.value)}
    return not good.isdisjoint(bad) or _count_bad_readings(after) > _count_bad_readings(before)
