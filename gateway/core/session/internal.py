"""Internal sessions, which the broker creates for uplinks, dead letters and the external log engine."""

from mypy_extensions import i64

from gateway.core.base.limits import NEVER
from gateway.core.base.topics import SHARE
from gateway.core.base.uplink_config import DEAD_PREFIX, Uplink
from gateway.core.model.broker_state import Core
from gateway.core.model.commit import RETAINED
from gateway.core.model.session import Session
from gateway.core.session import stored_state
from gateway.core.session.lifecycle import disconnect, end_session, new_session
from gateway.core.session.subscribe import subscribe, unsubscribe
from gateway.mqtt.packets import V5, Filter
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION


def ensure_session(core: Core, client_id: str) -> Session:
    """Get or create a persistent session that never expires."""
    s = core.sessions.get(client_id)
    if s is None:
        s = new_session(core, core.next_sid, client_id, True)
        core.next_sid += 1
        s.expiry_s = NEVER
        stored_state.connecting(core, s, V5)
        core.session_row(s, 0)
        core.commit.hurry()
    return s


def set_subscriptions(core: Core, s: Session, wanted: list[Filter], now: i64) -> None:
    """Replace the session's subscriptions; an invalid filter raises an alarm."""
    filters = {f.filter for f in wanted}
    for filter in list(s.subscriptions):
        if filter not in filters:
            unsubscribe(core, s, filter, now)
    for f in wanted:
        old = s.subscriptions.get(f.filter)
        if old is None or old.qos != f.qos or old.no_local != f.no_local:
            code = 0x80 if f.filter.startswith(SHARE) else subscribe(core, V5, s, f, 0)
            if code >= 0x80:
                core.alarms.append(f"{s.client_id}: {f.filter!r} is not a valid topic filter: ignored")
    if s.fresh:
        core.wait(RETAINED, None, s, 0, b"")


def ensure_dead_letter_session(core: Core, uplink: Uplink) -> None:
    """Create an uplink's dead-letter session and subscription; a reader may have removed either."""
    s = ensure_session(core, DEAD_PREFIX + uplink.name)
    filter = uplink.dead_topic + "/#"
    if filter not in s.subscriptions:
        subscribe(core, V5, s, Filter(filter, 1, False, False, 2), 0)


def ensure_private_queue(core: Core, client_id: str, now: i64) -> Session:
    """Get or create a session without subscriptions, taking it from any client that has used its id."""
    old = core.sessions.get(client_id)
    if old is not None and old.client is not None:
        disconnect(core, old.client, ADMINISTRATIVE_ACTION, now, "the dead-letter queue is private")
    s = core.sessions.get(client_id)
    if s is not None and not s.durable:
        end_session(core, s, now)
    s = ensure_session(core, client_id)
    set_subscriptions(core, s, [], now)
    if s.expiry_s != NEVER:
        s.expiry_s = NEVER
        s.deadline = 0
        core.session_row(s, 0)
    return s
