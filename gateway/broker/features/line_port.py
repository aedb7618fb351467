"""Tell a service which admitted lines have connected, and what they have said about themselves."""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.line_contacts import VALUES_ASKED_KEY, LineContact, LineContacts, LineFacts
from gateway.broker.core.model.line_names import LineNames
from gateway.broker.core.session.lifecycle import disconnect
from gateway.broker.features.conversion.line_series import LineSeries
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.line_marks import RELAYED_BY
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION


@final
class LinePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._contacts = core.state(LineContacts)

    def contact(self, login: str) -> LineContact | None:
        """Return None if the login has not connected since the start, or since it was admitted."""
        return self._contacts.by_login.get(login)

    def facts(self) -> dict[str, LineFacts]:
        """Return what the lines have sent, by the names of their rows."""
        found: dict[str, LineFacts] = {}
        names = self._core.state(LineNames).by_login
        for login, contact in self._contacts.by_login.items():
            if contact.is_gateway and login in names:
                found[names[login]] = contact.facts
                for name, facts in contact.facts.relayed.items():
                    found[names[login] + RELAYED_BY + name] = facts
        return found

    def name_of(self, login: str) -> str:
        return self._core.state(LineNames).of(login)

    def series(self) -> LineSeries:
        return conversion_of(self._core).line_series

    def sources(self) -> list[str]:
        """List the topics and the filters of the nodes that only lines send, which know their machines themselves."""
        series = self.series()
        return [source for source in series.by_source if series.is_read_by_lines(source)]

    def ask_for_current_values(self, now: int) -> None:
        """Have each line send its current values. It learns that from its next CONNACK, also if it is away now."""
        core = self._core
        if not core.state(LineNames).by_login:
            return
        self._contacts.values_asked_at = str(core.utc_at(now))
        core.open_commit.put_meta(VALUES_ASKED_KEY, self._contacts.values_asked_at)
        core.open_commit.make_urgent()
        for connection in list(core.connections):
            if connection.stamping.takes_rules and connection.session is not None:
                disconnect(core, connection, ADMINISTRATIVE_ACTION, now, "a destination needs its current values")

    def forget(self, login: str) -> None:
        self._contacts.by_login.pop(login, None)
