"""The rows of everything that receives data. Their states come from ``gateway.manage.delivery.destination_states``."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.common.base.destinations import (
    COLLECTOR,
    DEAD_LETTERS,
    ENGINE,
    GROUP,
    OUTPUT,
    SESSION,
    UPLINK,
    kind_of,
    owner_of,
)
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.settings.table import Settings
from gateway.common.status.broker import Status
from gateway.common.status.health import OK, Reason
from gateway.common.status.outputs import output_remarks
from gateway.common.status.sessions import SenderRow, SessionRow, subscriptions_of
from gateway.common.status.sparkplug import MappingStatus
from gateway.common.util.units import count, size, span
from gateway.manage.delivery import destination_states, queued
from gateway.manage.delivery.destination_states import WORKING, Destination, DestinationState, is_reader
from gateway.manage.delivery.lasting_drops import Lacking, lasting_drops
from gateway.manage.delivery.link_security import UNKNOWN
from gateway.manage.delivery.queued import losses
from gateway.web.views import advice, replays
from gateway.web.views.rows import GOOD, WARN, Queue, Row, link, per_second

TOPICS_SHOWN: Final = 20


class Queues(NamedTuple):
    sessions: Sequence[SessionRow]
    senders: Sequence[SenderRow]  # the other sessions
    rates: Mapping[str, float]  # of acknowledgements, by client id


class Shown(NamedTuple):
    destination: Destination
    state: DestinationState
    row: Row


class Destinations(NamedTuple):
    shown: list[Shown]
    has_delivered: bool  # to any of them

    def rows(self, *kinds: str) -> list[Row]:
        return [one.row for one in self.shown if not kinds or one.destination.kind in kinds]


def path_of(kind: str, name: str) -> str:
    """Return the address of a destination's own page."""
    return link("/destination", name=name, kind=kind)


def destinations(
    settings: Settings, status: Status | None, queues: Queues, reasons: Sequence[Reason], lacking: Lacking
) -> Destinations:
    """``status`` is None while the broker does not answer. ``reasons`` are those of the health."""
    shown = []
    for destination in destination_states.find_destinations(settings, status, queues.sessions):
        state = destination_states.state_of(destination, reasons)
        row = _row(destination, state, queues.rates, lacking)._replace(detail=_detail(destination, settings, status))
        shown.append(Shown(destination, state, row))
    hosts = [] if status is None else status.get("replays", [])
    has_delivered = any(host["sent_live"] or host["sent_history"] for host in hosts) or any(
        session.get("acknowledged")
        for session in queues.sessions
        if session["persistent"]
        and is_reader(session)
        and kind_of(session["client_id"]) in (SESSION, GROUP, ENGINE, UPLINK)
    )
    return Destinations(shown, has_delivered)


def _row(destination: Destination, state: DestinationState, rates: Mapping[str, float], lacking: Lacking) -> Row:
    own, host = destination.sessions, destination.host
    known_rates = [rates[session["client_id"]] for session in own if session["client_id"] in rates]
    dropped = sum(losses(lasting_drops(session["client_id"], session["drops"], lacking)) for session in own)
    queues = [Queue(session["client_id"], session["client_id"] if len(own) > 1 else "") for session in own]
    if host is not None:
        queues.append(Queue(host["session"], replays.title(host) if own else ""))
    facts = [("dropped", count(dropped))] if dropped else []
    if destination.kind == UPLINK and state["queued"]:  # its queue often has a limit of its own
        facts.insert(0, ("queue size", size(sum(session["queue_bytes"] for session in own))))
    if state["link"] != UNKNOWN:
        facts.append(("link", state["link"]))
    is_held_up = any(PROBLEMS[reason["problem"]].only_delays for reason in state["reasons"])
    is_idle = state["level"] == OK and state["state"] not in WORKING
    return Row(
        destination.name,
        destination.product,
        state["state"],
        WARN if is_idle else advice.LEVELS[state["level"]],
        rate=per_second(sum(known_rates) if known_rates else None),
        figure=_figure(destination),
        href=path_of(destination.kind, destination.name),
        error=advice.first_sentence(state["reasons"]),
        facts=tuple(facts),
        key=destination.name,
        is_sending=destination.activity in WORKING and not is_held_up,
        queued=state["queued"],
        queues=tuple(queues),
    )


