"""Server-sent events that update an open page."""

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

from markupsafe import Markup
from starlette.requests import Request
from starlette.responses import StreamingResponse

from gateway.web import live as module
from gateway.web.live import event, live
from gateway.web.page_state import Made
from tests.support.process import asgi
from tests.unit.gateway.web.reports import by_role, session
from tests.unit.gateway.web.rig import FAR, Rig


async def opened(rig: Rig, path: str = "/live?view=overview", **more: Any) -> Any:
    response = await live(rig.site, Request(asgi.scope(path, **more)))
    assert isinstance(response, StreamingResponse)
    return response.body_iterator


async def after(stream: Any) -> str:
    text = await asyncio.wait_for(anext(stream), 60)
    assert isinstance(text, str)
    return text


def test_event_is_encoded_as_data_lines_and_cannot_inject_fields() -> None:
    assert event("view", "a\nb") == "event: view\ndata: a\ndata: b\n\n"
    # a client may be called so, and its name must not become an event that loads the page anew
    assert event("view", Markup("<b>a\r\revent: bye\r\n</b>")) == (
        "event: view\ndata: <b>a&#13;&#13;event: bye&#13;\ndata: </b>\n\n"
    )


async def test_page_receives_its_view_at_once_and_again_after_each_change(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        queue = session("$uplink/cloud", inflight=0)
        rig.answers["sessions_by_role"] = by_role(queue)
        stream = await opened(rig)
        assert "<b>12</b>" in await after(stream)
        assert (await after(stream)).startswith("event: more\n")
        assert (await after(stream)).startswith("event: token\n")
        assert (await after(stream)).startswith("event: state\n")
        assert rig.site.poll.viewers == 1
        next_one = asyncio.create_task(after(stream))
        await asyncio.sleep(0)
        await rig.site.poll.ask()  # says the same
        queue["queue_messages"] += 1
        rig.site._answers.clear()
        await rig.site.poll.ask()
        view = await next_one
        if "<b>13</b>" not in view:  # a second has passed, so the first answer has moved the charts
            view = await after(stream)
        assert "<b>13</b>" in view
        await stream.aclose()
        assert rig.site.poll.viewers == 0


async def test_idle_stream_sends_keep_alives(tmp_path: Path, monkeypatch: Any) -> None:
    async with Rig(tmp_path) as rig:
        stream = await opened(rig)
        for _ in ("view", "more", "token", "state"):
            await after(stream)
        monkeypatch.setattr(module, "HEARTBEAT_S", 0.01)
        assert await after(stream) == module.event("heartbeat", "")
        await stream.aclose()


async def test_event_stream_sends_bye_to_a_visitor_without_access(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        stream = await opened(rig, **FAR)
        assert await after(stream) == "event: bye\ndata: \n\n"
        assert rig.site.poll.viewers == 1
        await stream.aclose()
        assert rig.site.poll.viewers == 0


async def test_unknown_view_and_too_many_event_streams_are_refused(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        assert (await rig.get("/live?view=nothing")).status == 404
        for _ in range(module.STREAMS_MAX):
            rig.site.poll.look()
        assert (await rig.get("/live?view=overview")).status == 503


async def test_stream_sends_only_changes_and_ends_when_the_role_changes():
    parts = [Made(0, view, more, None) for view, more in ("am", "an", "bn")]
    state = Mock(view=AsyncMock(side_effect=parts), health=AsyncMock(), status_line=AsyncMock(side_effect="xyy"))
    state.poll.next, state.poll.viewers = AsyncMock(), 0
    state.access.form_token.return_value = "t"
    state.access.only_views.side_effect = [False] * 4 + [True]
    sent = [text async for text in await opened(Mock(site=state))]
    wanted = [("view", "a"), ("more", "m"), ("token", "t"), ("state", "x")]
    wanted += [("more", "n"), ("state", "y"), ("view", "b"), ("bye", "")]
    assert sent == [event(*one) for one in wanted]
