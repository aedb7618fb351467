"""The kinds of session. This is the only module that knows them all; the first kind that owns a client id applies.

A kind gives each of its sessions a policy. A specific id or prefix must precede one that includes it, and ``Clients``,
which owns every id, stays last. No client may connect under the ids of a kind that is ``reserved``, the default.
"""

from typing import Final

from gateway.broker.core.client.declared import Clients
from gateway.broker.core.dead_letters import DeadLetterKind
from gateway.broker.core.model.broker_state import SessionKind
from gateway.broker.core.model.outcomes import SENT
from gateway.broker.features.engine_port import EngineKind
from gateway.broker.features.foreign_messages import ForeignKind
from gateway.broker.features.stream_port import StreamKind
from gateway.broker.features.uplink.policy import UplinkKind
from gateway.common.base.destinations import (
    DEAD_PREFIX,
    ENGINE_ID,
    HOST_STREAM_ID,
    MAPPING_ID,
    REPLAY_PREFIX,
    SENDER_PREFIX,
    STREAM_PREFIX,
    UPLINK_PREFIX,
)

KINDS: Final[list[SessionKind]] = [
    UplinkKind(UPLINK_PREFIX),
    StreamKind(MAPPING_ID, stores_qos0=True),
    StreamKind(HOST_STREAM_ID, SENT),
    StreamKind(REPLAY_PREFIX, SENT),
    StreamKind(STREAM_PREFIX),
    EngineKind(ENGINE_ID),
    ForeignKind(DEAD_PREFIX + SENDER_PREFIX),
    DeadLetterKind(DEAD_PREFIX, reserved=False),
    Clients("", reserved=False),
]
