"""Decide a message's hints when it arrives, so that every later delivery and resend gives the same rows.

``decide_hints`` must run before the ties are decided, since those belong to the values that the hints give. The rules
are in values/watch.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import SYNCHRONISED, Message
from gateway.broker.core.model.session import Connection, Route
from gateway.broker.core.outbound.ownership import acting_login, machine_login
from gateway.broker.features.conversion.plain_values import is_decoded_topic, plain_reading, put_rows
from gateway.broker.features.conversion.state import ConversionState, conversion_of
from gateway.common.base.carried_decisions import encode_hints, ends_in
from gateway.common.base.hints import with_waiting
from gateway.common.base.stamp import is_sparkplug
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.value_options import Options, with_hints
from gateway.values.model import SteppedReading
from gateway.values.watch.arrival import Arrival

_UNSENT_MAX: Final = 1000  # behind more messages, a receiver would find the reading forgotten
_STEP_MS: Final = 1000  # a smaller change of the gateway's clock does not matter


@final
class _SharedArrival(Arrival):
    """The receivers that keep up share its readings. Without any, keeping them would only cost time."""

    def __init__(self, core: Core, route: Route, message: Message, options: Options) -> None:
        super().__init__(route.name, message.payload, message.arrived_utc, message.clock_state == SYNCHRONISED, options)
        self.last_reading: SteppedReading | None = None
        self.last_hints: bytes = b""  # with which it was read
        self._core = core
        self._is_shared = _has_prompt_receiver(route)

    def reading(self, hints: bytes) -> SteppedReading:
        core, options = self._core, with_hints(self.options, hints)
        if self._is_shared:
            reading = plain_reading(core, self.topic, self.payload, self.arrived, self.is_synchronised, options)
        else:
            plans = conversion_of(core).plans
            reading = plans.reading(self.topic, self.payload, self.arrived, self.is_synchronised, options)
        self.last_reading = reading
        self.last_hints = hints
        return reading

    def machine_login(self) -> str:
        return machine_login(self._core, self.login, self.topic)

    def stored_name(self, name: str) -> str:
        tags = self._core.limits.source_options.tags_for(self.topic)
        rule = None if tags is None else tags.rule_of(name)
        return name if rule is None else rule.name


def _has_prompt_receiver(route: Route) -> bool:
    for target in route.targets:
        session, backlog = target.session, target.backlog
        is_behind = backlog is not None and backlog.count - len(backlog.inflight) > _UNSENT_MAX
        if session is not None and session.connection is not None and not is_behind:
            return True
    return len(route.groups) > 0


def restore(core: Core, snapshot: Snapshot) -> None:
    conversion_of(core).watch.load(snapshot.bridge)


def decide_hints(
    core: Core,
    connection: Connection | None,
    login: str,
    route: Route,
    message: Message,
    dup: bool,
    is_will: bool,
    now: i64,
) -> SteppedReading | None:
    """Return the message's reading under its hints, if one was begun. ``login`` applies without a connection."""
    if connection is not None:
        if connection.stamping.takes_decisions:
            return None  # its first gateway has decided
        session = connection.session
        login = "" if session is None else acting_login(core, session.permissions, session.user, route.name)
    options = route.reading_options
    if options is None or not message.arrived_utc or is_sparkplug(message.topic):
        return None
    if len(ends_in(message.props)) > 0 or is_decoded_topic(core, message):  # the gateway's own values
        return None
    arrival = _SharedArrival(core, route, message, core.limits.source_options.for_topic(route.name, options))
    arrival.login = login
    arrival.is_retained = message.retain
    arrival.is_will = is_will
    arrival.awaits_clock = core.arrivals.unset.waits_until != 0
    arrival.is_retransmitted = dup or message.was_cut_off
    arrival.is_own = connection is not None and connection.is_input
    state = conversion_of(core)
    arrival.is_confirmed = arrival.is_synchronised or is_confirmed(core)
    arrival.witness_error_ms = core.arrivals.witness_error_ms
    follow_gateway_clock(core, state)
    hints = state.watch.hints_for(arrival)
    if connection is not None and connection.stamping.waited_ms:
        hints = with_waiting(hints, connection.stamping.waited_ms)
        arrival.last_reading = None  # it was read without that hint
    if len(hints) > 0:
        message.add_property(encode_hints(hints))
    save_watch(core, state, now)
    reading = arrival.last_reading
    if reading is not None and route.tie_options is None:  # otherwise the ties count it
        state.shared_readings.count(reading.result.work)
    return reading if arrival.last_hints == hints else None


def is_confirmed(core: Core) -> bool:
    """Tell whether the gateway's clock is known to be right."""
    return core.arrivals.is_confirmed or core.arrivals.state == SYNCHRONISED


def save_watch(core: Core, state: ConversionState, now: i64) -> None:
    if len(state.watch.unsaved) > 0:
        put_rows(core, state.watch.take_unsaved(), now)


def follow_gateway_clock(core: Core, state: ConversionState) -> None:
    """Tell the watch if the gateway's clock was set since the last message."""
    offset_ms: int = core.arrivals.offset_ms
    step_ms = offset_ms - state.clock_offset_ms
    if abs(step_ms) > _STEP_MS:
        if state.clock_offset_ms:
            state.watch.follow_step(step_ms)
        state.clock_offset_ms = offset_ms
