"""Pause one machine or all until a date. A pause ends by the clock, so its end changes no setting."""

from typing import Any, Final, NamedTuple, TypedDict

from gateway.common.auth.tokens import ADMIN
from gateway.common.errors import UsageError
from gateway.common.messages import invalid, message
from gateway.common.settings.groups.pause import STOP_POLLING, UNTIL, moment_text
from gateway.common.status.sources import SourceSummary
from gateway.common.util.times import parse_future_time, utc_ms
from gateway.manage.editing.row_editor import Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.former_names import machines_text, members_of
from gateway.manage.machines.machine_rows import with_keys_of_all
from gateway.manage.machines.source_lookup import read_overview, require_machines, require_source
from gateway.manage.operation import operation

PAUSE_DAYS_MAX: Final = 366  # a mistyped year must not turn the alarms off for good
_A_LATER_TIME: Final = (
    f"a time within the next {PAUSE_DAYS_MAX} days, such as 2027-08-16T06:00, or a duration such as 14d"
)


class Paused(TypedDict):
    name: str | None  # None for all machines
    until: int | None  # UTC ms; None once it is resumed
    stops_polling: bool


class _Chosen(NamedTuple):
    name: str
    machines: list[SourceSummary]  # several for a selection, or if the name is their common filter


@operation("POST", "/sources/pause", ADMIN, edits=True)
def pause(
    gateway: Gateway,
    until: str,
    name: str = "",
    all: bool = False,
    stop_polling: bool = False,
    names: list[str] | None = None,
) -> Paused:
    """Pause the machine `name`, several `names`, or `all`: being off then raises no alarm. Values are still stored.

    `until` is an ISO 8601 time, UTC milliseconds, or a duration from now (14d). `stop_polling` also stops reading PLCs.
    """
    end, chosen = _end_of(until), _chosen(gateway, name, names or [], all)
    if chosen is None:
        keys = {UNTIL: moment_text(end), STOP_POLLING: stop_polling or None}
        Edit(gateway, keys).save()
        return {"name": None, "until": end, "stops_polling": stop_polling}
    if stop_polling and not any(machine["input"] for machine in chosen.machines):
        text = "{name} is no PLC, so the gateway does not poll it"
        raise UsageError(message("invalid_value", text, about="stop_polling", name=name))
    keys = {"paused_until": moment_text(end), "stop_polling": stop_polling or None}
    _save(gateway, chosen.machines, keys)
    return {"name": chosen.name, "until": end, "stops_polling": stop_polling}


@operation("POST", "/sources/resume", ADMIN, edits=True)
def resume(gateway: Gateway, name: str = "", all: bool = False, names: list[str] | None = None) -> Paused:
    """End the pause of the machine `name`, of several `names`, or of `all`. After `all`, machines keep their own."""
    chosen, settings, now = _chosen(gateway, name, names or [], all), gateway.settings, utc_ms()
    machines = settings.machines
    if chosen is None:
        if settings.pause_until <= now:
            raise UsageError("there is no pause of all machines; resume a single machine by its name")
        Edit(gateway, {UNTIL: None, STOP_POLLING: None}).save()
        if own := [machine.source.name for machine in machines if machine.pause.until > now]:
            gateway.warn(f"these machines keep their own pause: {', '.join(own)}")
        return {"name": None, "until": None, "stops_polling": False}
    with_pause = {machine.source.name for machine in machines if machine.pause.until > now}
    paused = [machine for machine in chosen.machines if machine["declaration"] in with_pause]
    if not paused:
        why = "is paused with all machines, so end that pause" if settings.pause_until > now else "is not paused"
        raise UsageError(f"each of the {chosen.name} {why}" if len(names or ()) > 1 else f"{chosen.name} {why}")
    _save(gateway, paused, {"paused_until": None, "stop_polling": None})
    if settings.pause_until > now:
        gateway.warn(f"{chosen.name} stays paused with all machines, until {moment_text(settings.pause_until)}")
    return {"name": chosen.name, "until": None, "stops_polling": False}


def _save(gateway: Gateway, machines: list[SourceSummary], keys: dict[str, Any]) -> None:
    with_keys_of_all(Edit(gateway), gateway, machines, keys).save()


def _chosen(gateway: Gateway, name: str, names: list[str], is_for_all: bool) -> _Chosen | None:
    """Return None for all machines."""
    if bool(name) + bool(names) + is_for_all != 1:
        raise UsageError(message("exclusive_options", "expected either the name of a machine or {option[all]}"))
    if is_for_all:
        return None
    everyone = read_overview(gateway)["sources"]
    if len(names) > 1:
        machines = require_machines(everyone, names)
        return _Chosen(machines_text([machine["name"] for machine in machines]), machines)
    source = require_source(everyone, name or names[0])
    return _Chosen(source["name"], members_of(source, everyone))


def _end_of(until: str) -> int:
    now = utc_ms()
    try:
        end = parse_future_time(until, now) // 1000 * 1000
    except ValueError:
        raise UsageError(invalid("until", until, _A_LATER_TIME)) from None
    if not now < end <= now + PAUSE_DAYS_MAX * 86_400_000:
        shown = moment_text(end) if until.isdigit() and len(until) <= 13 else until
        raise UsageError(invalid("until", shown, _A_LATER_TIME))
    return end
