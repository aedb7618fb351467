"""The end of a queue edit, and the chunks of an export."""

import pytest

from gateway.common.errors import RefusedError
from gateway.manage.operations import queues
from tests.unit.gateway.manage.prepared import prepared


def test_edit_is_awaited_and_tells_of_its_losses(tmp_path, monkeypatch):
    monkeypatch.setattr(queues, "_POLL_S", 0)
    gateway = prepared(
        tmp_path, queue_requeue={"done": False}, queue_edit={"done": True, "messages": 3, "expired": 2, "error": "full"}
    )
    with pytest.raises(RefusedError, match=r"full \(3 messages"):
        queues.requeue.function(gateway, "dead", [5])
    assert gateway.asked["queue_requeue"] == [{"client_id": "dead", "positions": [5], "end": 0}]
    assert gateway.warnings == ["dead: 2 Sparkplug commands were dropped as expired"]


def test_chunks_have_each_line_once(monkeypatch):
    monkeypatch.setattr(queues, "CHUNK_BYTES", 3)
    assert list(queues.in_chunks(iter([b"a\n", b"b\n", b"c\n"]))) == [b"a\nb\n", b"c\n"]
