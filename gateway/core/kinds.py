"""The kinds of session. This is the only module that knows them all; the first kind that owns a client id applies."""

from typing import Final

from gateway.core.base.uplink_config import (
    DEAD_PREFIX,
    HOST_STREAM_ID,
    MAPPING_ID,
    REPLAY_PREFIX,
    SESSION_PREFIX,
    STREAM_PREFIX,
)
from gateway.core.client.declared import Clients
from gateway.core.dead_letters import DeadLetterKind
from gateway.core.engine_port import EngineKind
from gateway.core.model.broker_state import Kind
from gateway.core.model.engine_state import ENGINE_ID
from gateway.core.model.outcomes import SENT
from gateway.core.stream_port import StreamKind
from gateway.core.uplink.policy import UplinkKind

KINDS: Final[list[Kind]] = [
    UplinkKind(SESSION_PREFIX),
    StreamKind(MAPPING_ID, stores_qos0=True),
    StreamKind(HOST_STREAM_ID, SENT),
    StreamKind(REPLAY_PREFIX, SENT),
    StreamKind(STREAM_PREFIX),
    EngineKind(ENGINE_ID),
    DeadLetterKind(DEAD_PREFIX, reserved=False),
    Clients("", reserved=False),
]
