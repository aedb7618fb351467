"""The broker's ``Converter``. core/model/converter.py says when the core calls each method."""

from typing import final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.converter import Converter
from gateway.broker.core.model.line_contacts import VALUES_ASKED_KEY, LineContacts
from gateway.broker.core.model.line_names import NAMES_KEY, LineNames
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth, Node, NodeTopic
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.core.sparkplug.births import keep_births_for_copy
from gateway.broker.core.sparkplug.ingest import reserve
from gateway.broker.features.conversion import (
    clock_wait,
    continuity,
    from_gateways,
    heard_readings,
    hints,
    node_clocks,
    plain_values,
    point_limit,
    prefixed,
    sparkplug_births,
    stamping,
    ties,
    undefined_metrics,
)
from gateway.broker.features.conversion.line_series import EARLIER_KEY
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.tied_series import tie_source
from gateway.common.base.clock_steps import corrected
from gateway.common.base.hints import unpack_hints
from gateway.common.base.store_batch import Snapshot


@final
class ValueConverter(Converter):
    def __init__(self, core: Core) -> None:
        self._core = core
        self._state = conversion_of(core)

    def restore(self, snapshot: Snapshot, now: int) -> None:
        hints.restore(self._core, snapshot)
        ties.restore(self._core, snapshot, now)
        self._state.line_series.load(str(snapshot.meta.get(EARLIER_KEY, "")), snapshot.bridge)
        self._core.state(LineNames).load(str(snapshot.meta.get(NAMES_KEY, "")))
        self._core.state(LineContacts).values_asked_at = str(snapshot.meta.get(VALUES_ASKED_KEY, "0"))

    def configure(self, now: i64) -> None:
        ties.configure_exact_times(self._core, self._core.nodes.utc_exact, now)
        series = self._state.line_series
        names, logins = self._core.state(LineNames), self._core.limits.trusted_time_users
        names.admit_only(self._core, set(logins))
        series.forget_dismissed({names.of(login) for login in logins})
        if len(series.unsaved) > 0:
            plain_values.put_rows(self._core, series.take_unsaved(), now)

    def decides_for(self, uplink_id: str) -> bool:
        return self._state.exact_times.is_on(uplink_id)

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
        is_from_line = connection is not None and connection.stamping.is_admitted_line
        if not is_from_line and len(self._state.line_series.by_source) > 0:
            self._state.line_series.note_local(route.name)
        if route.is_prefixed_sparkplug and (connection is None or not connection.stamping.is_from_gateway):
            prefixed.name_metrics(self._core, connection, route.name, b"", message)
        begun = hints.decide_hints(self._core, connection, login, route, message, dup, is_will, now)
        readings = ties.decide_ties(self._core, connection, route, message, dup, now, begun)
        if connection is not None:
            heard_readings.hear(self._core, connection, route, readings, dup, now)

    def take_from_gateway(
        self, connection: Connection, route: Route, sent_props: bytes, message: Message, now: i64
    ) -> None:
        from_gateways.take(self._core, connection, route, sent_props, message, now)

    def route_for_own_rows(self, route: Route, message: Message) -> Route:
        return from_gateways.route_for_own_rows(self._core, route, message)

    def must_queue(self, connection: Connection, message: Message, now: i64) -> bool:
        return plain_values.must_queue(self._core, connection, message, now)

    def is_large(self, connection: Connection, message: Message) -> bool:
        return plain_values.is_large(connection, message)

    def must_await_clock(self, connection: Connection, message: Message) -> bool:
        return clock_wait.must_await_clock(self._core, connection, message)

    def is_converting(self, session: Session, connection: Connection, delivery: Delivery, now: i64) -> bool:
        return plain_values.is_converting(self._core, session, connection, delivery, now)

    def converted(self, connection: Connection, delivery: Delivery, now: i64) -> list[Delivery | None]:
        return stamping.variants(self._core, connection, delivery, now)

    def note_omission(self, connection: Connection, delivery: Delivery) -> None:
        stamping.note_omission(self._core, connection, delivery)

    def first_part(self, session: Session, connection: Connection, delivery: Delivery, lines: Delivery) -> Delivery:
        return point_limit.first_part(session, connection, delivery, lines)

    def check_live_data(self, source: NodeTopic, message: Message, now: i64) -> None:
        undefined_metrics.check_live_data(self._core, source, message, now)

    def date_node(
        self, connection: Connection | None, source: NodeTopic, payload: bytes, is_live: bool, now: i64
    ) -> bytes:
        return node_clocks.hints_for(self._core, connection, source, payload, is_live, now)

    def node_time(self, node: Node, timestamp: int) -> int:
        return corrected(timestamp, unpack_hints(node.clock_hints).clock_steps) if timestamp > 0 else 0

    def check_late_data(self, source: NodeTopic, payload: bytes) -> None:
        continuity.check_aliases(self._core, source, payload)

    def last_row_time(self, topic: str) -> int:
        tags = self._core.limits.source_options.tags_for(topic)
        stored_topic = topic if tags is None else tags.topic
        source = conversion_of(self._core).exact_times.memory.sources.get(tie_source(stored_topic))
        return 0 if source is None else source.recent.newest

    def needs_birth(self, source: NodeTopic, payload: bytes) -> bool:
        return continuity.needs_birth(payload, source.node.has_birth(source.device))

    def awaits_birth(self, message: Message, now: i64) -> bool:
        return sparkplug_births.awaits_birth(self._core, message, now)

    def prepare_copy(self, provenance: Provenance) -> None:
        reserve(self._core)
        keep_births_for_copy(self._core, provenance)

    def births_of(self, message: Message) -> list[KnownBirth]:
        return sparkplug_births.births_of(self._core, message)

    def add_births(self, message: Unnamed) -> None:
        sparkplug_births.add_births(self._core, None, message)

    def definitions_for(self, message: Unnamed) -> bytes:
        excerpt = self._state.naming.excerpt
        return b"" if excerpt is None else excerpt(message)

    def forget_birth(self, birth: Birth) -> None:
        self._state.naming.forget(birth)
