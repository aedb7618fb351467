import pytest

from gateway.manage.operations import collectors, sessions
from tests.unit.gateway.web.forms.scripted import Site
from tests.unit.gateway.web.reports import session

DECLARED = (collectors.list_, [{"name": "db"}]), (collectors.remove, {}), (sessions.remove, True)


@pytest.mark.parametrize(("connected", "oldest_ms", "preset"), [(False, 1, ""), (True, 600_000, ""), (True, 1, "on")])
async def test_unacknowledged_messages_are_not_deleted_by_default_unless_they_are_moving(connected, oldest_ms, preset):
    rows = [session(user="db", queue_messages=0, connected=connected, oldest_ms=oldest_ms), session(user="other")]
    view = await Site(*DECLARED, (sessions.list_, rows)).open("/collectors/remove", name="db")
    assert view.texts["end_sessions"] == preset


async def test_unknown_queues_are_not_deleted_by_default():
    assert (await Site(*DECLARED).open("/collectors/remove", name="db")).texts["end_sessions"] == ""


async def test_all_its_persistent_sessions_end_and_no_others():
    rows = [session("a", user="db"), session("b", user="db"), session("c", user="db", persistent=False), session("db")]
    site = Site(*DECLARED, (sessions.list_, rows))
    view = await site.open("/collectors/remove", {"end_sessions": "on"}, name="db")
    assert site.calls(sessions.remove) == [{"client_id": "a"}, {"client_id": "b"}]
    assert view.content.notes[0].text.startswith("15 queued messages were deleted")
