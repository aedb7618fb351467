"""The findings about commits and their wear. ``forebay status`` shows those of ``check`` too."""

from collections.abc import Iterator
from typing import Final

from gateway.broker.services.alarms import faults, flash_life
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.store import StoreStatus

NAMES_SHOWN: Final = 5


def check(store: StoreStatus) -> Iterator[Found]:
    """Check the ``store`` object of a status report."""
    pacing = store.get("pacing")
    if pacing and pacing["limited"] and pacing["interval_ms"]:
        advice = faults.pacing_advice(pacing)
        names = ", ".join(pacing["limited"][:NAMES_SHOWN]) + (" and others" if pacing["limited"][NAMES_SHOWN:] else "")
        yield catalogue.COMMIT_PACING_LIMITS.found(
            names=names, interval_ms=pacing["interval_ms"], life=advice.life, cause=advice.cause, fix=advice.fix
        )
    else:
        yield from faults.of_pacing(store)


def wear(store: StoreStatus) -> Iterator[Found]:
    """Report a load that is too heavy, and offer shared commits to a gateway without them."""
    yield from flash_life.of_load(store)
    pacing = store.get("pacing")
    if not pacing or pacing.get("shared") is not False:
        return
    if pacing["allowance_bytes"] is None:  # there is no board
        yield catalogue.COMMITS_NOT_SHARED.found(fix=faults.SHARE_COMMAND)
    else:
        yield catalogue.FLASH_COMMITS_NOT_SHARED.found(fix=faults.SHARE_COMMAND)


def is_shared(store: StoreStatus | None) -> bool:
    return store is not None and "pacing" in store and store["pacing"].get("shared", False)
