"""The interface through which the core has payloads read, dated and converted, without knowing how.

Some receivers get a message with its arrival time, or as values in JSON or line protocol. A message passes the
converter at three points:

1. ``decide``, when it arrives. What is decided there is stored with the message, so every delivery gives the same rows.
2. ``is_converting``, when it is next in a queue. A large payload is converted in steps while it waits there.
3. ``converted``, when it is sent.

The defaults leave every message as it is. ``gateway.broker.features.conversion`` has the broker's converter.
``now`` is monotonic ms.
"""

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth, Node, NodeTopic
from gateway.broker.core.model.unnamed import Unnamed
from gateway.common.base.store_batch import Snapshot


class Converter:
    # start-up and settings

    def restore(self, snapshot: Snapshot, now: int) -> None:
        """Load the stored state, after the log and before the wills of the last run are published."""

    def configure(self, now: i64) -> None:
        """Take the settings, before the sessions of new destinations are created."""

    # arrival

    def decides_for(self, uplink_id: str) -> bool:
        """Tell whether an uplink leads to a gateway that takes the results of ``decide``."""
        return False

    def decide(
        self,
        connection: Connection | None,
        route: Route,
        message: Message,
        dup: bool,
        now: i64,
        login: str = "",
        is_will: bool = False,
    ) -> None:
        """Decide a message's hints, and what tells its rows from others of the same time.

        This may add a property, so call it before the message is retained or queued. For a client's message that
        has no connection any more, ``login`` is the login for whose machine it is published.
        """

    # delivery

    def take_from_gateway(
        self, connection: Connection, route: Route, sent_props: bytes, message: Message, now: i64
    ) -> None:
        """Note on a message that another gateway forwards whose it is, and how it is read. It precedes ``decide``."""

    def route_for_own_rows(self, route: Route, message: Message) -> Route:
        """Return the targets of a message that a line has made itself."""
        return Route(route.topic, route.name, route.generation)

    def must_queue(self, connection: Connection, message: Message, now: i64) -> bool:
        """Tell whether a message must not bypass the queue, because it has to be converted in steps."""
        return False

    def is_large(self, connection: Connection, message: Message) -> bool:
        """Tell whether a message is too large to be converted in one step."""
        return False

    def must_await_clock(self, connection: Connection, message: Message) -> bool:
        """Tell whether a message must stay queued until the clock is set, because its values have no time."""
        return False

    def is_converting(self, session: Session, connection: Connection, delivery: Delivery, now: i64) -> bool:
        """Work on the delivery that is next, and tell whether it must still wait. A tick tries again."""
        return False

    def converted(self, connection: Connection, delivery: Delivery, now: i64) -> list[Delivery | None]:
        """Return the forms in which a delivery can be sent, the configured one first; None if it cannot be made."""
        return [delivery]

    def note_omission(self, connection: Connection, delivery: Delivery) -> None:
        """Count and report a delivery that was not sent in the first form of ``converted``."""

    def first_part(self, session: Session, connection: Connection, delivery: Delivery, lines: Delivery) -> Delivery:
        """Return as much of a delivery's line protocol as may be sent now. The rest stays in ``session.inflight``."""
        return lines

    # Sparkplug metrics, which the core does not read itself

    def check_live_data(self, source: NodeTopic, message: Message, now: i64) -> None:
        """Note in ``Nodes.undefined`` the metrics that the node's current births lack, and set ``is_timely``."""

    def date_node(
        self, connection: Connection | None, source: NodeTopic, payload: bytes, is_live: bool, now: i64
    ) -> bytes:
        """Return the hints that correct the times of the birth or data in ``Nodes.scan``."""
        return b""

    def node_time(self, node: Node, timestamp: int) -> int:
        """Correct a time as that of the node's last live message. Return 0 for a missing one."""
        return max(timestamp, 0)

    def check_late_data(self, source: NodeTopic, payload: bytes) -> None:
        """Make ``Nodes.origin`` unsure if the data has an alias that its presumed birth lacks."""

    def last_row_time(self, topic: str) -> int:
        """Return the latest time, in UTC ms, that a value of a node or device has had, or 0 if that is not known."""
        return 0

    def needs_birth(self, source: NodeTopic, payload: bytes) -> bool:
        """Tell whether Sparkplug data has a metric that only a birth can name."""
        return False

    def awaits_birth(self, message: Message, now: i64) -> bool:
        """Tell whether a birth may still arrive that decides how a late message is named."""
        return False

    def prepare_copy(self, provenance: Provenance) -> None:
        """Keep the births of a Sparkplug message for the copy that is about to be queued, and reserve its id."""

    def births_of(self, message: Message) -> list[KnownBirth]:
        """Return the births that may name a queued message. They are final once ``awaits_birth`` is False."""
        return []

    def add_births(self, message: Unnamed) -> None:
        """Give a message the stored births of its node that may name it."""

    def definitions_for(self, message: Unnamed) -> bytes:
        """Return the part of a message's births that names its metrics; empty if that is unknown."""
        return b""

    def forget_birth(self, birth: Birth) -> None:
        """Drop what is cached about a birth. Call this before the birth is deleted, or its payload is freed."""
