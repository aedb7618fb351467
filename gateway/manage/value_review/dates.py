"""Find dates that the reader has not used, that contradict the one in use, or that are too coarse."""

from typing import Final, final

from gateway.common.base.value_options import Options
from gateway.manage.value_review.fields import TIME_WORDS, Leaf, is_suggested
from gateway.values import roles
from gateway.values.json_fields import is_radio_counter
from gateway.values.model import Result
from gateway.values.roles import TIME, words_of
from gateway.values.scalars import (
    is_number,
)
from gateway.values.times import DATE_ORDERS, Clock

DISAGREEMENT_MS: Final = 3_600_000
_EVENT_WORDS: Final = frozenset(
    "service maintenance calibration calibrated boot reboot reset start started end expiry expires expiration install "
    "installed build due next since until manufactured sunrise sunset".split()
)
_PERIOD_WORDS: Final = frozenset("minute hour week month".split())
_SENDING_WORDS: Final = frozenset("sent send published received".split())


def date_of(content: object, arrived: int, synchronised: bool, options: Options) -> tuple[int, dict[str, str]]:
    """Return the instant that something spells, or 0, and the further options that it takes to read it."""
    if (instant := Clock(arrived, synchronised, options, Result()).instant(content)) > 0:
        return instant, {}
    best: int = 0
    needs: dict[str, str] = {}
    if not isinstance(content, str) or len(content) < 10:
        return best, needs
    for order in [options.date_order, *DATE_ORDERS]:
        trial = Result()
        instant = Clock(arrived, synchronised, options._replace(date_order=order), trial).instant(content)
        lacks_zone = "no_zone" in trial.doubts
        if lacks_zone:
            in_utc = options._replace(date_order=order, zone=as_utc)
            instant = Clock(arrived, synchronised, in_utc, trial).instant(content)
        if instant > 0 and abs(instant - arrived) < abs(best - arrived):
            best = instant
            needs = {} if order == options.date_order else {"date_order": order}
            if lacks_zone:
                needs["time_zone"] = ""
    return best, needs


def as_utc(local: int) -> int | None:
    return local


def names_another_time(words: list[str]) -> bool:
    """Tell whether a date such as "boot_time" or "minute_ts" is that of an event or a period, and so is a reading."""
    return not _EVENT_WORDS.isdisjoint(words) or not _PERIOD_WORDS.isdisjoint(words)


def _may_date_readings(leaf: Leaf, instant: int, arrived: int) -> bool:
    if names_another_time(leaf.words) or is_radio_counter(leaf.path, leaf.key, leaf.content):
        return False
    is_named_so = leaf.role.kind == TIME or not TIME_WORDS.isdisjoint(leaf.words) or "time" in leaf.key.lower()
    is_in_seconds = is_number(leaf.content) and float(leaf.content) < instant / 100  # as many counters seem to be
    is_present = abs(instant - arrived) <= DISAGREEMENT_MS  # a counter is hardly ever that close
    return is_named_so or is_present or not is_in_seconds or "last" in leaf.words


@final
class DateField:
    """A field that may date the readings. ``needs`` has the further options that it takes to read it."""

    def __init__(self, leaf: Leaf, instant: int, needs: dict[str, str], arrived: int) -> None:
        self.leaf = leaf
        self.instant = instant
        self.needs = needs
        self.distance = abs(instant - arrived)


def review_dates(leaves: list[Leaf], arrived: int, synchronised: bool, options: Options, result: Result) -> None:
    """Find a date for the values that have none, or else a date that contradicts the one in use."""
    nearest_by_path: dict[str, DateField] = {}
    for leaf in leaves:
        instant, needs = date_of(leaf.content, arrived, synchronised, options)
        if not _may_date_readings(leaf, instant, arrived):
            continue
        date = DateField(leaf, instant, needs, arrived)
        known = nearest_by_path.get(leaf.path)
        if known is None or date.distance < known.distance:
            nearest_by_path[leaf.path] = date
    dates = sorted(nearest_by_path.values(), key=_rank_of_date)
    if not dates:
        return
    has_undated_reading = any(not value.from_device and not isinstance(value.value, str) for value in result.values)
    if has_undated_reading or not has_device_time(result):
        _doubt_unused_date(dates[0], result)
    else:
        _doubt_disagreement(dates, result)
        _doubt_item_date(dates, result)


def _rank_of_date(date: DateField) -> tuple[int, bool, bool]:
    """The hour nearest to the arrival comes first. Within it, a usual name comes first, and a time of sending last."""
    is_of_sending = not _SENDING_WORDS.isdisjoint(date.leaf.words)
    return date.distance // DISAGREEMENT_MS, date.leaf.role.kind != TIME, is_of_sending


def has_device_time(result: Result) -> bool:
    return any(value.from_device for value in result.values)


def _doubt_unused_date(date: DateField, result: Result) -> None:
    leaf = date.leaf
    if leaf.role.kind != TIME:
        is_found_by_reader = False
    elif leaf.in_list:
        is_found_by_reader = result.rejected_times > 0 or has_device_time(result)
    else:
        is_found_by_reader = leaf.path == leaf.key
    if is_found_by_reader and "date_order" not in date.needs:
        return  # the reader has used it, or has said why not
    result.doubts.pop("no_date", None)
    doubt = result.doubt("unused_date").concerns(leaf.path)
    if not is_found_by_reader:
        doubt.suggest("time_field", leaf.address())
    for option, value in date.needs.items():
        doubt.suggest(option, value)


def _doubt_disagreement(dates: list[DateField], result: Result) -> None:
    """Compare the best date with the others, as far as they can be read without further options."""
    best = dates[0]
    if best.needs:
        return
    for other in dates[1:]:
        if not other.needs and abs(other.instant - best.instant) > DISAGREEMENT_MS:
            doubt = result.doubt("dates_disagree").concerns(best.leaf.path).concerns(other.leaf.path)
            doubt.suggest("time_field", best.leaf.address())
            return


def _doubt_item_date(dates: list[DateField], result: Result) -> None:
    """Find a time beside the value of a list's item that has the time of its message instead."""
    if is_suggested("time_field", result):
        return
    for date in dates:
        leaf = date.leaf
        if not (leaf.in_list and leaf.is_value and leaf.is_beside_value()) or TIME_WORDS.isdisjoint(leaf.words):
            continue
        if all(roles.usual_role(key).kind != TIME for key in leaf.siblings):
            doubt = result.doubt("item_date").concerns(leaf.path).suggest("time_field", leaf.key)
            for option, value in date.needs.items():
                doubt.suggest(option, value)
            return


def review_split_date(leaves: list[Leaf], arrived: int, synchronised: bool, options: Options, result: Result) -> None:
    """Find a date that is spread over several fields."""
    if any(value.from_device for value in result.values):
        return
    for leaf in leaves:
        if leaf.key.lower() == "year" and {"month", "day", "hour"} <= {key.lower() for key in leaf.siblings}:
            result.doubt("unused_date").concerns(leaf.path)
    for day in [leaf for leaf in leaves if leaf.words[-1:] in (["date"], ["day"])][:5]:
        for key, content in day.siblings.items():
            if words_of(key)[-1:] == ["time"]:
                instant, needs = date_of(f"{day.content} {content}", arrived, synchronised, options)
                if instant:
                    result.doubts.pop("no_date", None)
                    doubt = result.doubt("unused_date").concerns(day.path).concerns(key)
                    doubt.suggest("time_field", f"{day.key},{key}")
                    for option, value in needs.items():
                        doubt.suggest(option, value)
                    return
