"""Track the MQTT clients that publish under one Sparkplug node id.

``sparkplug/publishers.py`` updates this state for each message, so that one machine's birth never names another
machine's values. ``record_birth`` is called only for an NBIRTH that becomes the current one.
"""

from typing import Final, final

from gateway.broker.core.model.connection import BaseConnection

FORMER_MAX: Final = 8


@final
class SideConnection:
    """A connection that publishes for a node beside the one of its NBIRTH, such as that of a device."""

    def __init__(self) -> None:
        self.unproven: bool = False  # it is not known to continue the node's connection


@final
class NodeClients:
    def __init__(self) -> None:
        self.current: str = ""  # the client id of the last NBIRTH
        self.former: list[str] = []  # other ids that sent one before, the latest last
        # The births are not those of one machine, so none may name another client's late data. This stays set while
        # any of the machines may still send a backlog.
        self.has_several_machines: bool = False
        self.rival: str = ""  # the last other client that published for the same node or device as the current one
        self.side_connections: dict[BaseConnection, SideConnection] = {}  # since the last NBIRTH
        self.side_seqs: set[int] = set()  # numbers that they have used, and the node's connection has yet to pass

    def record_birth(self, client_id: str, follows_clean_end: bool) -> None:
        """Record an NBIRTH. ``follows_clean_end``: it is on a new connection, and the last one left no backlog."""
        if client_id in self.former:
            self.former.remove(client_id)
            self.has_several_machines = True
            self.rival = self.current
        elif follows_clean_end:
            self.has_several_machines = False
        if self.current and self.current != client_id:
            self.former = [*self.former[1 - FORMER_MAX :], self.current]
        self.current = client_id
        self.side_connections = {}
        self.side_seqs = set()

    def forget(self, client_id: str) -> None:
        """Forget a gateway that the node has left. It stays connected, but is no second machine."""
        self.former = [other for other in self.former if other != client_id]
        if self.current == client_id:
            self.current = ""
        if self.rival == client_id:
            self.rival = ""

    def side_connection(self, connection: BaseConnection) -> SideConnection:
        side = self.side_connections.get(connection)
        if side is None:
            self.side_connections = {other: known for other, known in self.side_connections.items() if not other.closed}
            side = SideConnection()
            self.side_connections[connection] = side
        return side
