"""Decide a message's ties when it arrives, so that every later delivery and resend gives the same rows.

A tie tells the different readings of one series and millisecond apart (values/ties). ``decide_ties`` must run
before the message is retained or queued, because it may add a property and so change its size. A message that is not
decided here is numbered at its delivery.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.history_record import NEAR_MS
from gateway.broker.core.model.message import SYNCHRONISED, Message
from gateway.broker.core.model.session import Connection, Route
from gateway.broker.features.conversion.exact_times import META_KEY
from gateway.broker.features.conversion.plain_values import plain_reading, save_numbered_readings
from gateway.broker.features.conversion.sparkplug_values import read_sparkplug
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.carried_decisions import encode_ties
from gateway.common.base.stamp import LINE_VALUES, RECEIVED_KEY, is_sparkplug
from gateway.common.base.store_batch import FROM_BACKUP, Snapshot
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.values.forms import prepare_points
from gateway.values.model import STEP_WORK, Result
from gateway.values.ties.carried import pack_ties
from gateway.values.ties.rules import Numbering

# A message beyond one of these limits is read only at delivery, in steps that hold up no other client.
PAYLOAD_BYTES_MAX: Final = 262_144
VALUES_MAX: Final = 8192  # their ties fit into one property
_WORK_MAX: Final = 20 * STEP_WORK


def restore(core: Core, snapshot: Snapshot, now: int) -> None:
    """Load the destinations' switches and the ties that earlier runs have given out."""
    state = conversion_of(core)
    exact_times = state.exact_times
    exact_times.load(str(snapshot.meta.get(META_KEY, "")))
    last_run_end = snapshot.meta.get("clock.wall_ms")
    exact_times.last_run_end = last_run_end if isinstance(last_run_end, int) else 0
    exact_times.saved_rows.load(snapshot.bridge)
    if snapshot.meta.get(FROM_BACKUP):
        exact_times.saved_rows.skip_ahead()
        if exact_times.memory.unsaved:
            save_numbered_readings(core, now)
    state.checksum_ties.restore(snapshot.bridge)
    state.checksum_ties.has_seen_all = core.log.next_offset <= 1


def configure_exact_times(core: Core, is_synchronised: bool, now: i64) -> None:
    """Take the destinations' settings, before the sessions of new ones are created."""
    receivers = [collector for collector in core.limits.declared if collector.stamp.place == LINE_VALUES]
    if not receivers:
        return
    state = conversion_of(core)
    before = state.exact_times.pack()
    users = {session.user for session in core.sessions.values() if session.durable}
    after = state.exact_times.delivered_until(core.utc_at(now), is_synchronised)
    for collector in receivers:
        has_session = collector.user in users or collector.client_id in core.sessions
        state.exact_times.configure(collector.stamp.receiver, collector.stamp.exact_times, has_session, after)
    _save_switches(core, before)


def note_remote(core: Core, uplink_id: str, is_gateway: bool, has_session: bool) -> None:
    """Remember whether an uplink leads to a gateway that takes ties, so that they are also decided during an outage."""
    state = conversion_of(core)
    if state.exact_times.is_on(uplink_id) != is_gateway:
        before = state.exact_times.pack()
        state.exact_times.configure(uplink_id, is_gateway, has_session, core.utc_at(core.checked_at))
        core.subscriptions.generation += 1  # invalidates the cached routes
        _save_switches(core, before)


def _save_switches(core: Core, before: str) -> None:
    after = conversion_of(core).exact_times.pack()
    if after != before:
        core.open_commit.put_meta(META_KEY, after)
        core.open_commit.make_urgent()


def decide_ties(
    core: Core, connection: Connection | None, route: Route, message: Message, is_retransmitted: bool, now: i64
) -> None:
    """A Sparkplug message must be the copy for collectors, which has its classification."""
    options = route.tie_options
    if options is None or not 0 < len(message.payload) <= PAYLOAD_BYTES_MAX:
        return
    if connection is not None and connection.stamping.takes_decisions:
        return  # its first gateway has decided
    options = core.limits.source_options.for_topic(route.name, options)
    result = _read(core, route.name, message, options)
    if result is None:
        return
    message.is_timely = options == DEFAULTS and _is_timely(result, message.arrived_utc)
    values = result.values
    prepare_points(route.name, values)
    state = conversion_of(core)
    memory = state.exact_times.memory
    guesses = memory.guesses
    numbering = Numbering(memory, core.log.next_offset, message.arrived_utc, is_arriving=True)
    is_dated_by_sender = connection is not None and connection.stamping.trusted and RECEIVED_KEY in message.props
    numbering.has_own_arrival = not is_dated_by_sender
    numbering.is_retransmitted = is_retransmitted
    ties = numbering.decide(values)
    if numbering.must_be_carried:
        message.add_property(encode_ties(pack_ties(values, ties)))
    if memory.unsaved:
        save_numbered_readings(core, now)
        message.has_unsaved_ties = True
    if memory.guesses > guesses:
        core.counters.ties_guessed += memory.guesses - guesses
        state.exact_times.last_guessed_topic = route.name
        core.alarm_once(
            "guessed ties",
            f"readings on {route.name!r} cannot be compared with earlier ones of the same time, so rows may be "
            "doubled or replaced: the device has set its clock back or repeats old data, or there are too many series",
        )


def _is_timely(result: Result, arrived: int) -> bool:
    """Tell whether the history can index the message by its arrival alone, and so need not read it again."""
    if result.error or result.rejected_times or not result.values:
        return False
    return all(arrived - NEAR_MS <= value.time <= arrived + NEAR_MS for value in result.values)


def _read(core: Core, topic: str, message: Message, options: Options) -> Result | None:
    """Return None if there are too many values. Receivers that keep up share this reading."""
    arrived: int = message.arrived_utc
    synchronised = message.clock_state == SYNCHRONISED
    if message.is_sparkplug:
        reading = read_sparkplug(core, None, message, arrived, synchronised, options)
    elif is_sparkplug(message.topic):
        return None
    else:
        reading = plain_reading(core, topic, message.payload, arrived, synchronised, options)
    is_read = False
    while not is_read and reading.result.work < _WORK_MAX:
        is_read = reading.advance()
    conversion_of(core).shared_readings.count(reading.result.work)
    return reading.result if is_read and len(reading.result.values) <= VALUES_MAX else None
