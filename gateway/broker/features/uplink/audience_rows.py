"""Store what the uplinks know about their remote subscribers, since one power cut can restart both brokers."""

import json
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.broker.features.uplink.audience import Audience
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.broker.features.uplink.state import uplinks_of

META_KEY: Final = "uplink.audiences"
UNHEARD_KEY: Final = "uplink.unheard"
PERSISTENT_KEY: Final = "uplink.persistent"


def save(core: Core, now: i64) -> None:
    rows: list[list[object]] = []
    persistent: list[list[object]] = []
    for client_id, progress in uplinks_of(core).progress.items():
        audiences = progress.audiences
        audiences.is_unsaved = False
        session = core.sessions.get(client_id)
        if session is None:
            continue
        persistent.append([session.sid, audiences.persistent_at, audiences.forgotten_at])
        for audience in audiences.by_filter.values():
            if audience.heard:
                heard, unheard = sorted(audience.heard), sorted(audience.unheard)
                rows.append([session.sid, audience.filter, heard, unheard, audience.was_last_heard])
    core.open_commit.put_meta(META_KEY, json.dumps(rows, separators=(",", ":")))
    core.open_commit.put_meta(PERSISTENT_KEY, json.dumps(persistent, separators=(",", ":")))
    core.commit_lazily(now)


def save_unheard(core: Core) -> None:
    """Store which open QoS 2 handshakes were unheard, in the commit before their PUBREL. A PUBCOMP does not say it."""
    rows = [
        [sid, int(delivery.packet_id), int(delivery.message.offset)]
        for sid in uplinks_of(core).configured
        for delivery in core.by_sid[sid].inflight.by_id.values()
        if delivery.qos == 2 and delivery.is_unheard
    ]
    core.open_commit.put_meta(UNHEARD_KEY, json.dumps(rows, separators=(",", ":")))


def restore_unheard(session: Session, progress: UplinkProgress) -> None:
    """Mark the handshakes that ``load`` has found, at the first connection."""
    for packet_id, offset in progress.unheard_before_start.items():
        delivery = session.inflight.by_id.get(packet_id)
        if delivery is not None and int(delivery.message.offset) == offset:
            delivery.is_unheard = True
    progress.unheard_before_start = {}


def load(core: Core, meta: dict[str, int | str]) -> None:
    try:
        for sid, packet_id, offset in json.loads(str(meta.get(UNHEARD_KEY, "[]"))):
            _progress_of(core, int(sid)).unheard_before_start[int(packet_id)] = int(offset)
        for row in json.loads(str(meta.get(PERSISTENT_KEY, "[]"))):
            audiences = _progress_of(core, int(row[0])).audiences
            audiences.persistent_at = [str(address) for address in row[1]]
            audiences.forgotten_at = [int(utc_ms) for utc_ms in row[2]]
        for row in json.loads(str(meta.get(META_KEY, "[]"))):
            sid, filter, heard, unheard, was_last_heard = row[:5]
            audience = Audience(str(filter))
            audience.heard = {int(key) for key in heard}
            audience.unheard = {int(key) for key in unheard}
            audience.was_last_heard = bool(was_last_heard)
            _progress_of(core, int(sid)).audiences.by_filter[audience.filter] = audience
    except ValueError, TypeError, LookupError:
        core.alarms.append("the stored state of the uplinks' subscribers is damaged: no backlog waits for them now")


def _progress_of(core: Core, sid: int) -> UplinkProgress:
    """The row of a session that has ended is read into a record that nobody keeps."""
    session = core.by_sid.get(sid)
    return UplinkProgress() if session is None else uplinks_of(core).progress_of(session)
