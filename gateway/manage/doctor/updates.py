"""Offer a flashed gateway the lock on the publishers of its updates."""

from collections.abc import Iterator

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.manage.doctor import checks
from gateway.manage.gateway import Gateway
lazy from gateway.common.installation import privileged


@checks.costly
def check(_gateway: Gateway) -> Iterator[Found]:
    try:
        status = privileged.update_status()
    except privileged.PrivilegedError:  # only a flashed gateway has publishers
        return
    if status.get("publishers_locked") is False:
        yield catalogue.UPDATE_PUBLISHERS_UNLOCKED.found()
