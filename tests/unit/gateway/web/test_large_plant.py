"""What the pages read and render for a plant of 500 machines."""

from types import SimpleNamespace
from unittest.mock import create_autospec

from starlette.requests import Request

from gateway.manage.machines.source_directory import NO_FACTS
from gateway.web import day_records, machine_data
from gateway.web.pages import PageHandlers
from gateway.web.views.bands import Interruptions
from tests.support.named_plant import machines, source_tables
from tests.support.process import asgi
from tests.unit.gateway.web.reports import judged
from tests.unit.gateway.web.rig import Rig


async def test_the_tiles_are_rendered_again_only_when_they_change_and_folded_groups_have_no_rows(tmp_path):
    async with Rig(tmp_path, config=source_tables(machines(500))) as rig:
        rig.answers |= judged() | {"source_facts": NO_FACTS, "traffic": {"rows": []}}
        first = await rig.site.view("overview")
        assert first.more.count("/source?name=") == 500 and "/source?name=" not in first.view
        await rig.site.poll.ask()
        assert (await rig.site.view("overview")).more is first.more
        assert (await rig.site.view("sources")).view.count("/source?name=") == 0
        assert (await rig.site.view("sources", "unfolded=Line+2")).view.count("/source?name=") == 75


async def test_the_bands_are_read_once_a_minute_and_a_large_page_does_not_wait_for_them(monkeypatch):
    clock = SimpleNamespace(now=1000)
    monkeypatch.setattr(day_records, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(
        day_records, "read_day", read := create_autospec(day_records.read_day, return_value=Interruptions([]))
    )
    records = day_records.DayRecords()
    assert await records.interruptions(None, waits=False) is None
    for clock.now in range(1000, 1150, 10):
        assert await records.interruptions(None, waits=True) is read.return_value
        await records._reading
    assert read.call_count == 3
    clock.now += 3600
    assert await records.interruptions(None, waits=False) is None, "old records are not shown"
    await records._reading


async def test_trends_are_reused_only_for_the_same_user_and_only_some_are_kept():
    pages = create_autospec(PageHandlers, instance=True)
    pages.run.return_value = []
    data = machine_data.MachineData(None, pages)

    async def read(user, tag):
        request = Request(asgi.scope("/source/trends.json?" + f"series=s&tag={tag}&" * 20))
        await data.trends(request, SimpleNamespace(user=user), {})

    for user in ("ann", "ann", "bob"):
        await read(user, "a")
    assert pages.run.call_count == 2 and len(pages.run.call_args.kwargs["tags"]) == machine_data.TAGS_MAX
    for number in range(2 * machine_data.TRENDS_KEPT):
        await read("ann", number)
    assert len(data._trends) == machine_data.TRENDS_KEPT
