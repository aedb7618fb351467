"""Template values for Sources: a table of the machines by group. Only the rows of unfolded groups are made."""

import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, Self
from urllib.parse import parse_qs, urlencode

from gateway.common.base.wording import natural_order
from gateway.common.util.units import rate
from gateway.web.render import Values
from gateway.web.views import bands, timeline
from gateway.web.views.machines import MARKS, Group, Machine, condition_of
from gateway.web.views.rows import BAD, GOOD, IDLE, OFF, WARN
from gateway.web.views.sources import ago, kind_of

ROWS_MAX: Final = 100  # of machines, on one page
GROUPS_MAX: Final = 100
FEW: Final = 30  # so many machines are shown without folding
TEXT_CHARS_MAX: Final = 200
TURNED_MAX: Final = 30  # groups that the visitor has folded or unfolded; the address holds them
FILTERS: Final = {  # the label and the marks of each
    "": ("All", MARKS),
    "problem": ("Problems", (BAD, WARN)),
    "paused": ("Paused", (OFF,)),
    "quiet": ("Quiet", (IDLE,)),
    "working": ("Working", (GOOD,)),
}


class Column(NamedTuple):
    heading: str
    key: Callable[[Machine], Any]


COLUMNS: Final = {
    "name": Column("Machine", lambda machine: natural_order(machine.title)),
    "state": Column("State", lambda machine: (MARKS.index(machine.mark), machine.state)),
    "kind": Column("Kind", lambda machine: kind_of(machine.source)),
    "age": Column("Last message", lambda machine: -(machine.source["last_seen"] or 0)),
    "rate": Column("Messages/s", lambda machine: machine.source["rate"] or 0),
}


class Listing(NamedTuple):
    """What the visitor has chosen. It is the query of the page's address."""

    find: str = ""
    state: str = ""
    group: str | None = None  # only this group; "" stands for the machines without one
    sort: str = "state"  # a key of COLUMNS; after a "-" the order is reversed
    unfolded: tuple[str, ...] = ()
    folded: tuple[str, ...] = ()
    start: int = 0

    @classmethod
    def of(cls, query: str) -> Self:
        """Anything that is not understood has its default."""
        given = parse_qs(query, keep_blank_values=True)
        last = {name: values[-1][:TEXT_CHARS_MAX] for name, values in given.items()}
        state, sort, start = last.get("state", ""), last.get("sort", ""), last.get("start", "")
        return cls(
            last.get("find", ""),
            state if state in FILTERS else "",
            last.get("group"),
            sort if sort.removeprefix("-") in COLUMNS else "state",
            tuple(given.get("unfolded", ())[-TURNED_MAX:]),
            tuple(given.get("folded", ())[-TURNED_MAX:]),
            int(start) if start.isascii() and start.isdigit() else 0,
        )

    @property
    def query(self) -> str:
        chosen = {name: value for name, value in self._asdict().items() if value != self._field_defaults[name]}
        return urlencode(chosen, doseq=True)

    def href(self, **changes: Any) -> str:
        """Return the address after a choice, which begins at the first row again."""
        return f"/sources?{self._replace(start=0)._replace(**changes).query}"

    def finds(self, machine: Machine) -> bool:
        source = machine.source
        if self.group is not None and source["group"] != self.group:
            return False
        if not self.find:
            return True
        words = [machine.title, machine.name, machine.state, source["group"], kind_of(source), *source["topics"]]
        words += (f"{client['client_id']} {client['host']}" for client in source["clients"])
        return self.find.strip().casefold() in " ".join(words).casefold()

    def shows(self, machine: Machine) -> bool:
        return machine.mark in FILTERS[self.state][1] and self.finds(machine)


