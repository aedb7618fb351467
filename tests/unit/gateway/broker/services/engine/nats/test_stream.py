"""What is deleted from the stream, and which of its settings are accepted. The server is a mock."""

from unittest.mock import AsyncMock, Mock

import pytest

from gateway.broker.services.engine.base.protocol import EngineDown, EngineRefused
from gateway.broker.services.engine.nats.stream import NO_MESSAGE, NO_STREAM, Stream


class Server:
    def __init__(self, max_bytes=0, **config):
        self.config = {
            "subjects": ["S.>"],
            "retention": "limits",
            "discard": "new",
            "storage": "file",
            "num_replicas": 3,
            "max_bytes": -1,
        } | config
        self.purged, self.answers = [], {}
        self.consumers = Mock(api=self.api, reserved={})
        self.stream = Stream("S", 3, max_bytes, self.consumers)

    async def api(self, what, /, **body):
        verb = what.split(".")[1]
        if verb in self.answers:
            return self.answers[verb]
        if verb in ("CREATE", "UPDATE"):
            self.config = body
        if verb == "PURGE":
            self.purged.append((body["seq"], body.get("filter")))
        return {"config": dict(self.config), "created": "today", "state": {"last_seq": 100, "messages": 60}}

    async def trim(self, *consumers):
        """Return the first position that each purge keeps, with its subject."""
        self.purged, self.consumers.all = [], AsyncMock(return_value=consumers)
        await self.stream.trim()
        return self.purged


def reader(subject, acked, inflight=1):
    return {
        "config": {"filter_subjects": [subject]},
        "ack_floor": {"stream_seq": acked},
        "num_ack_pending": inflight,
        "num_pending": 0,
        "num_waiting": 0,
    }


async def test_each_subject_is_kept_for_its_slowest_reader():
    readers = [reader("S.a.>", 10), reader("S.b.>", 30), reader("S.b.>", 20), reader("S.d.>", 120)]
    purged = [(11, None), (21, "S.b.*"), (21, "S.b.*.>"), (101, "S.d.*"), (101, "S.d.*.>")]
    assert await Server().trim(*readers) == purged
    assert await Server().trim(reader("S.a", 0)) == []


async def test_no_purge_names_a_subject_of_a_consumer_whole():
    readers = [reader("S.a", 10), reader("S.b.>", 20), reader("S.b.c", 30), reader("S.d.*", 40)]
    assert await Server().trim(*readers) == [(11, None), (21, "S.b.*.>")]


@pytest.mark.parametrize(
    ("next_message", "kept"),
    [({"message": {"seq": 40}}, 40), ({"error": {"err_code": NO_MESSAGE}}, 101), ({"error": {"code": 503}}, 11)],
)
async def test_idle_reader_keeps_everything_from_its_next_message(next_message, kept):
    server = Server()
    server.answers["MSG"] = next_message
    assert await server.trim(reader("S.a", 10, inflight=0)) == [(kept, None)]


async def test_position_is_reserved_from_the_first_refusal_until_the_consumer_exists():
    server = Server(metadata={"forebay.start.old": "7"})
    for name in ("old", "new"):
        with pytest.raises(EngineRefused):
            async with server.stream.reserving(name):
                raise EngineRefused("too many consumers")
    assert await server.trim() == [(7, None)]
    async with server.stream.reserving("old"):
        pass
    assert server.consumers.reserved == {"new": 101}


async def test_refused_purge_is_a_warning_until_one_succeeds():
    server = Server()
    server.answers["PURGE"] = {"error": {"code": 400}}
    await server.trim()
    assert "keeps growing" in server.stream.warnings["purge"]
    server.answers.clear()
    await server.trim()
    assert server.stream.warnings == {}


async def test_new_stream_detects_repeats_for_30_seconds():
    server = Server()
    server.answers["INFO"] = {"error": {"err_code": NO_STREAM}}
    await server.stream.ensure()
    assert server.config["duplicate_window"] == 30e9


@pytest.mark.parametrize(("message_bytes", "largest"), [(-1, 933), (500, 500)])
async def test_changed_size_is_applied_and_bounds_a_message(message_bytes, largest):
    server = Server(1000, max_msg_size=message_bytes)
    await server.stream.ensure()
    assert (server.config["max_bytes"], server.stream.largest("S.a")) == (1000, largest)


@pytest.mark.parametrize(
    ("key", "value"), [("discard", "old"), ("storage", "memory"), ("sealed", True), ("no_ack", True)]
)
async def test_stream_that_could_lose_messages_is_refused(key, value):
    with pytest.raises(EngineRefused, match=key):
        await Server(**{key: value}).stream.ensure()


@pytest.mark.parametrize(
    ("error", "kind"), [({"code": 503}, EngineDown), ({"err_code": 10023}, EngineDown), ({"code": 400}, EngineRefused)]
)
async def test_age_limit_that_cannot_be_removed_stops_the_engine(error, kind):
    server = Server(max_age=5)
    server.answers["UPDATE"] = {"error": error}
    with pytest.raises(kind):
        await server.stream.ensure()


async def test_limits_that_delete_unread_messages_are_removed_also_later():
    server = Server(max_age=5, max_msgs_per_subject=1)
    await server.trim()
    assert (server.config["max_age"], server.config["max_msgs_per_subject"]) == (0, -1)


async def test_unread_messages_stay_if_the_next_one_may_not_be_looked_up():
    class Refusing(Server):
        async def api(self, what, /, **body):
            if ".MSG." in what:
                raise EngineRefused("no permission")
            return await super().api(what, **body)

    server = Refusing()
    assert await server.trim(reader("S.a", 10, inflight=0)) == [(11, None)]
    assert "prevent trimming" in server.stream.warnings["get"]
