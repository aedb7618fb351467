"""The core's interface to the uplink driver.

The uplink service calls ``configure``, opens a socket and passes it to ``dial``, and learns the results from
``take_events``. It decides when and where to connect; the core speaks MQTT and keeps the queue. Removing an uplink
never drops its queued messages. ``now`` is monotonic ms.
"""

from typing import final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.queue_edit import QueueEditor
from gateway.broker.core.session.internal import set_subscriptions
from gateway.broker.core.session.lifecycle import end_session
from gateway.broker.core.status import report
from gateway.broker.features.uplink import ack_timeout, handshake, queues, side_traffic, subscriber_wait, subscriptions
from gateway.broker.features.uplink.peer import remote_of
from gateway.broker.features.uplink.policy import UplinkPolicy, set_up
from gateway.broker.features.uplink.state import uplinks_of
from gateway.broker.features.uplink.verdict import cause_of
from gateway.common.base.destinations import dead_queue_of, replay_id, uplink_id, uplink_name, uplink_of_queue
from gateway.common.base.loop_prevention import Origin
from gateway.common.base.uplink_config import Activity, Event, Login, Uplink
from gateway.common.status.uplinks import OrphanSession, UplinkSession
from gateway.mqtt.packets import V5


@final
class UplinkPort:
    """An uplink's session exists from configure() on, connected or not."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._editor = core.port(QueueEditor)
        self._retired: list[str] = []  # names that had a queue but no uplink at the last configure()

    def configure(self, uplinks: list[Uplink], origin: str, hops_max: int, now: int) -> None:
        """Replace the uplinks and subscribe their sessions according to the rules.

        ``origin`` (unique among gateways, 1 to 128 characters) is sent as the user property ``uplink-origin``. Messages
        are not forwarded beyond ``hops_max`` gateways. A removed uplink keeps its queue but gets no new messages; its
        session ends if it is empty. A connection is closed only if its rules or limits changed.
        """
        core = self._core
        core.origin = Origin(origin, hops_max, len(uplinks) > 0)
        wanted = {uplink.client_id for uplink in uplinks}
        for session in list(core.sessions.values()):
            if isinstance(session.policy, UplinkPolicy) and session.client_id not in wanted:
                retire(core, session, now)
        for uplink in uplinks:
            set_up(core, uplink, now)
        owners = {uplink_of_queue(client_id) for client_id in core.sessions}
        self._retired = sorted(owners - {uplink.name for uplink in uplinks} - {""})

    def orphans(self, now: int) -> dict[str, OrphanSession]:
        """Return a session row for each former uplink that has a backlog in its queue or its Sparkplug replay."""
        found: dict[str, OrphanSession] = {}
        for name in self._retired:
            own = self._core.sessions.get(uplink_id(name))
            replay = self._core.sessions.get(replay_id(name))
            replay_backlog = replay.backlog_length() if replay is not None else 0
            session = own if own is not None and own.backlog_length() else (replay if replay_backlog else None)
            if session is not None:
                found[name] = {
                    **report.session_row(self._core, session, now),
                    "orphaned_messages": replay_backlog + (own.backlog_length() if own is not None else 0),
                    "orphaned_history": replay_backlog,
                }
        return found

    def rename(self, old: str, new: str, now: int) -> None:
        """Move an uplink's queue and dead letters to an unused name; call just before configure()."""
        handshake.close_all(self._core, old, "renamed", now)
        queues.rename(self._core, uplink_id(old), uplink_id(new), now)
        queues.rename(self._core, dead_queue_of(uplink_id(old)), dead_queue_of(uplink_id(new)), now)

    def move(self, orphan: str, heir: str, now: int) -> str:
        """Start moving the backlog of a former uplink to the end of a current one's queue; return why not, or ""."""
        core = self._core
        old = core.sessions.get(uplink_id(orphan))
        new = core.sessions.get(uplink_id(heir))
        uplinks = uplinks_of(core)
        if old is None or uplinks.of(old) is not None:
            return f"{orphan} is not an orphaned queue"
        if new is None or uplinks.of(new) is None:
            return f"no uplink {heir}"
        if not self._editor.running():
            queues.prepare_move(core, old, new, now)
        return self._editor.move(old.client_id, None, new, now)

    def dial(self, link: object, peer: str, login: Login, now: int) -> Connection:
        """Send CONNECT on an open transport, closing any previous one. Raises KeyError for an unknown uplink."""
        core = self._core
        session = core.sessions[uplink_id(login.uplink)]
        if uplinks_of(core).of(session) is None:
            raise KeyError(login.uplink)
        return handshake.dial(core, link, peer, session, login, now)

    def close(self, name: str, now: int) -> None:
        """Close the uplink's connection, if there is one; the remote broker publishes the will (status "0")."""
        handshake.close_all(self._core, name, "closed by this gateway", now)

    def abandon(self, name: str, now: int) -> None:
        """End the connection that was to replace the current one."""
        handshake.close_standby(self._core, name, now)

    def beat(self, name: str, data: bytes, now: int) -> bool:
        """Publish ``data`` at QoS 0 on the remote broker's heartbeat topic; a BEAT event reports when the message comes
        back.

        Return False if the uplink is not connected, has no such topic, or withholds the heartbeat for now.
        """
        connection = uplinks_of(self._core).connections.get(name)
        if connection is None or not connection.connected or connection.closing:
            return False
        remote = remote_of(connection)
        if remote is None or not remote.login.beat_topic:
            return False
        return side_traffic.send_heartbeat(self._core, connection, remote, data)

    def takes_summary(self, name: str) -> bool:
        """Tell whether an uplink is connected to a Forebay that has admitted it, and may send its heartbeat."""
        connection = uplinks_of(self._core).connections.get(name)
        if connection is None or not connection.connected or connection.closing:
            return False
        remote = remote_of(connection)
        return remote is not None and side_traffic.takes_summary(connection, remote)

    def connection_to_central(self, name: str) -> object:
        """Return what identifies an uplink's connection to a gateway that has admitted this one, or None."""
        connection = uplinks_of(self._core).connections.get(name)
        is_usable = connection is not None and connection.connected and not connection.closing
        return connection if is_usable and connection is not None and connection.stamping.sends_rules else None

    def send_facts(self, name: str, number: int, is_complete: bool, message: bytes, line: str) -> None:
        """Call it only if there is a ``connection_to_central``. ``line`` is "" for this gateway's own facts."""
        connection = uplinks_of(self._core).connections[name]
        side_traffic.send_facts(self._core, connection, number, is_complete, message, line)

    def resend_retained(self, name: str) -> None:
        """Queue the retained messages again, as for a remote broker that has lost its session."""
        session = self._core.sessions[uplink_id(name)]
        uplinks_of(self._core).progress_of(session).resend_retained = True

    def take_over_replay(self, name: str, now: int) -> bool:
        """Move what an uplink's stopped Sparkplug replay has queued to its own queue. Call it until it returns True."""
        core = self._core
        replay = core.sessions.get(replay_id(name))
        if replay is None or not replay.backlog_length():
            return True
        set_subscriptions(core, replay, [], now)
        if not self._editor.running():
            self._editor.move(replay.client_id, None, core.sessions[uplink_id(name)], now)
        return False

    def send_summary(self, name: str, summary: bytes) -> None:
        """Call it only if ``takes_summary``."""
        connection = uplinks_of(self._core).connections[name]
        remote = remote_of(connection)
        assert remote is not None
        side_traffic.send_summary(self._core, connection, remote, summary)

    def unsubscribe(self, name: str, filters: list[str], now: int) -> None:
        """Remove remote subscriptions, if connected; a FORGOTTEN event confirms it."""
        connection = uplinks_of(self._core).connections.get(name)
        if connection is None or connection.session is None or connection.closing:
            return
        remote = remote_of(connection)
        if remote is not None and filters:
            subscriptions.unsubscribe(self._core, connection, connection.session, remote, filters)

    def activity(self, name: str) -> Activity:
        core = self._core
        session = core.sessions.get(uplink_id(name))
        if session is None:
            return Activity()
        progress = uplinks_of(core).progress_of(session)
        connection = session.connection
        waiting = session.backlog_length() > 0
        remote = None if connection is None else remote_of(connection)
        if connection is None or remote is None:
            return Activity(progress.delivered, progress.dead_lettered, waiting, progress.received)
        paced = session in core.periodic.resume_at and not session.inflight.used and not progress.stuck_since
        awaits_subscribers = subscriber_wait.is_holding(progress) and not session.inflight.used
        limited = (paced or awaits_subscribers) if waiting else connection.paused is not None
        return Activity(
            progress.delivered,
            progress.dead_lettered,
            waiting,
            progress.received,
            remote.pongs,
            connection.last_packet_at,
            limited,
        )

    def ping(self, name: str, now: int) -> None:
        """Send a PINGREQ, unless one is unanswered."""
        connection = uplinks_of(self._core).connections.get(name)
        if connection is None or connection.session is None:
            return
        remote = remote_of(connection)
        if remote is not None and remote.pongs >= remote.pings:
            ack_timeout.ping(self._core, connection, remote, now)

    def bytes_moved(self, name: str, now: int) -> None:
        """Restart the keep alive: the link works, but is busy with a large message."""
        connection = uplinks_of(self._core).connections.get(name)
        if connection is not None:
            connection.last_packet_at = now

    def take_events(self) -> list[Event]:
        events = uplinks_of(self._core).events
        uplinks_of(self._core).events = []
        return events

    def row(self, name: str, now: int) -> UplinkSession | None:
        """Return the session's row of ``forebay sessions`` plus the uplink's fields; None for an unknown uplink."""
        core = self._core
        session = core.sessions.get(uplink_id(name))
        uplinks = uplinks_of(core)
        if session is None or uplinks.of(session) is None:
            return None
        connection = session.connection
        remote = remote_of(connection) if connection is not None else None
        progress = uplinks.progress_of(session)
        sessions = uplinks.sessions.get(session.sid)
        dead = core.sessions.get(dead_queue_of(uplink_id(name)))
        blocked = ack_timeout.stall_text(core, session, now)
        why = progress.failure_reason if progress.stuck_since else ""
        return {
            **report.session_row(core, session, now),
            "remote": session.user or None,
            "session_present": remote.session_present if remote is not None else None,
            "pause_ms": max(0, progress.paused_until - now) if progress.paused_until else 0,
            "blocked": blocked or None,
            "blocked_code": cause_of(why) if blocked else None,
            "rejecting": progress.rejecting,
            "suspects": len(progress.suspects),
            "throttled_rate": progress.rate.limit or None,
            "mqtt_version": None if remote is None else "5" if remote.login.version == V5 else "3.1.1",
            "remote_is_gateway": progress.leads_to_gateway,
            "catch_up_rate": int(progress.pace.rate) if remote is not None and remote.catch_up.is_paced else None,
            "pace_lifted_by": (remote.catch_up.pace_lifted_by or None) if remote is not None else None,
            "subscriber_wait_s": subscriber_wait.seconds_left(session, progress, now) if remote is not None else None,
            "session_forgotten_at": list(progress.audiences.forgotten_at),
            "heard_filters": progress.audiences.heard_filters(),
            "refused": {f"0x{code:02X}": count for code, count in uplinks.refused.get(session.client_id, {}).items()},
            "possible_duplicates": sessions.duplicates if sessions is not None else 0,
            "too_large": uplinks.too_large.get(name, 0),
            "dead_topic": session.policy.dead_topic or None,
            "dead_session": dead_queue_of(uplink_id(name))
            if session.policy.dead_topic or session.policy.keeps_dead_letters
            else None,
            "dead_letters": dead.backlog_length() if dead is not None else 0,
        }


def retire(core: Core, session: Session, now: i64) -> None:
    """Stop an uplink that is no longer configured."""
    name = uplink_name(session.client_id)
    handshake.close_all(core, name, "no longer configured", now)
    uplinks = uplinks_of(core)
    uplinks.configured.pop(session.sid, None)
    session.policy.apply()
    if not uplinks.progress_of(session).suspects:  # those are out of the queue's read-ahead, and must be retried
        del uplinks.progress[session.client_id]
    set_subscriptions(core, session, [], now)
    queued = session.backlog_length()
    if queued:
        remove = f"forebay uplink rename {name} NEW, or forebay uplink remove {name} --discard"
        core.alarms.append(f"uplink {name} is no longer configured: {queued} messages remain queued ({remove})")
    else:
        end_session(core, session, now)
