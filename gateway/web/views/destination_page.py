"""The template values of a destination's own page."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from gateway.common.base.destinations import COLLECTOR, OUTPUT, UPLINK
from gateway.common.problems import catalogue, states
from gateway.common.settings.groups.output import TYPES, OutputRow
from gateway.common.status import failures
from gateway.common.status.broker import Status
from gateway.common.status.health import FAILING, Reason
from gateway.common.status.outputs import OutputStatus
from gateway.common.status.uplinks import AWAITS_SUBSCRIBERS, UplinkStatus, wait_text
from gateway.common.util.units import span
from gateway.manage.commission.database_growth import growth_of, layout_of
from gateway.manage.delivery.destination_states import WORKING, Destination, DestinationState
from gateway.manage.delivery.resend_offer import Offer
from gateway.manage.wording.buffer_text import room_for_outage
from gateway.web.render import Values
from gateway.web.views import advice, problems, replays
from gateway.web.views.destinations import Shown
from gateway.web.views.rows import link
from gateway.web.views.sources import ago
from gateway.web.views.times import range_of

_STORAGE_FAULTS: Final = (catalogue.STORE_FULL.name, catalogue.READ_ONLY.name, catalogue.STORE_FAILS.name)
_ONLY_DELAYS: Final = (states.PAUSED, states.OFFLINE, states.REFUSED, "failing", "stalled", "not fetching")
_NOT_YET_FULL: Final = (catalogue.UPLINK_BUFFER_FILLING.name, catalogue.COLLECTOR_BUFFER_FILLING.name)


class Button(NamedTuple):
    label: str
    href: str
    needs_admin: bool = True


def page(shown: Shown, status: Status, reasons: list[Reason], is_admin: bool, now: int) -> Values:
    """``reasons`` are all those of the health. A fault of the gateway's own disk concerns every destination."""
    state, row = shown.state, shown.row
    own = [*state["reasons"], *(reason for reason in reasons if reason["problem"] in _STORAGE_FAULTS)]
    outputs = status["outputs"] if state["kind"] == OUTPUT else []
    output = next((one for one in outputs if one["name"] == row.name), None)
    facts = [
        ("last value stored", _last_value(output, now) if output else ""),
        ("messages delivered", row.rate if state["state"] in WORKING else ""),
        ("queue", row.figure),
        ("room for an outage of", room_for_outage(status) or ""),
        *row.facts,
        ("address" if state["kind"] == UPLINK else "topics", row.detail),
        ("link", state["link"]),
    ]
    if state["kind"] == UPLINK:
        facts += [fact for uplink in status["uplinks"] if uplink["name"] == row.name for fact in _uplink_facts(uplink)]
    host = shown.destination.host
    listed = [problems.own_problem(reason, is_admin, "/destination") for reason in own]
    buttons = [button for button in _buttons(shown, output) if is_admin or not button.needs_admin]
    offered = {one["href"] for one in listed}
    return {
        "row": row,
        "headline": _headline(state, own, _has_delivered(shown.destination, output)),
        "reasons": listed,
        "facts": [(label, value) for label, value in facts if value],
        "sparkplug": host and replays.card(host),
        "buttons": [button for button in buttons if button.href not in offered],
    }


def offer_of(offer: Offer | None) -> Values | None:
    if offer is None:
        return None
    href = link("/resend", to=offer.queue, since=offer.since, until=offer.until)
    return {"period": range_of(offer.since, offer.until), "href": href}


def _uplink_facts(uplink: UplinkStatus) -> list[tuple[str, str]]:
    rate, seconds = uplink.get("catch_up_rate"), uplink.get("eta_s")
    if rate and seconds is None:  # nothing is measured yet
        seconds = uplink["queue_messages"] // rate
    return [
        ("time to catch up", wait_text(uplink) or (f"about {span(1000 * seconds)}" if seconds else "")),
        ("pace after an outage", f"{rate} messages/s on top of the live traffic" if rate else ""),
        ("MQTT version", uplink.get("mqtt_version") or ""),
    ]


def _headline(state: DestinationState, reasons: list[Reason], has_delivered: bool) -> str:
    """Say what happens to the values."""
    problems = [reason["problem"] for reason in reasons if reason["problem"] not in _NOT_YET_FULL]
    if problems and all(catalogue.PROBLEMS[problem].destination_state in _ONLY_DELAYS for problem in problems):
        return "No values arrive. They wait on the gateway, and none is lost"
    if advice.is_past_loss(reasons):
        return advice.PAST_LOSS
    if any(reason["level"] == FAILING for reason in reasons):
        return "Values are missing, or are being lost"
    if reasons:
        return "This destination needs your attention"
    if state["state"] == AWAITS_SUBSCRIBERS:
        return "The values wait on the gateway until the broker's subscribers return"
    if state["state"] not in WORKING:
        return "No values arrive yet"
    return "Values arrive" if has_delivered else "It is ready, and waits for values"


def _has_delivered(destination: Destination, output: OutputStatus | None) -> bool:
    if output is not None:
        return bool(output.get("stored_at"))
    host = destination.host
    is_host_served = host is not None and host["sent_live"] + host["sent_history"] > 0
    return is_host_served or any(session.get("acknowledged") for session in destination.sessions)


def _last_value(output: OutputStatus, now: int) -> str:
    stored_at = output.get("stored_at")
    return ago(max(now - stored_at, 0)) if stored_at else "none since the gateway's start"


def _buttons(shown: Shown, output: OutputStatus | None) -> Iterator[Button]:
    state, queues = shown.state, shown.row.queues
    name, kind = state["name"], state["kind"]
    is_paused = states.PAUSED in (state["state"], shown.destination.activity)  # its state may still be "offline"
    pause = "resume" if is_paused else "pause"
    if kind == OUTPUT:
        lacks_right = any(reason["fields"].get("error_code") == failures.LACKS_RIGHT for reason in state["reasons"])
        has_upkeep = any(reason["problem"] == catalogue.OUTPUT_UPKEEP.name for reason in state["reasons"])
        has_sql = output is not None and bool(TYPES[output["type"]].sql_module)
        if has_sql and (lacks_right or has_upkeep):
            yield Button("Get the SQL for the administrator", link("/outputs/sql", name=name))
        yield Button("Test the database", link("/outputs/test", name=name))
        yield Button(pause.capitalize(), link(f"/outputs/{pause}", name=name))
    elif kind == UPLINK and state["state"] != "orphaned":
        yield Button("Test the connection", link("/uplinks/test", name=name), False)
        yield Button(pause.capitalize(), link(f"/uplinks/{pause}", name=name), False)
    elif kind == COLLECTOR:
        yield Button(f"Settings for {state['product']}", link("/collectors/show", name=name))
    if kind in (OUTPUT, UPLINK, COLLECTOR):
        if state["state"] != "orphaned":
            yield Button("Change", link(f"/{kind}s/edit", name=name), kind != UPLINK)
            if queues:
                yield Button("Resend a period", link("/resend", to=queues[0].client_id), False)
        yield Button("Remove", link(f"/{kind}s/remove", name=name), kind != UPLINK)


def database_help(output: OutputRow) -> Values:
    """Return a first query to copy, the layout of the database, and how fast it grows."""
    query = output.database_type.first_query.format(row=output)
    layout = layout_of(output, 'with a new table, and without "Compact tables"')
    return {"query": query, "growth": growth_of(output), "layout": layout}
