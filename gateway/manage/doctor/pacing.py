"""The findings about commits and their wear. ``forebay status`` shows those of ``check`` too."""

from collections.abc import Iterator
from typing import Final

from gateway.broker.services.alarms import faults, flash_life
from gateway.common.problems.findings import GATEWAY, HERE, NOTE, WARNING
from gateway.common.status.store import StoreStatus
from gateway.manage.doctor.finding import Finding, finding_of

NAMES_SHOWN: Final = 5


def check(store: StoreStatus) -> Iterator[Finding]:
    """Check the ``store`` object of a status report."""
    pacing = store.get("pacing")
    if pacing and pacing["limited"] and pacing["interval_ms"]:
        advice = faults.pacing_advice(pacing)
        names = ", ".join(pacing["limited"][:NAMES_SHOWN]) + (" and others" if pacing["limited"][NAMES_SHOWN:] else "")
        what = f"spaced commits limit {names} to one inflight window per {pacing['interval_ms']} ms{advice.life}"
        yield Finding("commit_pacing", WARNING, what, advice.cause, advice.fix, GATEWAY, HERE)
    else:
        yield from map(finding_of, faults.of_pacing(store))


def wear(store: StoreStatus) -> Iterator[Finding]:
    """Report a load that is too heavy, and offer shared commits to a gateway without them."""
    yield from map(finding_of, flash_life.of_load(store))
    pacing = store.get("pacing")
    if not pacing or pacing.get("shared") is not False:
        return
    if pacing["allowance_bytes"] is None:  # there is no board
        what = "commits are not shared, so steady traffic takes more CPU time and disk writes than it needs to"
        why = "sharing holds a PUBACK for up to 0.5 s while that does not slow its device; the crash window stays"
    else:
        what = "commits are not shared, so the storage wears several times faster than it needs to"
        why = (
            "sharing slows no device and replaces spaced commits; on a flash card, a crash can then lose the last "
            "second of Sparkplug data at QoS 0, instead of 100 ms"
        )
    yield Finding("commits_not_shared", NOTE, what, why, faults.SHARE_COMMAND, GATEWAY, HERE)


def is_shared(store: StoreStatus | None) -> bool:
    return store is not None and "pacing" in store and store["pacing"].get("shared", False)
