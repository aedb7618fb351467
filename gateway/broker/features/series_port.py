"""The core's interface for ending series: what is known of their last values, and the messages that end them."""

from collections.abc import Callable, Mapping
from typing import Final, final

from gateway.broker.core.log.group_commit import pack_targets
from gateway.broker.core.log.hearing import stored_source
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import SYNCHRONISED, UNSYNCHRONISED, Message
from gateway.broker.core.model.node_lives import Life
from gateway.broker.core.model.session import Route
from gateway.broker.core.routing import fanout
from gateway.broker.core.routing.history_intake import note_unqueued
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.lives import current_births, death_of
from gateway.broker.features.conversion.array_elements import Vanished
from gateway.broker.features.conversion.node_clocks import stored_hints
from gateway.broker.features.conversion.receivers import leads_to_gateway, receiver_of_own_rows
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.tied_series import tie_source
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.carried_decisions import encode_hints
from gateway.common.base.source_tags import SPARKPLUG
from gateway.values.model import Value

CURRENT_MAX: Final = 5000  # retained messages of one filter


@final
class SeriesPort:
    def __init__(self, core: Core) -> None:
        self._core = core

    def current_messages(self, filters: list[str], is_wanted: Callable[[str], bool]) -> list[Message]:
        """Return what the broker has of its own sources without the history: samples, retained messages and births."""
        core = self._core
        found: list[Message] = []
        for filter in filters:
            retained = [message for topic, message in core.retained.match(filter) if not topic.startswith(SPARKPLUG)]
            found += retained[:CURRENT_MAX]
        for topic, first in conversion_of(core).value_samples.by_topic.items():
            if is_wanted(topic):
                sample = first if first.latest is None else first.latest
                message = _kept(topic, sample.payload, sample.offset, sample.arrived, sample.synchronised)
                message.add_property(encode_hints(sample.hints))
                found.append(message)
        for source in core.nodes.sources.values():
            if source.births and is_wanted(source.topic):
                birth = source.births[-1]
                message = _kept(source.topic, birth.payload, birth.offset, birth.ingested_utc, False)
                message.add_property(encode_hints(stored_hints(core, source.node)))
                found.append(message)
        lines = conversion_of(core).line_series
        return [message for message in found if not lines.is_read_by_lines(message.topic.decode(errors="replace"))]

    def retained_since(self, topic: str) -> int:
        """Return the arrival of a topic's retained message in UTC ms, or 0."""
        for _topic, message in self._core.retained.match(topic):
            return int(self._core.arrivals.time_of(message, 0)[0])
        return 0

    def connected_topics(self, topics: set[str]) -> set[str]:
        """Return those of the topics on which a client that is still connected has published."""
        routes = (route for connection in self._core.connections for route in connection.routes.values())
        return {route.name for route in routes if route.name in topics and not route.is_blocked}

    def take_lives(self) -> list[Life | Vanished]:
        """Return the Sparkplug births and deaths since the last call, and the elements that arrays have lost."""
        arrays = conversion_of(self._core).array_elements
        if not self._core.lives.waiting and not arrays.vanished:
            return []
        return [*arrays.take_vanished(), *self._core.lives.take()]

    def source_of(self, topic: str) -> str:
        """Return the name that the record of presence has for a topic's values."""
        return stored_source(self._core, topic)[0]

    def absent_nodes(self, away_since: Mapping[tuple[str, str | None], int]) -> list[Life]:
        """Return a death for each of these nodes and devices, which are named as in the record of presence."""
        core, deaths = self._core, list[Life]()
        for node in core.nodes.by_key.values():
            for device, source in node.birth_sources.items():
                utc_ms = away_since.get(stored_source(core, source.topic.replace("BIRTH/", "DATA/", 1)))
                births = current_births(node, device or None) if utc_ms else []
                if utc_ms and births:
                    lead_ms = node.birth_timestamp - births[0].birth.ingested_utc
                    node.note_clock_hints(stored_hints(core, node))
                    node_ms = core.converter.node_time(node, utc_ms + lead_ms) if node.birth_timestamp > 0 else 0
                    topic = source.topic.replace("BIRTH/", "DEATH/", 1)
                    deaths.append(death_of(core, node, topic, births, utc_ms, node_ms))
        return deaths

    def uplinks_to_gateways(self) -> list[str]:
        """Return the client ids of the uplinks that take the gateway's own rows along."""
        core = self._core
        sessions = [core.sessions.get(uplink.client_id) for uplink in uplinks_of(core).configured.values()]
        return [session.client_id for session in sessions if session is not None and leads_to_gateway(core, session)]

    def has_birth(self, birth_topic: str) -> bool:
        source = self._core.nodes.sources.get(birth_topic)
        return source is not None and len(source.births) > 0

    def array_elements(self, topic: str) -> dict[str, list[Value]]:
        return conversion_of(self._core).array_elements.of(tie_source(topic))

    def publish_to_all(self, topic: str, payload: bytes, now: int) -> None:
        """Publish in the place of an input."""
        core = self._core
        route = route_of(core, topic)
        message = self._own_message(route, payload, b"", now)
        core.converter.decide(None, route, message, False, now)
        fanout.deliver_own(core, route, message, None, now)
        self._keep(message)

    def publish_to_values(self, topic: str, payload: bytes, props: bytes, receivers: list[str], now: int) -> None:
        """Queue a message only for those of the ``receivers`` that take this topic as values, or pass it on."""
        core = self._core
        allowed = conversion_of(core).line_series.own_rows(topic, receivers)
        if receivers and not allowed:
            return
        whole = route_of(core, topic)
        route = Route(whole.topic, topic, whole.generation)
        route.durable_targets = [
            target for target in whole.durable_targets if receiver_of_own_rows(core, target, topic) in allowed
        ]
        route.packed_targets = pack_targets(route.durable_targets)
        message = self._own_message(route, payload, props, now)
        if route.durable_targets and fanout.has_room(core, route, message, None):
            fanout.deliver_durable(core, route, message, None, False, now)
        self._keep(message)

    def _own_message(self, route: Route, payload: bytes, props: bytes, now: int) -> Message:
        message = Message(route.topic, payload, 1, False, props)
        message.cannot_refuse = True
        message.awaits_commit = True  # after a crash, all destinations have it or none
        self._core.arrivals.date(message, now)
        return message

    def _keep(self, message: Message) -> None:
        """Trends and live values need the message even if no destination takes it."""
        if message.offset == 0 and self._core.log.history.on:
            note_unqueued(self._core, message)


def _kept(topic: str, payload: bytes, offset: int, arrived: int, is_synchronised: bool) -> Message:
    message = Message(topic.encode(), payload, 1, False)
    message.offset = offset
    message.arrived_utc = arrived
    message.clock_state = SYNCHRONISED if is_synchronised else UNSYNCHRONISED
    return message
