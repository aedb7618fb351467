"""The addresses that were removed from an uplink's settings while its session there was still subscribed.

Each is visited with the settings that it had, so that it never sees newer credentials. They are kept only in RAM.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

from gateway.core.base.uplink_config import OUT
from gateway.settings.uplink import UplinkRow
from gateway.settings.uplink_kinds import Remote

KEPT_MAX: Final = 8


class Target(NamedTuple):
    """An address with the settings to connect with."""

    row: UplinkRow
    remote: Remote
    client_id: str


def place_of(remote: Remote) -> str:
    return f"{remote.host}:{remote.port}"


@final
class FormerAddresses:
    """``asked`` returns the filters that the session at a host and port may have."""

    def __init__(self, asked: Callable[[str], set[str]]) -> None:
        self._asked = asked
        self._targets: list[Target] = []

    def replace(self, old: UplinkRow, client_id: str, new: UplinkRow) -> None:
        """Note a change of the settings."""
        current = {place_of(remote) for remote in new.addresses}
        targets = self.subscribed() + [Target(old, remote, client_id) for remote in old.addresses]
        self._targets = [one for one in targets if place_of(one.remote) not in current][-KEPT_MAX:]

    def subscribed(self) -> list[Target]:
        """Return those whose session still queues incoming messages."""
        return [one for one in self._targets if self._asked(place_of(one.remote)) & incoming(one.row)]

    def notes(self) -> list[str]:
        return [f"the session at the removed address {one.remote} is still subscribed" for one in self.subscribed()]


def incoming(row: UplinkRow) -> set[str]:
    """Return the remote filters of the "in" rules."""
    return {rule.there for rule in row.rules if rule.direction != OUT}
