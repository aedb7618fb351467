"""Track what an uplink's sessions at remote brokers are subscribed to, and end the subscriptions that are not wanted.

A remote broker would otherwise send and queue the messages of a removed rule or address forever.
"""

import random
from typing import final

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink.former_addresses import DialTarget, FormerSessions, incoming, place_of
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.uplink_log import UplinkLog
from gateway.common.base.uplink_config import (
    Event,
    Login,
)
from gateway.common.settings.groups.uplink import UplinkRow


@final
class RemoteSubscriptions:
    """``former`` has the sessions at addresses or under client ids that are no longer in the settings."""

    def __init__(self, row: UplinkRow, client_id: str, site: Site, log: UplinkLog) -> None:
        self.former = FormerSessions(row, client_id, site.remembered, log.warn)
        self.expiry_s = -1  # the session expiry that the remote has imposed, -1 = none
        self._row, self._client_id = row, client_id
        self._incoming = incoming(row)
        self._site = site
        self._port = site.turn.router.port(UplinkPort)
        self._log = log

    def use(self, row: UplinkRow, client_id: str) -> None:
        """Take new settings."""
        self._row, self._client_id = row, client_id
        self._incoming = incoming(row)
        self.former.use(row, client_id)

    def disown(self) -> None:
        """Forget the sessions of the current client id, because they belong to another client."""
        for remote in self._row.addresses:
            self.former.ask(place_of(remote), self._client_id, set())

    def wanted(self, login: Login) -> set[str]:
        """Return the filters that should outlast a connection."""
        if login.clean:
            return set()
        return self._incoming | ({login.beat_topic} - {""})

    def asked(self, login: Login) -> set[str]:
        """Return the filters that the session may be subscribed to."""
        return self.former.asked(login.remote, login.client_id)

    def set_asked(self, login: Login, filters: set[str]) -> None:
        self.former.ask(login.remote, login.client_id, filters)
        self._site.save_soon()

    def replacing(self, old: Link | None, attempt: Link) -> None:
        """Before a CONNECT, note in its login which filters end with the old connection."""
        login = attempt.login
        if old is not None and not login.visits:
            here, there = ((link.login.client_id, link.login.remote, link.ip) for link in (old, attempt))
            login.ends_filters = sorted(self.asked(old.login)) if here != there else []
        if login.ends_filters:  # it subscribes at once, and may then fail
            self._subscribing(attempt, self.asked(login) | self.wanted(login))

    def connected(self, link: Link, event: Event, now: int) -> None:
        """After a CONNACK, unsubscribe from the filters of removed rules, and note the session expiry."""
        wanted = self.wanted(link.login)
        gone = self.asked(link.login) - wanted if event.present else set()
        self._subscribing(link, wanted | gone)
        if gone:
            self._port.unsubscribe(self._row.name, sorted(gone), now)
            self._log.info(f"no longer subscribed to {', '.join(sorted(gone))}")
        self._note_expiry(link, event.expiry_s)

    def unvisited(self) -> int:
        """Return an address whose remote session is still subscribed and therefore queues incoming messages, or 0.

        Addresses of former sessions are numbered after the configured addresses.
        """
        addresses = self._row.addresses
        first, *others = map(place_of, addresses)
        candidates = []
        if not self._row.clean_session:
            candidates = [
                index
                for index, place in enumerate(others, 1)
                if place != first and self.former.asked(place, self._client_id) & self._incoming
            ]
        candidates += range(len(addresses), len(addresses) + len(self.former.left()))
        return random.choice(candidates) if candidates else 0

    def _subscribing(self, link: Link, filters: set[str]) -> None:
        """Record a session's filters, and the current settings needed to reconnect to it later."""
        self.set_asked(link.login, filters)
        self.former.note(DialTarget(self._row, link.remote, self._client_id), link.login)

    def _note_expiry(self, link: Link, granted_s: int) -> None:
        granted_s = granted_s if granted_s < link.login.session_expiry_s else -1
        if granted_s >= 0 and granted_s != self.expiry_s:
            self._log.warn(
                f"{link.remote} lowers the session expiry to {granted_s} s: "
                "incoming messages are lost in a longer outage"
            )
        self.expiry_s = granted_s
