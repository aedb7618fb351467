"""Send an uplink's status message and heartbeat, which make some remote brokers disconnect.

Both are withheld while the uplink searches for a message that the remote broker rejects. If connections keep ending
right after they are sent, each is tried alone on a stable connection, and the rejected one is reported to the driver.

``handshake`` calls ``begin`` when the session is attached, ``tick`` once a second, and ``connection_ended`` before it
reports the loss. ``remote`` lasts for one connection, so the counts of disconnects are in ``remote.progress``.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink import subscriptions
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.uplink_config import (
    COMPLETE_SUFFIX,
    FACTS,
    HEARTBEAT,
    HEARTBEAT_PREFIX,
    RELAYED_PREFIX,
    STATUS,
    SUMMARY,
    UNWELCOME,
    Event,
)
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.user_properties import encode_pair

EARLY_MS: Final = 5000  # a disconnect this soon after a status message or heartbeat may be caused by it
EARLY_DISCONNECTS: Final = 2  # trials begin after this many early disconnects
TRIAL_MS: Final = 1500  # a message that is tried alone has passed if the connection lasts this long
TRIAL_DISCONNECTS: Final = 3  # consecutive disconnects that prove the cause; one less if the remote gives a reason code


def begin(core: Core, connection: Connection, session: Session, remote: Remote, now: i64) -> None:
    """Subscribe and publish the status on a new connection, withholding anything that might make the remote broker
    disconnect.
    """
    login = remote.login
    progress = remote.progress
    remote.side_traffic_sent_at = now
    if progress.isolating or progress.early_disconnects >= EARLY_DISCONNECTS:
        remote.withheld = ([HEARTBEAT] if login.beat_topic else []) + ([STATUS] if login.status_topic else [])
        subscriptions.subscribe_rules(core, connection, session, remote, heartbeat=False)
    else:
        subscriptions.subscribe_rules(core, connection, session, remote, heartbeat=True)
        publish_status(core, connection, remote)
        remote.side_traffic_unconfirmed = bool(login.beat_topic or login.status_topic)


def publish_status(core: Core, connection: Connection, remote: Remote) -> None:
    if remote.login.status_topic:
        topic = remote.login.status_topic.encode()
        core.send(
            connection,
            encode_publish(connection.version, topic, b"1", 0, remote.retains, dup=False, packet_id=0, props=b""),
        )


def send_heartbeat(core: Core, connection: Connection, remote: Remote, data: bytes) -> bool:
    """Send the heartbeat, or return False if it is withheld; the latest one is sent when withholding ends."""
    if HEARTBEAT in remote.withheld:
        remote.withheld_heartbeat = data
        return False
    core.send(
        connection,
        encode_publish(
            connection.version, remote.heartbeat_topic, data, qos=0, retain=False, dup=False, packet_id=0, props=b""
        ),
    )
    return True


def takes_summary(connection: Connection, remote: Remote) -> bool:
    return connection.stamping.sends_rules and len(remote.heartbeat_topic) > 0 and HEARTBEAT not in remote.withheld


def send_facts(core: Core, connection: Connection, number: int, is_complete: bool, message: bytes, line: str) -> None:
    """The central gateway takes them whatever their topic is, and passes them to no subscriber."""
    numbered = str(number).encode() + (COMPLETE_SUFFIX if is_complete else b"")
    props = encode_pair(FACTS, numbered + RELAYED_PREFIX + line.encode() if line else numbered)
    topic = HEARTBEAT_PREFIX.encode() + b"facts"
    frame = encode_publish(connection.version, topic, message, qos=0, retain=False, dup=False, packet_id=0, props=props)
    if connection.max_packet == 0 or len(frame) <= connection.max_packet:
        core.send(connection, frame)


def send_summary(core: Core, connection: Connection, remote: Remote, summary: bytes) -> None:
    props = encode_pair(SUMMARY, summary)
    frame = encode_publish(
        connection.version, remote.heartbeat_topic, b"", qos=0, retain=False, dup=False, packet_id=0, props=props
    )
    if connection.max_packet == 0 or len(frame) <= connection.max_packet:
        core.send(connection, frame)


def tick(core: Core, connection: Connection, session: Session, remote: Remote, now: i64) -> None:
    """End a trial that has passed, and send what is withheld: all at once, or singly after early disconnects."""
    progress = remote.progress
    elapsed_ms = now - remote.side_traffic_sent_at
    if remote.on_trial and elapsed_ms >= TRIAL_MS:
        progress.trial_disconnects.pop(remote.on_trial, 0)
        remote.on_trial = ""
    if not remote.withheld:
        if elapsed_ms >= EARLY_MS:
            remote.side_traffic_unconfirmed = False
            progress.early_disconnects = 0
        return
    if progress.isolating and (session.inflight.used or now >= progress.paused_until):
        return
    if progress.early_disconnects < EARLY_DISCONNECTS:
        remote.side_traffic_unconfirmed = True
        while remote.withheld:
            release(core, connection, session, remote, now)
    elif elapsed_ms >= TRIAL_MS:
        remote.on_trial = remote.withheld[0]
        release(core, connection, session, remote, now)


def release(core: Core, connection: Connection, session: Session, remote: Remote, now: i64) -> None:
    """Send the first of the withheld messages."""
    remote.side_traffic_sent_at = now
    if remote.withheld.pop(0) == STATUS:
        publish_status(core, connection, remote)
        return
    subscriptions.subscribe_heartbeat(core, connection, session, remote)
    if remote.withheld_heartbeat:
        send_heartbeat(core, connection, remote, remote.withheld_heartbeat)


def connection_ended(core: Core, remote: Remote) -> None:
    """Count a disconnect against what was just sent, and report the status or heartbeat once it is proven to be the
    cause.
    """
    progress = remote.progress
    kind = remote.on_trial
    if not remote.failure:
        return
    if remote.side_traffic_unconfirmed:
        progress.early_disconnects += 1
    if kind:
        remote.blamed = True
        progress.trial_disconnects[kind] = progress.trial_disconnects.get(kind, 0) + 1
        if progress.trial_disconnects[kind] >= TRIAL_DISCONNECTS - (1 if remote.disconnect_code else 0):
            del progress.trial_disconnects[kind]
            uplinks_of(core).events.append(Event(remote.login, UNWELCOME, remote.disconnect_code, kind))