def _detail(destination: Destination, settings: Settings, status: Status | None) -> str:
    """Return its topics or its address."""
    name = destination.name
    if destination.kind == COLLECTOR:
        return next(", ".join(rule.topics) for rule in settings.collector if rule.name == name)
    if destination.kind == OUTPUT:
        output = next(row for row in settings.output if row.name == name)
        running = [row for row in status.get("outputs", []) if row["name"] == name] if status else []
        return f"{', '.join(output.topics)} to {output.url}" + "".join(map(output_remarks, running))
    if destination.kind == UPLINK:
        uplinks = [row for row in status["uplinks"] if row["name"] == name] if status else []
        return "".join(row["address"] or ", ".join(row["addresses"]) for row in uplinks)
    filters = [subscription["filter"] for own in destination.sessions for subscription in subscriptions_of(own)]
    return ", ".join(filters[:TOPICS_SHOWN])


def _figure(destination: Destination) -> str:
    """Say what waits in its queues."""
    own, host, figures = destination.sessions, destination.host, []
    if own and not any(session["persistent"] for session in own):
        return "nothing is queued: it uses a clean session"
    if waiting := sum(map(queued.in_session, own)):
        etas = [session.get("eta_s") or 0 for session in own if session["queue_messages"]]
        eta_s = max(etas) if etas and all(etas) else None
        figures.append(_queue_text(waiting, max(session["oldest_ms"] for session in own), eta_s))
    if host is not None and host["backlog"]:
        text = _queue_text(host["backlog"], 1000 * host["history_age_s"], host.get("seconds_left"))
        figures.append(f"Sparkplug: {text}" if own else text)
    return "; ".join(figures) or "nothing queued"


def _queue_text(waiting: int, oldest_ms: int, eta_s: int | None) -> str:
    if eta_s:
        return f"{count(waiting)} queued, empty in {span(1000 * eta_s)}"
    return f"{count(waiting)} queued" + (f", oldest {span(oldest_ms)}" if oldest_ms >= queued.WAITED_MS else "")


def mappings(settings: Settings, status: MappingStatus | None) -> Iterator[Row]:
    uses = {} if status is None else {use["name"]: use for use in status["mappings"]}
    for mapping in settings.mapping:
        row = Row(
            mapping.name,
            "mapping",
            "not running",
            WARN,
            f"{mapping.topic} to {mapping.group}/{mapping.node}",
            key=mapping.name,
        )
        if status is not None and (use := uses.get(mapping.name)) is not None:
            figures = (use["mapped"], "mapped"), (use["refused"], "refused"), (status["queued"], "queued for mapping")
            error = status["error"] or use["last_refusal"] or ""
            row = row._replace(
                state=status["state"],
                level=WARN if status["error"] else GOOD,
                error=error,
                figure=", ".join(f"{count(n)} {word}" for n, word in figures if n or word == "mapped"),
                facts=(("nodes", count(use["nodes"])), ("metrics", count(use["metrics"]))),
            )
        yield row


def dead_letters(sessions: Sequence[SessionRow]) -> list[Row]:
    return [
        Row(
            owner_of(session["client_id"]).label,
            "refused messages",
            "not delivered",
            WARN,
            figure=_queue_text(session["queue_messages"], session["oldest_ms"], None),
            href=link("/dead-letters", id=session["client_id"]),
        )
        for session in sessions
        if kind_of(session["client_id"]) == DEAD_LETTERS and session["queue_messages"]
    ]
