"""Recognise a PUBLISH that only repeats an earlier one, by what the transport says of it. See docs/design/ties.md.

There are two kinds: a client's retransmission, and a retained message that another broker replays at a reconnect. A
repeat is delivered like any message, but with the arrival time and the decisions of its original. So it replaces the
rows of the original, and it makes up for an original that was lost.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound.publisher_acks import crc_of
from gateway.broker.core.log.arrival import time_of_retained
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.recent_publishes import FirstArrival, Publishing
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.common.base.carried_decisions import Original, encode_original, without_decisions
from gateway.mqtt.packets import Publish

RESTARTED_IDS: Final = 16  # a device that has restarted begins with such a low packet id
UNANSWERED_MS: Final = 120_000  # for which a client may go on sending without an answer, or for two keep alives
AFTER_CRASH_MS: Final = 120_000  # within which a running client returns
FIRST_BURST_MS: Final = 500  # within which it then sends what it has not had acknowledged


def take_if_repeat(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, message: Message, now: i64
) -> bool:
    """Give a repeat the time and the decisions of its original. Return False for a new message."""
    if route.is_node_data or connection.stamping.takes_decisions:
        return False  # Sparkplug has sequence numbers, and a trusted gateway sends what it has decided
    first: FirstArrival | None = None
    if packet.qos:
        first = _retransmitted(_publishing_of(core, connection, session, now), route, packet)
    if first is None and packet.retain:
        first = _replayed(core, connection, route, packet, now)
    if first is None:
        return False
    message.arrived_at = 0
    message.arrived_utc = first.utc_ms
    message.clock_state = first.clock_state
    if first.offset:
        message.add_property(encode_original(Original(first.offset, packet.retain, False)))
    message.add_property(first.decisions)
    return True


def may_be_repeat(core: Core, connection: Connection, packet: Publish, now: i64) -> bool:
    """Tell whether a message that was not recognised may be a retransmission all the same, as after a crash."""
    publishing = connection.publishing
    if publishing is None or packet.qos == 0:
        return packet.dup
    publishes = publishing.publishes
    if not publishes.has_unknown_past:
        return False
    if packet.dup:
        return True
    has_kept_running = packet.packet_id > RESTARTED_IDS and now - core.started < AFTER_CRASH_MS
    if has_kept_running and not publishes.sets_dup and now - publishing.began_at < FIRST_BURST_MS:
        return True
    publishes.has_unknown_past = False
    return False


def remember(core: Core, connection: Connection, route: Route, packet: Publish, message: Message) -> None:
    """Note a message of QoS 1 or 2 once it has its decisions and its offset, unless it is a retransmission."""
    publishing = connection.publishing
    if publishing is None or route.is_node_data or publishing.went_back:
        return
    checksum = crc_of(route, packet)
    if packet.packet_id <= RESTARTED_IDS:
        _note_low_id(publishing, packet.packet_id, checksum)
    core.recent_publishes.add(
        publishing.publishes,
        packet.packet_id,
        checksum,
        message.arrived_utc,
        message.clock_state,
        message.offset,
        _decisions_of(message),
    )


def _note_low_id(publishing: Publishing, packet_id: int, checksum: int) -> None:
    """gmqtt's packet ids wrap at the Receive Maximum."""
    publishes = publishing.publishes
    if packet_id <= publishes.last_id:
        publishes.has_wrapped = publishing.messages > 1 and publishes.last_id > RESTARTED_IDS
        publishes.new_after_wrap.clear()
    if publishes.has_wrapped and publishes.count_of(checksum) == 0:
        publishes.new_after_wrap.append(checksum)


def connection_ended(core: Core, connection: Connection, session: Session, is_clean: bool) -> None:
    publishing = connection.publishing
    if publishing is None:
        return
    connection.publishing = None
    publishes = publishing.publishes
    publishes.was_cut = publishing.has_own_id and not is_clean
    # The client has had the answers to its earlier messages, or it would have given up the connection.
    answered_until: i64 = connection.last_packet_at - max(UNANSWERED_MS, 2 * connection.keep_alive_ms)
    if publishing.has_own_id and answered_until > connection.opened_at:
        core.recent_publishes.forget_before(publishes, core.utc_at(answered_until))
    has_finished = is_clean and publishing.has_own_id and session.expiry_s == 0
    core.recent_publishes.close(publishing.client, may_retransmit=not has_finished)


def _publishing_of(core: Core, connection: Connection, session: Session, now: i64) -> Publishing:
    publishing = connection.publishing
    if publishing is None:
        connect = connection.connect
        has_own_id = session.policy.connects_out or connect is None or connect.client_id != ""
        # A client that lets the gateway choose its id gets another one at each reconnect.
        name = session.client_id if has_own_id else "\0" + connection.peer.rpartition(":")[0]
        client = f"{session.user}\0{name}"
        publishing = connection.publishing = Publishing(client, has_own_id, core.recent_publishes.open(client), now)
    return publishing


def _retransmitted(publishing: Publishing, route: Route, packet: Publish) -> FirstArrival | None:
    publishes = publishing.publishes
    publishing.messages += 1
    may_omit_dup = publishes.was_cut and not publishing.has_sent_new
    if packet.dup or may_omit_dup:
        publishes.sets_dup = publishes.sets_dup or packet.dup
        # A client with few packet ids soon comes round to an id that it has used for the same bytes.
        counts_on = packet.packet_id == publishes.last_id + 1
        checksum = crc_of(route, packet)
        position = -1 if counts_on else publishes.position_of(packet.packet_id, checksum)
        if position >= 0 and (packet.dup or _goes_back_in_its_count(publishing, packet.packet_id, checksum, position)):
            publishing.went_back = publishes.count() - position
            return publishes.first_arrival_at(position)
    publishing.went_back = 0
    publishing.has_sent_new = True
    return None


def _goes_back_in_its_count(publishing: Publishing, packet_id: int, checksum: int, position: int) -> bool:
    """MQTT.js and gmqtt retransmit without the DUP flag. A device that has restarted, has come round in its packet
    ids, or always uses one id, sends the same id and bytes for a new event.
    """
    publishes = publishing.publishes
    if publishing.went_back:
        return publishes.count() - position < publishing.went_back  # retransmissions keep their order
    was_sent_once = publishes.count_of(checksum) == 1
    if packet_id <= RESTARTED_IDS:
        return was_sent_once and checksum in publishes.new_after_wrap
    may_count_on = 0 < packet_id - publishes.last_id <= RESTARTED_IDS  # its subscriptions have taken some ids
    follows_previous = publishes.packet_id_at(position - 1) == packet_id - 1
    precedes_next = publishes.packet_id_at(position + 1) == packet_id + 1
    return (follows_previous or precedes_next) and (was_sent_once or not may_count_on)


def _replayed(core: Core, connection: Connection, route: Route, packet: Publish, now: i64) -> FirstArrival | None:
    replay = connection.retained_replay
    if replay is None or replay.is_over(now):
        connection.retained_replay = None
        return None
    held = core.retained.get(route.name)
    is_equal = held is not None and held.payload == packet.payload
    if not replay.includes(route.name, held is not None, is_equal, now) or held is None:
        return None
    utc_ms, clock_state = time_of_retained(core, held)
    return FirstArrival(utc_ms, clock_state, 0, _decisions_of(held))


def _decisions_of(message: Message) -> bytes:
    """The gateway appends its decisions to the publisher's properties."""
    props = message.props
    return props[len(without_decisions(props)) :] if len(props) > 0 else b""
