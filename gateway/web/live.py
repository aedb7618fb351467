"""Server-sent events that update an open page whenever its content changes."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Final

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse

from gateway.web.page_state import VIEWS, PageState

STREAMS_MAX: Final = 64
QUIET_S: Final = 15.0  # after so long without a report, the login and the views are checked anyway
HEARTBEAT_S: Final = 5.0  # app.js gives the gateway up after four times as long


async def live(state: PageState, request: Request) -> Response:
    """GET /live?view=NAME&id=SUBJECT. Without a view, only the header is sent."""
    name, subject = request.query_params.get("view", ""), request.query_params.get("id", "")
    if name and name not in VIEWS:
        return PlainTextResponse("no such view\n", 404)
    if state.poll.viewers >= STREAMS_MAX:
        return PlainTextResponse("too many pages are open\n", 503, {"retry-after": "30"})
    return StreamingResponse(with_heartbeat(_events(state, request, name, subject)), media_type="text/event-stream")


async def with_heartbeat(events: AsyncGenerator[str]) -> AsyncIterator[str]:
    """Add an event to each pause, also while a view takes long, so that a page can tell a silent link."""
    coming = asyncio.ensure_future(anext(events, None))
    try:
        while True:
            await asyncio.wait([coming], timeout=HEARTBEAT_S)
            if not coming.done():
                yield event("heartbeat", "")
            elif (text := coming.result()) is None:
                return
            else:
                yield text
                coming = asyncio.ensure_future(anext(events, None))
    finally:
        if not coming.cancel():
            await events.aclose()


async def _events(state: PageState, request: Request, name: str, subject: str) -> AsyncGenerator[str]:
    sent_view = sent_more = sent_line = token = ""
    only_viewed = state.access.only_views(state.access.visitor(request))
    state.poll.look()
    try:
        while state.access.admits(request, visitor := state.access.visitor(request)):
            if state.access.only_views(visitor) != only_viewed:  # the page must be loaded for the new role
                break
            number, is_admin = state.poll.number, state.callers.of_visitor(request, visitor).is_admin
            if name:
                made = await state.view(name, subject, is_admin)
                if made.view != sent_view:
                    yield event("view", sent_view := made.view)
                if made.more != sent_more:
                    yield event("more", sent_more := made.more)
            if not token:  # the page may be older than the login
                yield event("token", token := state.access.form_token(visitor))
            await state.health()
            if (line := await state.status_line()) != sent_line:
                yield event("state", sent_line := line)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(state.poll.next(number), QUIET_S)
        yield event("bye", "")
    finally:
        state.poll.leave()


def event(kind: str, text: str) -> str:
    """Encode HTML as a server-sent event."""
    # it ends a line too, and a client's name could be an event of its own; a str, since Markup would escape the "&"
    text = str(text).replace("\r", "&#13;")
    lines = "".join(f"data: {line}\n" for line in text.split("\n"))
    return f"event: {kind}\n{lines}\n"
