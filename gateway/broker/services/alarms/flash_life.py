"""The problems of the storage's life: a load that shortens it, and its approaching end."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from gateway.broker.services.alarms.faults import RETAINED_REMEDY
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.status.store import (
    LATE_RECEIVER,
    OFFLINE_RECEIVER,
    RETAINED,
    SERVICE,
    SHARED_SUBSCRIPTION,
    VOLUME,
    WAITING_PUBLISHER,
    StoreStatus,
    WearForecastStatus,
    WearStatus,
)
from gateway.common.system.wear_forecast import CLEAR_SHARE
from gateway.common.util.units import size

ENDING_SHARE: Final = 0.05  # of the life
ENDING_YEARS: Final = 0.25
RECOVERED_YEARS: Final = 0.5  # the remaining time varies with the days of the week
USED_SHARE: Final = 0.5  # with more life left, a short remaining time is a matter of the load
ACCEPTED_SHARE: Final = 0.9  # of the expected life, so that a busier day does not bring the problem back
WORKING_SHARE: Final = 4 / 6  # at least, of the six to seven days of the mean write rate, in a five-day plant


class _Load(NamedTuple):
    """It is stored among the fields of its alarm."""

    cause: str
    remedy: str
    is_outage: bool
    day_bytes: int
    life_years: float


class _Advice(NamedTuple):
    cause: str  # {} is the client
    remedy: str


_ADVICE: Final = {
    OFFLINE_RECEIVER: _Advice(
        "messages are stored for {}, which is offline or acknowledges nothing",
        "reconnect it or its database, or remove it with its queue",
    ),
    LATE_RECEIVER: _Advice(
        "{} acknowledges too late to save the writes",
        "let it acknowledge within 0.3 s (Telegraf: flush_interval), or let the gateway write to the database itself",
    ),
    WAITING_PUBLISHER: _Advice(
        "{} needs a commit for each message",
        "let it publish at QoS 0, or steadily at QoS 1 on one connection without waiting for each PUBACK, "
        "or in fewer, larger messages",
    ),
    RETAINED: _Advice("retained messages are saved, most often those of {}", f"set {RETAINED_REMEDY}"),
    SERVICE: _Advice("messages are stored for {}", "give it fewer topics"),
    SHARED_SUBSCRIPTION: _Advice(
        "every message for the shared subscription {} is written",
        "let one client subscribe without $share, and stay online",
    ),
    VOLUME: _Advice(
        "most of it is the history, or is written by other programs",
        "send fewer values, and check what else writes to this disk",
    ),
}
_INPUT_ADVICE: Final = _Advice("{} needs a commit for each poll", "lengthen the source's interval")


def of_load(store: StoreStatus) -> Iterator[Found]:
    forecast = _forecast_of(store)
    if forecast and forecast["too_short"]:
        advice, years = _ADVICE.get(forecast["cause"], _ADVICE[VOLUME]), forecast["life_years"]
        if forecast["cause"] == WAITING_PUBLISHER and forecast["client_id"].startswith(USER_PREFIX):
            advice = _INPUT_ADVICE
        load = _Load(
            cause=advice.cause.format(forecast["client_id"] or "one client after another"),
            remedy=advice.remedy,
            is_outage=forecast["cause"] == OFFLINE_RECEIVER,
            day_bytes=forecast["day_bytes"],
            life_years=years,
        )
        yield _short_life(load, forecast["least_life_years"])


def of_lasting_load(
    store: StoreStatus, wear: WearStatus | None, active: Found | None, accepted_years: int
) -> Iterator[Found]:
    """Continue the ``active`` alarm through light days, such as a weekend, until the mean of the week fits too.

    The alarm of an outage ends with it. One that the owner has answered by accepting another life ends too.
    """
    if active and active.fields.get("lasting_below_years") != accepted_years:
        active = None
    found = next(of_load(store), None)
    if active and wear and not found:
        found = _of_week(store, wear, active, accepted_years)
    if found:
        is_lasting = active is not None or not found.fields["is_outage"]
        yield found._replace(fields={**found.fields, "lasting_below_years": accepted_years if is_lasting else None})


def _of_week(store: StoreStatus, wear: WearStatus, alarm: Found, accepted_years: int) -> Found | None:
    forecast, day_bytes = _forecast_of(store), wear.get("day_bytes")
    if not day_bytes or "pacing" not in store or not store["pacing"].get("shared"):
        return None
    load = _Load._make(alarm.fields[name] for name in _Load._fields)
    if forecast:  # it follows store.endurance, but is missing just after a long stop
        load = load._replace(day_bytes=forecast["day_bytes"], life_years=forecast["life_years"])
    years = load.life_years * load.day_bytes / day_bytes
    if CLEAR_SHARE * years >= accepted_years:
        return None
    return _short_life(load._replace(day_bytes=day_bytes, life_years=years), WORKING_SHARE * years)


def _forecast_of(store: StoreStatus) -> WearForecastStatus | None:
    return store["pacing"].get("forecast") if "pacing" in store else None


def _short_life(load: _Load, least_years: float) -> Found:
    """Never offer to accept 0 years, which would turn the alarm off."""
    years, offered_years = load.life_years, int(ACCEPTED_SHARE * least_years)
    problem = catalogue.FLASH_LIFE_SHORT if offered_years else catalogue.FLASH_LIFE_VERY_SHORT
    return problem.found(
        life=f"{years:.1f} years" if years >= 1 else f"{12 * years:.1f} months",
        written=size(load.day_bytes),
        years=offered_years,
        **load._asdict(),
    )


def of_age(left: float | None, years: float | None, is_active: bool = False) -> Iterator[Found]:
    """Check the storage's remaining life, given as a share and in years."""
    if not left:  # unknown, or used up, which is flash_failing
        return
    least_years = RECOVERED_YEARS if is_active else ENDING_YEARS
    if left <= ENDING_SHARE or (left <= USED_SHARE and years is not None and years < least_years):
        yield catalogue.FLASH_ENDING.found(percent=f"{100 * left:.2g}")
