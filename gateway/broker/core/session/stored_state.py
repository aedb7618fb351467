"""Session state that is stored outside the session's own rows.

A counter row is a named integer of one session, and is deleted with it. Such rows have the protocol version, the realm,
``must_resubscribe``, ``checks_acl_at_delivery``, ``unsubscribed_pass_end`` and the QoS 2 checksums. The rows' names
are stored, so they must not change. ``put_counter`` does not make a commit due by itself.

The packet ids of inflight QoS 1 messages are not stored as they are sent. A clean shutdown writes them to one meta row:
a CRC-32, and an entry "sid,id_end,packet_id,queue's sid,log offset" for each. After a crash, the messages are sent
again under new ids.

``startup.load`` calls the ``restore`` functions between its own steps, which load the queues' cursors (how far each has
settled the log) and the log's segments.
"""

from typing import Final
from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.log import awaiting_content
from gateway.broker.core.log.durable_queue import by_sid, end_backlog
from gateway.broker.core.model.backlog import SENT
from gateway.broker.core.model.broker_state import Core, StoredInflight
from gateway.broker.core.model.session import Session
from gateway.common.base.acl import REALM_COUNTER
from gateway.common.base.store_batch import DAMAGE_COUNTER, ORPHAN_PREFIX, Snapshot
from gateway.common.status.drop_reasons import DAMAGED

VERSION_COUNTER: Final = "session.version"
ASIDE_COUNTER: Final = "session.aside_until"  # where a reordering of set-aside messages ends (declared_queue.py)
UNCHECKED_COUNTER: Final = "session.unchecked"
INFLIGHT_KEY: Final = "session.inflight"


def connecting(core: Core, session: Session, version: int) -> None:
    """Record the protocol version of the session's new connection."""
    if session.durable and session.version != version:
        core.open_commit.put_counter(session.sid, VERSION_COUNTER, version)
    session.version = version
    if session.must_resubscribe:
        # After Session Present 0 the client reuses its packet ids: new messages must not be taken for duplicates.
        session.awaiting_pubrel.release_all()
        core.dirty_session(session)


def set_must_resubscribe(core: Core, session: Session, must_resubscribe: bool, now: i64) -> None:
    """Store whether the session's next client gets Session Present 0."""
    if session.must_resubscribe != must_resubscribe:
        session.must_resubscribe = must_resubscribe
        core.open_commit.put_counter(session.sid, DAMAGE_COUNTER, int(must_resubscribe))
        core.commit_lazily(now)


def check_acl_at_delivery(core: Core, session: Session) -> None:
    """Store that messages enter the session's queue without an ACL check. The row needs no commit before theirs."""
    if not session.checks_acl_at_delivery:
        session.checks_acl_at_delivery = True
        core.open_commit.put_counter(session.sid, UNCHECKED_COUNTER, 1)


def save_inflight(core: Core) -> None:
    """Store the packet ids of unacknowledged QoS 1 messages, to retransmit them after a restart [MQTT-4.4.0-1]."""
    entries: list[str] = []
    for session in core.by_sid.values():
        if session.durable:
            for packet_id, delivery in session.inflight.by_id.items():
                backlog = delivery.backlog
                if delivery.qos == 1 and delivery.state == SENT and backlog is not None and not backlog.ended:
                    entries.append(
                        f"{session.sid},{session.packet_ids.wanted},{packet_id},{backlog.sid},{delivery.message.offset}"
                    )
    if entries:
        text = " ".join(entries)
        core.open_commit.put_meta(INFLIGHT_KEY, f"{crc32(text.encode())} {text}")


def restore_counters(core: Core, snapshot: Snapshot) -> None:
    """Load the counter rows; call before the cursors, which apply the ACL."""
    for sid, name, value in snapshot.counters:
        session = core.by_sid.get(sid)
        if session is None:
            continue
        if name == VERSION_COUNTER:
            session.version = value
        elif name == REALM_COUNTER:
            session.realm = value
        elif name == ASIDE_COUNTER:
            session.unsubscribed_pass_end = value
        elif name == UNCHECKED_COUNTER:
            session.checks_acl_at_delivery = value != 0
        elif name == DAMAGE_COUNTER:
            session.must_resubscribe = value != 0
    awaiting_content.restore(core, snapshot)


def restore(core: Core, snapshot: Snapshot, now: i64) -> None:
    """Load the inflight packet ids; call after the cursors, and before the segments."""
    stored = str(snapshot.meta.get(INFLIGHT_KEY, ""))
    if stored:
        core.open_commit.put_meta(INFLIGHT_KEY, "")  # the entries hold for this start only
        core.commit_lazily(now)
        crc, _, text = stored.partition(" ")
        if crc == str(crc32(text.encode())):
            for entry in text.split():
                restore_inflight(core, entry)


def restore_inflight(core: Core, entry: str) -> None:
    """Have ``startup.finish`` make one entry's message inflight again, unless the entry is outdated."""
    sid, id_end, packet_id, queue_sid, offset = [int(part) for part in entry.split(",")]
    session = core.by_sid.get(sid)
    backlog = by_sid(core, queue_sid)
    if session is None or backlog is None:
        return
    # An old store may have an outdated row. If the client has connected since it was written, the limit of the
    # reserved packet ids has moved: the session's row stores ``wanted``, which is loaded as ``end``.
    has_connected_since = session.packet_ids.end != id_end
    is_settled = offset <= backlog.cursor or offset in backlog.settled_ahead
    if has_connected_since or is_settled:
        return
    core.inflight_to_restore.append(StoredInflight(session, packet_id, queue_sid, offset, qos=1))
    core.log.skip_to(offset + 1)  # no new message may get this offset


def drop_orphans(core: Core, now: i64) -> None:
    """Drop and count the messages of queues whose session row is lost. Their placeholder sessions have expiry 0 and end
    right afterwards.
    """
    for session in core.by_sid.values():
        if session.must_resubscribe and session.expiry_s == 0 and session.client_id.startswith(ORPHAN_PREFIX):
            count = sum([end_backlog(core, backlog, DAMAGED, now) for backlog in session.backlogs()])
            core.alarms.append(f"{count} queued messages are lost: the stored session {session.sid} was damaged")
