"""Sessions of declared collectors, created before their first connection so that no message is missed.

Such a session is marked incomplete: its first CONNACK says Session Present 0, which makes the client subscribe. If the
collector generates its client id, the session is stored under the id's pattern until a matching client claims it.
"""

from mypy_extensions import i64

from gateway.core.base.limits import NEVER, Collector
from gateway.core.base.name_patterns import any_of, matches
from gateway.core.base.store_batch import DAMAGE_COUNTER
from gateway.core.model.broker_state import Core
from gateway.core.model.session import Session
from gateway.core.outbound.permissions import rights_for, set_user
from gateway.core.session.lifecycle import end_session, keep_offline, new_session
from gateway.core.session.subscribe import subscribe
from gateway.mqtt.packets import V5, Filter


def ensure(core: Core, now: i64) -> None:
    """Create the missing sessions. Call at start-up and after a reload."""
    for s in list(core.sessions.values()):
        if s.incomplete and s.client is None and s.rights is not None and s.rights.revoked and not s.owed():
            end_session(core, s, now)  # its collector was removed before it connected or got a message
    ids = any_of([collector.client_id for collector in core.limits.declared])
    candidates = [s for s in core.sessions.values() if ids.match(s.client_id)]
    for collector in core.limits.declared:
        proof = core.limits.users.proof_for(collector.user)
        if (
            core.limits.users.reserved.get(collector.client_id) != collector.user
            or core.kind_of(collector.client_id).reserved
        ):
            continue  # without a user, anyone could take the queue
        filters = filters_of(core, collector, proof)
        known = core.sessions.get(collector.client_id)
        if known is not None:
            if known.incomplete and known.client is None and known.user == collector.user:
                add_filters(core, known, filters)
        elif filters and not any(serves(s, collector) for s in candidates):
            create(core, collector, proof, filters, now)
            candidates.append(core.sessions[collector.client_id])


def serves(s: Session, collector: Collector) -> bool:
    # A collector can adopt a session without a user.
    mine = s.user == collector.user or (s.durable and not s.user and not s.policy.internal)
    return mine and matches(s.client_id, collector.client_id)


def filters_of(core: Core, collector: Collector, proof: int) -> list[str]:
    """Return the filters to queue. A Sparkplug host gets its data from the replay instead."""
    rights = rights_for(core, collector.client_id, collector.user, proof)
    is_host = rights is not None and any(rights.may_write(topic) for topic in core.limits.host_topics)
    return [filter for filter in collector.filters if not (is_host and filter.startswith("spBv1.0/"))]


def create(core: Core, collector: Collector, proof: int, filters: list[str], now: i64) -> None:
    s = new_session(core, collector.client_id, True)
    s.incomplete = True
    core.commit.put_counter(s.sid, DAMAGE_COUNTER, 1)
    s.expiry_s = NEVER
    set_user(core, s, collector.user, proof)
    add_filters(core, s, filters)
    keep_offline(core, s, now)
    core.commit.hurry()
    core.log_lines.append(f"{s.client_id}: session created for the collector {collector.user}")


def add_filters(core: Core, s: Session, filters: list[str]) -> None:
    for filter in filters:
        if filter not in s.subscriptions:
            subscribe(core, V5, s, Filter(filter, 1, False, False, 2), 0)  # its own SUBSCRIBE gets retained messages
