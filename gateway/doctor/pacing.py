"""The finding about publishers that commit pacing slows down."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.doctor.finding import GATEWAY, WARNING, Finding
from gateway.doctor.store import HERE
from gateway.util.units import size

NAMES_SHOWN: Final = 5


def check(store: Mapping[str, Any]) -> Iterator[Finding]:
    """Judge the ``store`` object of a status. An older gateway sends no ``pacing``."""
    pacing = store.get("pacing")
    if not pacing or not pacing["limited"] or not pacing["interval_ms"]:
        return
    names = ", ".join(pacing["limited"][:NAMES_SHOWN]) + (" and others" if pacing["limited"][NAMES_SHOWN:] else "")
    what = f"commit pacing limits {names} to one inflight window per {pacing['interval_ms']} ms"
    remedy = "keep collectors connected, give the publisher a larger inflight window, or "
    if pacing["fixed"]:
        why = "store.commit_interval_ms is set"
        remedy += "remove store.commit_interval_ms"
    else:
        why = f"the flash wear allowance is spent; {size(pacing['earned_day_bytes'])} a day are added to it"
        remedy += "use storage with more endurance and set store.endurance"
    yield Finding("commit_pacing", WARNING, what, why, remedy, GATEWAY, HERE)
