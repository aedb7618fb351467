"""Measure the clock of each Sparkplug node, and give its messages the hints that correct their times.

The watch keeps a node's clock under the topic of its NBIRTH. values/clocks has the rule.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, NBIRTH, Node, NodeTopic
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.lives import is_relayed
from gateway.broker.features.conversion.hints import follow_gateway_clock, is_confirmed, save_watch
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.hints import Hints
from gateway.common.base.value_options import Options
from gateway.values.clocks.device_clock import AS_GIVEN, Dating, DeviceClock
from gateway.values.clocks.offsets import FEW_MS, is_device_at_fault
from gateway.values.sparkplug_wire import UnusualError, timestamps_in
from gateway.values.times import EARLIEST_MS

_FIRST_BIRTH_MS: Final = 10_000  # after the connection's beginning; a later birth is measured like data


def hints_for(
    core: Core, connection: Connection | None, source: NodeTopic, payload: bytes, is_live: bool, now: i64
) -> bytes:
    """Learn from a birth or data whose fields are in ``core.nodes.scan``, and return its packed hints."""
    if route_of(core, source.topic).reading_options is None:  # nobody gets its values
        return b""
    state, arrived = conversion_of(core), core.utc_at(now)
    own: int = core.nodes.scan.timestamp
    is_present = abs(arrived - own) <= FEW_MS
    is_live = is_live or (is_present and not core.nodes.scan.historical)  # as after its clock was set back
    times = [own] if is_live and is_present else _times_of(source, payload, own, arrived)
    time = max(times)
    confirmed = is_confirmed(core) or is_device_at_fault(arrived - time, core.arrivals.witness_error_ms)
    is_dated_by_arrival = time <= 0 or (time < EARLIEST_MS and not confirmed)
    if is_dated_by_arrival or _is_left_alone(core.limits.source_options.for_topic(source.topic)):
        return b""
    follow_gateway_clock(core, state)
    memory = state.watch.memory_of(source.node.birth_topic, arrived)
    if memory is None:
        return b""
    clock = memory.only_clock()
    if is_live and not core.arrivals.unset.waits_until:
        if source.kind == NBIRTH and connection is not None and not is_relayed(connection):
            _measure_birth(clock, arrived - time, now - connection.opened_at, arrived, confirmed)
        dating = clock.date_new(time, arrived, confirmed)
        if source.kind > DBIRTH and memory.last_data_time != time:
            memory.last_data_time, memory.first_topic_of_time = time, source.topic
        elif memory.first_topic_of_time == source.topic and clock.may_be_frozen(arrived):  # nodes send only changes
            dating = clock.date_frozen(arrived)
        state.watch.dating.note_witness(clock)
    else:
        dating = clock.date_old(time, arrived)
        if len(times) > 1 and clock.date_old(min(times), arrived).steps != dating.steps:  # it was set in between
            dating = Dating(dating.steps, True)
    memory.note_clock(clock)
    memory.heard = arrived
    if memory.is_unsaved:
        state.watch.account(memory, arrived)
        save_watch(core, state, now)
    return _packed(dating)


def stored_hints(core: Core, node: Node) -> bytes:
    """Return the hints for the times of a node that has sent nothing since the gateway's start."""
    clock = conversion_of(core).watch.clock_of(node.birth_topic)
    if clock is None or _is_left_alone(core.limits.source_options.for_topic(node.birth_topic)):
        return b""
    return _packed(Dating(clock.offsets.steps, False))


def _is_left_alone(options: Options) -> bool:
    return options.arrival_time or options.own_times


def _measure_birth(clock: DeviceClock, lag: int, connected_ms: int, arrived: int, confirmed: bool) -> None:
    """A node dates its first birth between its CONNECT and that birth's arrival."""
    if connected_ms <= _FIRST_BIRTH_MS:
        clock.offsets.measure(lag - connected_ms, lag, arrived, confirmed)


def _times_of(source: NodeTopic, payload: bytes, own: int, arrived: int) -> list[int]:
    """The rows have the metrics' times, so those count rather than the payload's ``own``. A birth's may be old."""
    try:
        times = timestamps_in(payload) or [own]
    except UnusualError:
        return [own]
    restates_old_values = source.kind <= DBIRTH and abs(arrived - max(times)) > FEW_MS
    return [own] if restates_old_values else times


def _packed(dating: Dating) -> bytes:
    if dating is AS_GIVEN:
        return b""
    hints = Hints()
    hints.clock_steps, hints.is_time_unsure = dating.steps, dating.is_unsure
    return hints.pack()
