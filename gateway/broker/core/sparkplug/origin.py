"""Store a late message's origin (which births could apply to it) for the replay streams, without changing the message,
which collectors also receive.

The origin replaces the streams' subscription identifiers in the log. A stream never connects, so no Forebay version
sends the origin to a client.

The publish path calls ``with_origin`` right after the message was classified, and readers of the log call
``stored_origin``. The three identifiers are a stored format. Routes and targets are cached, so they are copied, never
changed.
"""

from typing import Final

from gateway.broker.core.log.group_commit import pack_targets
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.record_format import StoredTarget
from gateway.broker.core.model.session import Route, Target
from gateway.common.base.ingest_properties import FOREIGN, UNKNOWN, UNSEEN

_IDENTIFIERS: Final = 268_435_456  # a subscription identifier holds 28 bits, so an offset needs two
_FOREIGN: Final = [UNSEEN, _IDENTIFIERS - 1, _IDENTIFIERS - 1]  # FOREIGN is stored as UNSEEN with an impossible offset


def with_origin(core: Core, route: Route) -> Route:
    """Return the route for the late message that was just classified."""
    if not core.has_streams or core.nodes.origin == UNKNOWN:
        return route
    origin: int = core.nodes.origin
    since: int = max(core.nodes.origin_offset, 0)
    identifiers = _FOREIGN if origin == FOREIGN else [origin, since // _IDENTIFIERS, since % _IDENTIFIERS]
    copy = Route(route.topic, route.name, route.generation)
    copy.share_targets(route)
    copy.set_source(route.source)
    copy.renamed = route.renamed
    copy.durable_targets = [_marked(target, identifiers) for target in route.durable_targets]
    copy.packed_targets = pack_targets(copy.durable_targets)
    return copy


def _marked(target: Target, identifiers: list[int]) -> Target:
    if target.session is None or not target.session.policy.reads_log:
        return target
    copy = Target(target.session, None, target.qos, target.no_local, target.retain_as_published, identifiers)
    copy.is_durable = target.is_durable
    copy.backlog = target.backlog
    return copy


def stored_origin(target: StoredTarget | None) -> tuple[int, int]:
    """Return the origin in a stream's stored target, and the offset that it refers to."""
    identifiers = None if target is None else target.identifiers
    if identifiers is None or len(identifiers) != 3:
        return UNKNOWN, 0
    if identifiers == _FOREIGN:
        return FOREIGN, 0
    origin, offset_high, offset_low = identifiers
    return origin, offset_high * _IDENTIFIERS + offset_low