def table(groups: Sequence[Group], listing: Listing, day: bands.Interruptions | None, now: int) -> Values:
    """``day`` is None while the interruptions are not known."""
    found = [machine for group in groups for machine in group.machines if listing.finds(machine)]
    shown = _sorted(groups, listing)
    is_narrowed = bool(listing.find or listing.state) or len(shown) == 1
    is_short = sum(len(group.machines) for group in shown) <= FEW
    period = bands.last_day(now, day and day.recorded_from)

    def band_of(machines: Sequence[Machine]) -> bands.Band | None:
        sources = [machine.source for machine in machines]
        return day and bands.band(day.of(sources, now) + bands.present_stops(sources, now), period)

    bodies, passed = [], 0  # the machines of the unfolded groups so far
    for group in shown[:GROUPS_MAX]:
        condition = condition_of(group.machines)
        is_usually_open = is_narrowed or is_short or not condition.is_uniform
        is_open = group.name in listing.unfolded or (is_usually_open and group.name not in listing.folded)
        first, end = max(listing.start - passed, 0), max(listing.start + ROWS_MAX - passed, 0)
        rows = group.machines[first:end] if is_open else []
        passed += len(group.machines) if is_open else 0
        bodies.append(
            {
                "group": group,
                "condition": condition,
                "is_open": is_open,
                "turn": _turned(listing, group.name, is_open),
                **_figures(group.machines, now),
                "band": None if rows else band_of(group.machines),
                "rows": [
                    {"machine": one, "kind": kind_of(one.source), **_figures([one], now), "band": band_of([one])}
                    for one in rows
                ],
            }
        )
    return {
        "listing": listing,
        "total": sum(len(group.machines) for group in groups),
        "filters": _filters(found, listing),
        "columns": [_heading(key, listing) for key in COLUMNS],
        "bodies": bodies,
        "more_groups": max(0, len(shown) - GROUPS_MAX),
        "unfolded_rows": passed,
        "earlier": listing.href(start=max(listing.start - ROWS_MAX, 0)) if listing.start else "",
        "period": timeline.period_title(period),
        "ticks": timeline.ticks(*period, most=4),
    }


def _sorted(groups: Iterable[Group], listing: Listing) -> list[Group]:
    """Return the groups with the machines that are shown. A group has the place of its first machine."""
    name, is_reversed = listing.sort.removeprefix("-"), listing.sort.startswith("-")
    key, shown = COLUMNS[name].key, []
    for group in groups:
        machines = sorted(filter(listing.shows, group.machines), key=key, reverse=is_reversed)
        if machines:
            shown.append(group._replace(machines=machines))
    if name == "name":
        return shown[::-1] if is_reversed else shown
    return sorted(shown, key=lambda group: key(group.machines[0]), reverse=is_reversed)


def _figures(machines: Sequence[Machine], now: int) -> Values:
    last_seen = max(machine.source["last_seen"] or 0 for machine in machines)
    rates = [machine.source["rate"] for machine in machines if machine.source["rate"] is not None]
    return {"age": ago(max(now - last_seen, 0)) if last_seen else "", "rate": rate(sum(rates)) if rates else ""}


def _turned(listing: Listing, group: str, is_open: bool) -> str:
    unfolded = tuple(name for name in listing.unfolded if name != group)
    folded = tuple(name for name in listing.folded if name != group)
    if is_open:
        return listing.href(unfolded=unfolded, folded=(*folded, group))
    return listing.href(unfolded=(*unfolded, group), folded=folded)


def _filters(found: Sequence[Machine], listing: Listing) -> list[Values]:
    filters = []
    for state, (label, marks) in FILTERS.items():
        number = sum(machine.mark in marks for machine in found)
        if number or state in ("", listing.state):
            filters.append({"state": state, "label": label, "number": number, "href": listing.href(state=state)})
    return filters


def _heading(key: str, listing: Listing) -> Values:
    order = {key: "ascending", f"-{key}": "descending"}.get(listing.sort, "")
    href = listing.href(sort=f"-{key}" if order == "ascending" else key)
    return {"key": key, "text": COLUMNS[key].heading, "order": order, "href": href}


def selection_text(names: Iterable[str] = (), groups: Iterable[str] = ()) -> str:
    """Return a selection as ``machine_table.js`` sends it."""
    return json.dumps({"names": list(names), "groups": list(groups)}, ensure_ascii=False)


def selected(machines: Iterable[Machine], selection: str) -> list[Machine]:
    """A selected group stands for those of its machines that the table's filters have shown. Raises ValueError."""
    try:
        given = json.loads(selection)
        names, groups = set(given["names"]), set(given["groups"])
        listing = Listing.of(str(given.get("listing", "")))
    except KeyError, TypeError, RecursionError:
        raise ValueError("not a selection") from None
    return [one for one in machines if one.name in names or (one.source["group"] in groups and listing.shows(one))]
