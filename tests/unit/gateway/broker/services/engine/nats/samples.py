"""Records and options for tests of the NATS engine."""

import secrets

from gateway.broker.services.engine.base.protocol import EngineRecord
from gateway.broker.services.engine.nats.engine import NatsOptions
from tests.support.peers.engines import NatsServer

WAIT_S = 60


def record(n: int, topic: str = "plant/a") -> EngineRecord:
    return EngineRecord(topic, b"%d" % n, 1, False, b"", 0)


def options(server: NatsServer, **more: object) -> NatsOptions:
    given: dict[str, object] = {
        "servers": [server.url],
        "identity": secrets.token_hex(4),
        "stream": "LOG",
        "replicas": 1,
        "max_bytes": 0,
        "monitors": [],
        "timeout_s": 5.0,
    }
    return NatsOptions(**{**given, **more})  # type: ignore[arg-type]
