"""Track since when the history has each topic filter, and since when each destination's reading options apply.

The history has the messages of declared destinations. Reading options decide how a message is converted for a
collector or uplink: where its time goes, and which values it gives. A resend uses the present subscriptions and
options, so it needs both times to tell what it cannot repeat.

``note_change`` only records when something changed. ``update`` works out what, once a second, so call it before reading
the results. The checksums are stored: a change to the text that they cover would make every updated gateway believe
that its options have changed.
"""

import json
from typing import Final
from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.model.arrival_clock import ClockStep
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.history import Fingerprint
from gateway.broker.core.model.session import Session
from gateway.common.base.acl import covers
from gateway.common.base.destinations import ENGINE_ID, is_replay
from gateway.common.base.name_patterns import any_of
from gateway.common.base.stamp import Stamp
from gateway.common.base.topics import overlap, without_share
from gateway.common.base.value_options import DEFAULTS, Options

META_KEY: Final = "history.scope"
FILTERS_MAX: Final = 200  # further ones share one time: that of their last change
_FURTHER_FILTERS_KEY: Final = "$further filters"  # their fingerprint is stored among those of the reading options
REMOVED_MAX: Final = 100  # removed destinations whose reading options are remembered, in case they are added again


def has_history(core: Core, session: Session) -> bool:
    """Tell whether a session is that of a declared collector, an uplink or a Sparkplug host, or passes messages on to
    declared collectors through NATS or Kafka.
    """
    known = core.log.history.is_declared
    found = known.get(session.sid)
    if found is None:
        found = _is_declared(core, session)
        known[session.sid] = found
    return found


def _is_declared(core: Core, session: Session) -> bool:
    declared = core.limits.declared
    if session.client_id == ENGINE_ID:
        return len(declared) > 0
    if session.policy.internal:
        return session.policy.connects_out or is_replay(session.client_id)
    collector_ids = core.log.history.collector_ids
    if collector_ids is None:
        failovers = [collector.failover for collector in declared if collector.failover]
        collector_ids = any_of([collector.client_id for collector in declared] + failovers)
        core.log.history.collector_ids = collector_ids
    return collector_ids.match(session.client_id) is not None


def declared_sessions(core: Core) -> list[Session]:
    return [session for session in core.by_sid.values() if session.durable and has_history(core, session)]


def declared_filters(core: Core) -> list[str]:
    return sorted({filter for session in declared_sessions(core) for filter in filters_of(session)})


def note_change(core: Core, now: i64) -> None:
    """Note that settings or subscriptions have changed. ``update`` takes the change in within a second."""
    history = core.log.history
    counters = core.counters
    is_unused = history.is_first_run and counters.received_qos0 + counters.received_qos1 + counters.received_qos2 == 0
    history.changed_at = 0 if is_unused else core.utc_at(now)  # 0: no message precedes the change


def note_subscriptions(core: Core, session: Session) -> None:
    if core.log.history.changed_at is None and session.durable and has_history(core, session):
        connection = session.connection
        note_change(core, core.checked_at if connection is None else max(core.checked_at, connection.last_packet_at))


def update(core: Core) -> None:
    """Take in the change that ``note_change`` has noted, if any, and store the result."""
    history = core.log.history
    changed_at = history.changed_at
    if changed_at is None:
        return
    history.changed_at = None
    before = _pack(core)
    sessions = declared_sessions(core)
    filters = declared_filters(core)
    history.filters_since = {filter: kept_since(core, filter, changed_at) for filter in filters[:FILTERS_MAX]}
    if len(filters) > FILTERS_MAX or history.further_filters is not None:
        checksum = crc32("\n".join(filters[FILTERS_MAX:]).encode())
        history.further_filters = _updated(history.further_filters, checksum, changed_at)
    options: dict[str, Fingerprint] = {}
    for name, options_checksum in _option_checksums(core, sessions).items():
        known = history.reading_options.get(name)
        options[name] = (
            Fingerprint(options_checksum, 0) if known is None else _updated(known, options_checksum, changed_at)
        )
    removed = [name for name in history.reading_options if name not in options]
    for name in removed[:REMOVED_MAX]:
        options[name] = history.reading_options[name]
    history.reading_options = options
    _save_changes(core, before)


