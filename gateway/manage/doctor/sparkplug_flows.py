"""Check Sparkplug traffic: hosts without a replay, plain uplinks that carry it, decoded topics and mappings.

The specification requires hosts and edge nodes to use clean sessions and QoS 0, so every remedy is a gateway setting.
"""

from collections.abc import Iterator
from typing import Final

from gateway.common.base.destinations import dead_queue_of, uplink_id
from gateway.common.base.topics import overlap
from gateway.common.problems import catalogue
from gateway.common.problems.findings import GATEWAY, HERE, WARNING
from gateway.common.status.sparkplug import DecodedStatus, MappingStatus
from gateway.manage.doctor.finding import Finding, finding_of
from gateway.manage.doctor.snapshot_index import Case

DATA: Final = ("spBv1.0/+/NDATA/+", "spBv1.0/+/DDATA/+/+")


def check(case: Case) -> Iterator[Finding]:
    yield from _hosts(case)
    yield from _duplicate_ids(case)
    yield from _plain_uplinks(case)
    if case.snapshot.decoded:
        yield from _decoded(case.snapshot.decoded)
    if case.snapshot.mapping:
        yield from _mapping(case.snapshot.mapping)


def _hosts(case: Case) -> Iterator[Finding]:
    for session in case.collectors:
        host_id = case.sparkplug_hosts.get(session.client_id)
        if host_id is not None and host_id not in case.direct_hosts and not session.persistent:
            yield finding_of(
                case.found(catalogue.SPARKPLUG_HOST_UNBUFFERED, session.client_id, host_id=host_id),
                collector=session.client_id,
            )


def _duplicate_ids(case: Case) -> Iterator[Finding]:
    for node, (first, second) in case.snapshot.duplicate_nodes.items():
        yield finding_of(catalogue.DUPLICATE_NODE_ID.found(node, first=first, second=second), f"{first} or {second}")


def _plain_uplinks(case: Case) -> Iterator[Finding]:
    snapshot = case.snapshot
    replayed = {row["uplink"] for row in snapshot.replays}
    for name in (row["name"] for row in snapshot.uplinks if row["name"] not in replayed):
        session = snapshot.sessions.get(uplink_id(name))
        filters = [] if session is None else list(session.subscriptions)
        if not snapshot.nodes:
            filters = [filter for filter in filters if filter.startswith("spBv1.0/")]
        if any(overlap(filter, data) for filter in filters for data in DATA):
            yield Finding(
                "uplink_raw_sparkplug",
                WARNING,
                f"the broker {name} gets Sparkplug messages unchanged",
                "a standard host discards queued messages without births, takes old values as live, and gets no NDEATH "
                "when this gateway is unreachable; only a program with a persistent session gets all data",
                f"[uplink.sparkplug] for {name}, if a Sparkplug host reads from that broker",
                GATEWAY,
                HERE,
            )


def _decoded(row: DecodedStatus) -> Iterator[Finding]:
    if row["error"]:
        yield Finding(
            "decoded_waiting",
            WARNING,
            f"{row['queued']} Sparkplug messages wait to be decoded",
            row["error"],
            "the state of the disk in forebay status",
            GATEWAY,
            HERE,
        )
    if row["dead_letters"]:
        yield Finding(
            "decoded_dead_letters",
            WARNING,
            f"{row['dead_letters']} Sparkplug messages could not be decoded in full",
            "they are unreadable or too large, or no birth defines their metrics",
            f"the nodes that sent them: forebay queue peek '{dead_queue_of(row['session'])}'",
            GATEWAY,
            HERE,
        )
    if row["dropped"]:
        yield Finding(
            "decoded_dropped",
            WARNING,
            f"{row['dropped']} Sparkplug messages were dropped before they were decoded",
            "the disk limit was reached, or an operator removed them",
            "store.max_bytes, or fewer decoded.nodes",
            GATEWAY,
            HERE,
        )


def _mapping(row: MappingStatus) -> Iterator[Finding]:
    if row["error"]:
        fix = "a time source, or a receiver" if row.get("awaits_clock") else "the state of the disk in forebay status"
        yield Finding(
            "mapping_waiting",
            WARNING,
            f"{row['queued']} messages wait to be mapped to Sparkplug",
            row["error"],
            fix,
            GATEWAY,
            HERE,
        )
    if row["dead_letters"]:
        reasons = [use["last_refusal"] for use in row["mappings"] if use["last_refusal"]]
        yield Finding(
            "mapping_dead_letters",
            WARNING,
            f"{row['dead_letters']} messages could not be mapped in full",
            reasons[0] if reasons else "they do not fit their mapping",
            f"the mapping or the device: forebay queue peek '{dead_queue_of(row['session'])}'",
            GATEWAY,
            HERE,
        )
    for use in row["mappings"]:
        if field := use.get("mixes_tags"):
            yield Finding(
                "mapping_mixes_tags",
                WARNING,
                f"the mapping {use['name']} puts different tags into one metric",
                f"it names values by their place in the payload, although the field {field} has their names",
                "remove the mapping and add it again, which gives its metrics new names",
                GATEWAY,
                HERE,
            )
    if row["dropped"]:
        yield Finding(
            "mapping_dropped",
            WARNING,
            f"{row['dropped']} messages were dropped from the queue of the mappings",
            "the disk limit was reached, they expired, or an operator removed them",
            "store.max_bytes",
            GATEWAY,
            HERE,
        )
