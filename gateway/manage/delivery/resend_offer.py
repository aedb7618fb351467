"""Find the part of the history that a destination has never been sent, so that its page can offer the resend.

That is what arrived before the destination took a topic. It is no gap, since nothing was promised then.
Times are UTC ms.
"""

import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from gateway.broker.report.state import Destination, stored_destinations
from gateway.broker.report.traffic_summary import Seen, seen_in
from gateway.common.installation import audit_log
from gateway.common.status.resend import ALL_SOURCES
from gateway.common.util.filter_index import index_of
from gateway.common.util.periods import divided
from gateway.common.util.times import parse_time
from gateway.manage.delivery.stored_report import read_stored
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import traffic_rows

OFFERED_MS: Final = 7 * 86_400_000  # an owner who has not resent by then wants only the new values
_AUDIT_ENTRIES: Final = 1000
_RESEND: Final = "resend.resend"  # the operation, as the audit log names it
_TEXT_ARGUMENT: Final = re.compile(r'(\w+)=("(?:[^"\\]|\\.)*")')  # in the details of its entry


class Offer(NamedTuple):
    queue: str
    since: int
    until: int


def offer_for(gateway: Gateway, name: str, queue: str, kept_since: int) -> Offer | None:
    """``kept_since`` is the time of the history's oldest message. Raises NoBrokerError and RefusedError."""
    stored = read_stored(gateway)
    known = [one for one in stored_destinations(stored.rows).values() if one.name == queue and not one.end]
    if not known:
        return None
    beginnings = [one for one in _beginnings(known[0]) if one.at > max(kept_since, stored.now - OFFERED_MS)]
    if not beginnings:
        return None
    resends, rows = _resends(gateway, {name, queue}), traffic_rows(gateway)
    for beginning in sorted(beginnings, reverse=True):
        resent = [(resend.first - 1, resend.last + 1) for resend in resends if resend.at >= beginning.at]
        parts = divided((kept_since, beginning.at), resent)[1] if kept_since < beginning.at else []
        if lacking := [(first, last) for first, last in parts if beginning.adds_any(seen_in(rows, first, last))]:
            return Offer(queue, lacking[0][0], lacking[-1][1])
    return None


class _Resend(NamedTuple):
    first: int
    last: int
    at: int


class _Beginning(NamedTuple):
    at: int
    filters: list[str]  # that it has had since then
    earlier_filters: list[str]

    def adds_any(self, traffic: Mapping[str, Seen]) -> bool:
        """Tell whether there were messages on a topic that the destination has taken only since then."""
        new, earlier = index_of(self.filters), index_of(self.earlier_filters)
        return any(
            seen.messages and new.overlaps(topic) and not earlier.overlaps(topic) for topic, seen in traffic.items()
        )


def _beginnings(destination: Destination) -> Iterator[_Beginning]:
    present = [taken for taken in destination.taken if not taken.last]
    for taken in present:
        earlier = [other.filter for other in destination.taken if other.first < taken.first]
        yield _Beginning(taken.first or destination.start, [taken.filter], earlier)


def _resends(gateway: Gateway, names: set[str]) -> list[_Resend]:
    """Return the resends of all sources to a destination that has one of these names."""
    found = []
    for entry in audit_log.entries(gateway.data_dir, _AUDIT_ENTRIES, (audit_log.CHANGES,)):
        arguments, at = dict(_TEXT_ARGUMENT.findall(entry["details"])), entry["time_ms"] or 0
        is_own = entry["operation"] == _RESEND and any(arguments.get("destination") == json.dumps(one) for one in names)
        if is_own and entry["result"] == audit_log.OK and not _is_for_some_sources(entry["details"]):
            with contextlib.suppress(ValueError):
                first, last = (parse_time(json.loads(arguments.get(key, '"now"')), at) for key in ("since", "until"))
                found.append(_Resend(first, last, at))
    return found


def _is_for_some_sources(arguments: str) -> bool:
    return 'reread=["' in arguments and json.dumps(ALL_SOURCES) not in arguments
