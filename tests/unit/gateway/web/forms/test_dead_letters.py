import pytest

from gateway.manage.operations import queues, sessions
from tests.unit.gateway.web.forms.scripted import Site
from tests.unit.gateway.web.reports import session

QUEUES = sessions.list_, [session("$dead/db"), session("db")]
EXTENT = queues.extent, {"messages": 12, "end": 90}


@pytest.mark.parametrize(
    ("position", "calls"), [("0", [{"client_id": "$dead/db", "positions": [0]}]), ("", []), ("-1", [])]
)
async def test_link_to_one_message_never_stands_for_all(position, calls):
    site = Site(QUEUES)
    await site.open("/dead-letters/requeue", {}, id="$dead/db", position=position)
    assert site.calls(queues.requeue) == calls


async def test_deleting_all_says_so_and_spares_a_live_queue():
    site = Site(QUEUES, EXTENT)
    view = await site.open("/dead-letters/delete-all", id="$dead/db", position="3")
    assert view.content.notes[0].text.startswith("All 12 messages")
    assert (await site.open("/dead-letters/delete-all", {}, id="db")).status == 404


@pytest.mark.parametrize(("action", "operation"), [("delete-all", queues.drop), ("requeue", queues.requeue)])
async def test_all_means_the_messages_that_the_page_has_counted(action, operation):
    site = Site(QUEUES, EXTENT)
    await site.open(f"/dead-letters/{action}", {"end": "20"}, id="$dead/db")
    assert site.calls(operation) == [{"client_id": "$dead/db", "end": 20}]


async def test_the_list_calls_a_queue_by_its_destination():
    site = Site((sessions.list_, [session("$dead/$collector/output:history")]))
    assert (await site.open("/dead-letters")).content.tables[0].rows[0][0] == "database history"
