"""Check Sparkplug traffic: hosts without a replay, plain uplinks that carry it, decoded topics and mappings.

The specification requires hosts and edge nodes to use clean sessions and QoS 0, so every remedy is a gateway setting.
"""

from collections.abc import Iterator
from typing import Final

from gateway.common.base.destinations import dead_queue_of, uplink_id
from gateway.common.base.topics import overlap
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.sparkplug import DecodedStatus, MappingStatus
from gateway.manage.doctor import checks
from gateway.manage.doctor.snapshot_index import Case

DATA: Final = ("spBv1.0/+/NDATA/+", "spBv1.0/+/DDATA/+/+")


@checks.cheap
def check(case: Case) -> Iterator[Found]:
    yield from _hosts(case)
    yield from _duplicate_ids(case)
    yield from _plain_uplinks(case)
    if case.snapshot.decoded:
        yield from _decoded(case.snapshot.decoded)
    if case.snapshot.mapping:
        yield from _mapping(case.snapshot.mapping)


def _hosts(case: Case) -> Iterator[Found]:
    for session in case.collectors:
        host_id = case.sparkplug_hosts.get(session.client_id)
        if host_id is not None and host_id not in case.direct_hosts and not session.persistent:
            yield case.of_collector(catalogue.SPARKPLUG_HOST_UNBUFFERED, session.client_id, host_id=host_id)


def _duplicate_ids(case: Case) -> Iterator[Found]:
    for node, (first, second) in case.snapshot.duplicate_nodes.items():
        yield catalogue.DUPLICATE_NODE_ID.found(node, first=first, second=second).at(f"{first} or {second}")


def _plain_uplinks(case: Case) -> Iterator[Found]:
    snapshot = case.snapshot
    replayed = {row["uplink"] for row in snapshot.replays}
    for name in (row["name"] for row in snapshot.uplinks if row["name"] not in replayed):
        session = snapshot.sessions.get(uplink_id(name))
        filters = [] if session is None else list(session.subscriptions)
        if not snapshot.nodes:
            filters = [filter for filter in filters if filter.startswith("spBv1.0/")]
        if any(overlap(filter, data) for filter in filters for data in DATA):
            yield catalogue.UPLINK_RAW_SPARKPLUG.found(name)


def _decoded(row: DecodedStatus) -> Iterator[Found]:
    if row["error"]:
        yield catalogue.DECODED_WAITING.found(queued=row["queued"], cause=row["error"])
    if row["dead_letters"]:
        yield catalogue.DECODED_DEAD_LETTERS.found(
            dead_letters=row["dead_letters"], queue=dead_queue_of(row["session"])
        )
    if row["dropped"]:
        yield catalogue.DECODED_DROPPED.found(dropped=row["dropped"])


def _mapping(row: MappingStatus) -> Iterator[Found]:
    if row["error"]:
        fix = "a time source, or a receiver" if row.get("awaits_clock") else "the state of the disk in forebay status"
        yield catalogue.MAPPING_WAITING.found(queued=row["queued"], cause=row["error"], fix=fix)
    if row["dead_letters"]:
        reasons = [use["last_refusal"] for use in row["mappings"] if use["last_refusal"]]
        yield catalogue.MAPPING_DEAD_LETTERS.found(
            dead_letters=row["dead_letters"],
            cause=reasons[0] if reasons else "they do not fit their mapping",
            queue=dead_queue_of(row["session"]),
        )
    for use in row["mappings"]:
        if field := use.get("mixes_tags"):
            yield catalogue.MAPPING_MIXES_TAGS.found(name=use["name"], field=field)
    if row["dropped"]:
        yield catalogue.MAPPING_DROPPED.found(dropped=row["dropped"])
