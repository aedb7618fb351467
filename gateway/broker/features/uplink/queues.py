"""Rename an uplink's queues, and find queues whose uplink is no longer configured.

The uplink and stream ports call this for an operator's rename. Stored messages refer to a session by its numeric
``sid``, so a rename rewrites only the session's row. ``prepare_move`` must precede the move of a queue, which skips
inflight messages.
"""

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import requeue
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.broker.core.session.lifecycle import disconnect
from gateway.broker.features.uplink import remote_session
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.broker.features.uplink.state import RemoteSessions, uplinks_of
from gateway.common.base.destinations import dead_queue_of
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION


def rename(core: Core, old: str, new: str, now: i64) -> None:
    """Rename a session, unless the new name is taken."""
    session = core.sessions.get(old)
    if session is None or new in core.sessions or not session.durable:
        return
    if session.connection is not None:
        disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now, "the uplink was renamed")
    uplinks = uplinks_of(core)
    progress = uplinks.progress.pop(session.client_id, None)
    if progress is not None:
        uplinks.progress[new] = progress
    core.sessions.pop(session.client_id, None)
    session.client_id = new
    core.sessions[session.client_id] = session
    core.subscriptions.generation += 1  # invalidates the cached routes
    core.store_session(session, session.expires_at)
    core.open_commit.make_urgent()


def prepare_move(core: Core, orphan: Session, successor: Session, now: i64) -> None:
    """Mark an orphaned queue's messages unsent, and move its open packet ids and dead letters to ``successor``."""
    uplinks = uplinks_of(core)
    uplinks.progress.pop(orphan.client_id, None)
    sessions = uplinks.sessions.get(orphan.sid) or RemoteSessions()
    abandoned = remote_session.requeue_inflight(core, orphan, UplinkProgress(), sessions)
    for backlog in orphan.backlogs():
        for delivery in backlog.inflight:  # suspects
            requeue(core, backlog, delivery)
    successor_sessions = uplinks.sessions.get(successor.sid)
    if successor_sessions is not None and abandoned and sessions.last_address in successor_sessions.open_ids:
        successor_sessions.leave_open(sessions.last_address, abandoned)
        successor_sessions.doubted = True  # the next connection releases them
        remote_session.save(core)
    rename(core, dead_queue_of(orphan.client_id), dead_queue_of(successor.client_id), now)
