"""The state of one destination, for the ``show`` commands."""

import contextlib
from collections.abc import Iterable

import typer

from gateway.cli.common.command import Invocation
from gateway.cli.common.terminal import shown
from gateway.common.base.destinations import DestinationId
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.manage.delivery.destination_states import DestinationState
from gateway.manage.operations import destinations


def states(cli: Invocation) -> dict[DestinationId, DestinationState]:
    """Return none if the gateway is not running."""
    with contextlib.suppress(NoBrokerError, RefusedError):
        return {DestinationId(state["kind"], state["name"]): state for state in cli.call(destinations.list_)}
    return {}


def state_rows(state: DestinationState | None) -> list[tuple[str, str]]:
    if state is None:
        return [("state", "unknown, since no running gateway reports it")]
    rows = {
        "state": state["state"],
        "cause": state["cause"],
        "next step": state["next_step"],
        "link": state["link"],
        "queued": f"{state['queued']} messages",
    }
    return [(label, text) for label, text in rows.items() if text]


def print_links(links: Iterable[tuple[str, str | None]]) -> None:
    """Say below a list, which has no room for it, which of the named destinations' links are encrypted and verified."""
    names_by_link: dict[str, list[str]] = {}
    for name, link in links:
        if link:
            names_by_link.setdefault(link, []).append(name)
    for link, names in names_by_link.items():
        typer.echo(shown(f"link of {', '.join(names)}: {link}"))