def _updated(known: Fingerprint | None, checksum: int, changed_at: int) -> Fingerprint:
    if known is not None and known.checksum == checksum:
        return known
    return Fingerprint(checksum, changed_at)


def follow(core: Core, step: ClockStep) -> None:
    """Correct the times of changes as the arrival times are, when an unsynchronised clock is stepped."""
    history = core.log.history
    before = _pack(core)
    changed_at = history.changed_at
    if changed_at is not None:
        history.changed_at = step.corrected(changed_at)
    history.filters_since = {filter: step.corrected(since) for filter, since in history.filters_since.items()}
    for fingerprint in _fingerprints(core).values():
        fingerprint.since = step.corrected(fingerprint.since)
    _save_changes(core, before)


def _save_changes(core: Core, before: str) -> None:
    after = _pack(core)
    if after != before:
        core.open_commit.put_meta(META_KEY, after)


def filters_of(session: Session) -> list[str]:
    """Return the filters that a session queues. A kept queue has its declared ones also without a subscription."""
    filters = list(session.subscriptions)
    if session.policy.keeps_queue:
        filters += [filter for filter in session.policy.declared_filters() if filter not in session.subscriptions]
    return [without_share(filter) for filter in filters]


def kept_since(core: Core, filter: str, unknown: int) -> int:
    """Return the UTC time from which some declared destination has had all topics of this filter."""
    filters_since = core.log.history.filters_since
    if filter in filters_since:  # its time already includes the filters that cover it
        return filters_since[filter]
    times = [since for known, since in filters_since.items() if covers(known, filter)]
    return min(times) if times else unknown


def further_filters_since(core: Core) -> int:
    """Return the UTC time from which the history has had all filters beyond FILTERS_MAX."""
    further = core.log.history.further_filters
    return 0 if further is None else further.since


def _option_checksums(core: Core, sessions: list[Session]) -> dict[str, int]:
    """Return a checksum of the reading options of each collector and uplink, by client id or pattern."""
    checksums: dict[str, int] = {}
    for collector in core.limits.declared:
        checksums[collector.client_id] = _option_checksum(core, collector.stamp, list(collector.filters))
    for session in sessions:
        if session.policy.connects_out:
            checksums[session.client_id] = _option_checksum(core, session.policy.stamp(), filters_of(session))
    return checksums


def _option_checksum(core: Core, stamp: Stamp, filters: list[str]) -> int:
    parts = [stamp.place, stamp.field, stamp.format]
    values = stamp.values
    if values is not None:
        parts.append(_text_of(values))
        for topic, options in core.limits.source_options.declared:
            if options != DEFAULTS and any(overlap(topic, filter) for filter in filters):
                parts.append(f"{topic} {_text_of(options)}")
    return crc32("\n".join(parts).encode())


def _text_of(options: Options) -> str:
    """List only the options that are set, so that a release with more of them gives the same text."""
    return " ".join([f"{name}={value}" for name, value in options._asdict().items() if value and name != "zone"])


def _fingerprints(core: Core) -> dict[str, Fingerprint]:
    """Return all fingerprints, by the keys under which they are stored."""
    history = core.log.history
    fingerprints = history.reading_options.copy()
    further = history.further_filters
    if further is not None:
        fingerprints[_FURTHER_FILTERS_KEY] = further
    return fingerprints


def _pack(core: Core) -> str:
    pairs = {key: [fingerprint.checksum, fingerprint.since] for key, fingerprint in _fingerprints(core).items()}
    return json.dumps([core.log.history.filters_since, pairs], sort_keys=True)


def load(core: Core, text: str) -> None:
    """Restore what ``_pack`` returned. Any other text leaves nothing known."""
    history = core.log.history
    history.further_filters = None
    history.reading_options = {}
    try:
        filters, pairs = json.loads(text)
        history.filters_since = {str(filter): int(since) for filter, since in filters.items()}
        for key, pair in pairs.items():
            checksum, changed_at = pair[:2]
            fingerprint = Fingerprint(int(checksum), int(changed_at))
            if key == _FURTHER_FILTERS_KEY:
                history.further_filters = fingerprint
            else:
                history.reading_options[str(key)] = fingerprint
    except ValueError, TypeError, LookupError, AttributeError:
        history.filters_since = {}
        history.further_filters = None
        history.reading_options = {}
