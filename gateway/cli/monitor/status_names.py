"""The rows of the short status that name the sources and the destinations."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from gateway.cli.common.command import Invocation
from gateway.common.base.wording import first_few, natural_order
from gateway.common.errors import RefusedError, UsageError
from gateway.common.status.sources import SourceSummary, title_of

if TYPE_CHECKING:
    from gateway.manage.delivery.destination_states import DestinationState

NAMES_MAX: Final = 4  # in one state


def name_rows(cli: Invocation, sources: list[SourceSummary] | None) -> list[tuple[str, str]]:
    rows = []
    if sources is not None:
        rows.append(("sources", by_state((title_of(source), source["state"]) for source in sources)))
    if (found := destinations_or_none(cli)) is not None:
        rows.append(("destinations", by_state((row["name"], row["state"]) for row in found)))
    return rows


def destinations_or_none(cli: Invocation) -> "list[DestinationState] | None":
    from gateway.manage.operations import destinations  # a script that calls status needs none of its imports

    try:
        return cli.call(destinations.list_)
    except (RefusedError, UsageError):  # by a gateway of an earlier release
        return None


def by_state(states: Iterable[tuple[str, str]]) -> str:
    """Name a few in each state. The rarest state comes first."""
    groups: dict[str, list[str]] = {}
    for name, state in states:
        groups.setdefault(state, []).append(name)
    parts = [
        f"{first_few(sorted(names, key=natural_order), NAMES_MAX)} ({state})"
        for state, names in sorted(groups.items(), key=lambda group: len(group[1]))
    ]
    return "; ".join(parts) or "none"
