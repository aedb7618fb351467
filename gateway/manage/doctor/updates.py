"""Offer a flashed gateway the lock on the publishers of its updates."""

from collections.abc import Iterator

from gateway.common.problems.findings import GATEWAY, HERE, NOTE
from gateway.manage.doctor.finding import Finding


def check(publishers_locked: bool | None) -> Iterator[Finding]:
    """``publishers_locked`` is None if the gateway has no such lock."""
    if publishers_locked is False:
        yield Finding(
            "update_publishers_unlocked",
            NOTE,
            "the signers of updates are not locked",
            "whoever steals an admin's login or breaks into the broker can add a signer, and replace the system",
            "forebay update lock",
            GATEWAY,
            HERE,
        )
