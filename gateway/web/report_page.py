"""The page of the completeness report, and its download."""

import time
from datetime import date
from typing import final

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, Response

from gateway.manage.operations import report
from gateway.system.clock import read_clocks
from gateway.web.access import Visitor
from gateway.web.api import respond
from gateway.web.callers import HttpError
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers
from gateway.web.render import Values
from gateway.web.runner import Outcome
from gateway.web.views import timeline


@final
class ReportPage:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages

    async def show(self, request: Request, visitor: Visitor, _: Form) -> Response:
        values: Values = {"first": "", "last": "", "fault": "", "report": None}
        status = 200
        try:
            values["first"], values["last"], period = _period(request)
            found = await self._pages.run(report.report, request, visitor, hours=True, **period)
            values["report"] = timeline.report(found, read_clocks().wall_ms)
        except HttpError as error:
            values["fault"], status = str(error), error.status
        frame = self._pages.frame(visitor, "Report", "/report", zone=time.strftime("%Z"), **values)
        return HTMLResponse(self._state.pages.page("report", frame), status)

    async def download(self, request: Request, visitor: Visitor, _: Form) -> Response:
        try:
            return respond(Outcome(await self._pages.run(report.csv, request, visitor, **_period(request)[2]), []))
        except HttpError as error:
            return PlainTextResponse(f"{error}\n", error.status)


def _period(request: Request) -> tuple[str, str, dict[str, str]]:
    """Return the first and last day that the request asks for, and the report's arguments. Raises HttpError."""
    query, today = request.query_params, date(*time.localtime(read_clocks().wall_ms // 1000)[:3])
    try:
        begin, end = timeline.period(query.get("from", ""), query.get("to", ""), today)
    except ValueError as error:
        raise HttpError(422, str(error)) from None
    return begin.isoformat(), end.isoformat(), timeline.arguments(begin, end)
