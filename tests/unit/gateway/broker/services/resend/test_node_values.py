"""The history gives a node's current values only if it has every message since the births."""

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.broker.services.resend.node_values import KEPT_BYTES_MAX, _Snapshot, _Trail
from sparkplug.topic import node_topic
from tests.support.sparkplug.memory_plant import TOPIC, T
from tests.support.sparkplug.spb_bytes import data, metric, nbirth

BIRTH = KnownBirth(TOPIC.format("NBIRTH"), Birth(1, T, nbirth(0, 0, T, metric("Setpoint", alias=1))), late=False)


@pytest.mark.parametrize(
    ("kept", "bytes_max", "is_whole"),
    [
        ([0, 1, 2], KEPT_BYTES_MAX, True),
        ([0, 1], KEPT_BYTES_MAX, False),
        ([0, 2], KEPT_BYTES_MAX, False),
        ([1, 2], KEPT_BYTES_MAX, False),
        ([0, 1, 2], 10, False),
    ],
    ids=["whole", "ends early", "has a hole", "begins late", "too large"],
)
def test_history_must_have_each_seq(kept, bytes_max, is_whole):
    trail, interpreter = _Trail(None, _Snapshot([BIRTH], next_seq=3, has_data=True)), Interpreter()
    for seq in kept:
        topic, payload = (TOPIC.format("NDATA"), data(seq, time=T + seq)) if seq else (BIRTH.topic, BIRTH.birth.payload)
        message = Message(topic.encode(), payload, 1, False)
        message.offset, message.ingested_utc = 1 + seq, T + seq
        trail.follow(node_topic(topic), StoredMessage(message, T + seq, "", [BIRTH], [], []), interpreter, bytes_max)
    assert trail.is_whole() == is_whole
