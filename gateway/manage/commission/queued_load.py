"""Derive the load for ``forebay size`` from the messages that enter the persistent queues of a running broker."""

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal, final

from gateway.common.status.broker import Status
from gateway.common.status.sessions import SessionRow, subscriptions_of
from gateway.common.status.store import StoreStatus
from gateway.common.util.units import figure
from gateway.manage.commission.sizing import Load

type Row = Mapping[str, Any]

ENTRY_BYTES: Final = 32  # that the store counts beside each message in lasts_s and stored_share
DECODED_BYTES: Final = 220  # a decoded metric, if no queue shows its size
MOSTLY: Final = 0.8  # the share of the messages from which a trait counts for the whole load


@final
@dataclass(frozen=True, slots=True)
class Reading:
    """The broker's status and sessions at one time."""

    status: Status
    sessions: Sequence[SessionRow]


@final
@dataclass(frozen=True, slots=True)
class Measured:
    load: Load
    stored: float | None  # bytes per message in the store's rows; None unless the messages were being written
    source: str  # what was counted
    plc_tags: float = 0  # the values that inputs have read, for each message that anyone has published


@final
@dataclass(frozen=True, slots=True)
class _Intake:
    """The traffic that one queue received between two readings."""

    name: str
    messages: int
    waiting: int  # of those, still queued
    waiting_bytes: int


def queued_load(published: Load, before: Reading, after: Reading, flows: Iterable[Row], seconds: float) -> Measured:
    """Estimate the part of the ``published`` load that is queued on disk, including decoded Sparkplug messages.

    The readings are ``seconds`` apart, and ``flows`` are the topics with their subscribers. Queues with the same
    filters hold the same messages, so only one of each group counts towards the rate.
    """

    def grown(part: Literal["counters", "decoded"], *names: str) -> int:
        old: Row = before.status.get(part) or {}
        new: Row = after.status.get(part) or {}
        return sum(max(0, new.get(name, 0) - old.get(name, 0)) for name in names)

    received, decoded = published.rate * seconds, grown("decoded", "published")
    decoding = after.status.get("decoded")
    decoder = decoding["session"] if decoding else None
    intakes = _intakes(before, after, decoder)
    names = {decoder, *(intake.name for same in intakes for intake in same)}
    routes = [flow for flow in flows if not intakes or any(to["client_id"] in names for to in flow["targets"])]
    qos0 = grown("counters", "received_qos0") >= MOSTLY * received
    batched = qos0 and any(flow["sparkplug"] for flow in routes)  # mostly QoS 0, with Sparkplug
    plain = (
        qos0
        and not batched
        and not decoded
        and sum(intake.messages for same in intakes for intake in same) >= MOSTLY * received
    )
    load = dataclasses.replace(published, sparkplug=published.sparkplug or batched, qos0=published.qos0 or plain)
    if decoded:  # the decoder reads from disk, so these commits are never skipped
        together = decoded / max(1, grown("decoded", "decoded", "refused"))
        load = dataclasses.replace(load, prompt=False, burst=max(load.burst, together if batched else 1))
    if not intakes:
        payload = (received * load.payload + decoded * DECODED_BYTES) / (received + decoded)
        load = dataclasses.replace(load, rate=(received + decoded) / seconds, payload=payload)
        return Measured(load, None, "all published and decoded messages, since no persistent queue received any")

    distinct = [max(same, key=lambda intake: (intake.waiting > 0, intake.messages)) for same in intakes]
    count = min(received + decoded, sum(intake.messages for intake in distinct))
    waiting = sum(intake.waiting for intake in distinct)
    backlog = waiting >= MOSTLY * count  # most are still queued, so the queues show their size
    store = after.status["store"]
    if backlog:
        size = sum(intake.waiting_bytes for intake in distinct) / waiting
    else:
        sent = grown("counters", "sent_qos0", "sent_qos1", "sent_qos2")
        sent_bytes = grown("counters", "sent_bytes_qos0", "sent_bytes_qos1", "sent_bytes_qos2")
        size = load.topic + (sent_bytes / sent if sent else load.payload)
        size = max(size, _entering_bytes_s(store) * seconds / count - ENTRY_BYTES)
    collectors = max(load.collectors, round(sum(intake.messages for same in intakes for intake in same) / count))
    topic = min(load.topic, size)
    load = dataclasses.replace(load, rate=count / seconds, payload=size - topic, topic=topic, collectors=collectors)
    share = store.get("stored_share") if backlog or not load.prompt else None
    source = "messages that entered persistent queues"
    if decoded:
        source += f"; {figure(received / seconds, 4)}/s were published and {figure(decoded / seconds, 4)}/s decoded"
    return Measured(load, share * (size + ENTRY_BYTES) if share else None, source)


def values_from_plcs(before: Status, after: Status) -> int:
    """Count the values that the inputs have published between two readings."""
    earlier = {row["name"]: row["values"] for row in before.get("inputs", [])}
    return sum(max(0, row["values"] - earlier.get(row["name"], 0)) for row in after.get("inputs", []))


def _intakes(before: Reading, after: Reading, decoder: str | None) -> list[list[_Intake]]:
    """Group the busy queues by their subscriptions. The Sparkplug decoder's queue is left out, because it also drains
    during an outage.
    """
    earlier: dict[str, Row] = {row["client_id"]: row for row in before.sessions}
    found: dict[object, list[_Intake]] = {}
    for row in after.sessions:
        name = row["client_id"]
        if not row["persistent"] or name == decoder:
            continue
        old = earlier.get(name, {})
        matched = max(0, row.get("matched", 0) - old.get("matched", 0))
        waiting = max(0, row["queue_messages"] - old.get("queue_messages", 0))
        size = max(0, row["queue_bytes"] - old.get("queue_bytes", 0))
        if matched or waiting:
            filters = frozenset(subscription["filter"] for subscription in subscriptions_of(row))
            alone = not filters or any(filter.startswith(("$share/", "$queue/")) for filter in filters)
            found.setdefault(name if alone else filters, []).append(_Intake(name, max(matched, waiting), waiting, size))
    return list(found.values())


def _entering_bytes_s(store: StoreStatus) -> float:
    """Return the uncompressed bytes per second that entered the log in the last minute; 0 = unknown."""
    if not (lasts_s := store.get("lasts_s")):
        return 0
    return float(max(0, store["max_bytes"] - store["used_bytes"]) / lasts_s / (store["stored_share"] or 1))
