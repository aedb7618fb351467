"""Tell a service which admitted lines have connected, and what they have said about themselves."""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.line_contacts import LineContact, LineContacts, LineFacts


@final
class LinePort:
    def __init__(self, core: Core) -> None:
        self._contacts = core.state(LineContacts)

    def contact(self, login: str) -> LineContact | None:
        """Return None if the login has not connected since the start, or since it was admitted."""
        return self._contacts.by_login.get(login)

    def facts(self) -> dict[str, LineFacts]:
        """Return what the lines have sent, by their names."""
        contacts = self._contacts.by_login
        return {login: contact.facts for login, contact in contacts.items() if contact.is_gateway}

    def forget(self, login: str) -> None:
        self._contacts.by_login.pop(login, None)
