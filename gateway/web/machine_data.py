"""What the scripts of Live values, Trend and a machine's page fetch: the plant's names, and the last hour of tags."""

import time
from typing import Final, final

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from gateway.broker.machines.sources import node_of
from gateway.common.auth.tokens import OPERATOR
from gateway.common.settings.table import Settings
from gateway.manage.gateway import Gateway
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.operation import operation
from gateway.web.access import Visitor
from gateway.web.callers import HttpError
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers
from gateway.web.render import Values
from gateway.web.views.machines import Machine, condition_of
lazy from gateway.manage.trend import last_hour as trends  # it loads the Sparkplug decoder

TAGS_MAX: Final = 8  # the cards of a machine's page
TRENDS_S: Final = 60.0
TRENDS_KEPT: Final = 20
FILTERS_MAX: Final = 50  # of one machine


@operation("GET", "/source/trends.json", OPERATOR, slow=True, for_viewers=True)
def last_hour(gateway: Gateway, series: list[str], tags: list[str]) -> object:
    """It is no route of the API. As an operation, it has the role, the ACL and the limits of the history's trend."""
    return trends.last_hour(gateway, topic_selection(gateway, "#"), list(zip(series, tags, strict=False)))


@final
class MachineData:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages
        self._trends: dict[tuple[str, ...], tuple[float, object]] = {}  # by user and tags: until when it is reused

    async def groups(self, request: Request, visitor: Visitor, _: Form) -> Response:
        state = self._state
        is_admin = state.callers.of_visitor(request, visitor).is_admin
        groups = await state.plant.groups(state.poll.report and state.poll.report["status"], is_admin)
        series = _series_by_declaration(await state.saved.last_valid())
        return JSONResponse(
            [
                {
                    "name": group.name,
                    "title": group.title,
                    "state": (condition := condition_of(group.machines)).text,
                    "mark": condition.mark,
                    "machines": [_machine(machine, series) for machine in group.machines],
                }
                for group in groups
            ]
        )

    async def trends(self, request: Request, visitor: Visitor, _: Form) -> Response:
        series, tags = (request.query_params.getlist(name)[:TAGS_MAX] for name in ("series", "tag"))
        key = (visitor.user, *series, *tags)
        until, found = self._trends.get(key, (0.0, None))
        if time.monotonic() >= until:
            try:
                found = await self._pages.run(last_hour, request, visitor, series=series, tags=tags)
            except HttpError as error:
                return JSONResponse({"error": str(error)}, error.status)
            self._trends.pop(key, None)
            self._trends[key] = time.monotonic() + TRENDS_S, found
            if len(self._trends) > TRENDS_KEPT:
                del self._trends[next(iter(self._trends))]
        return JSONResponse(found)


def _series_by_declaration(settings: Settings) -> dict[str, list[str]]:
    """The values of a replaced device are stored under the topics of its predecessor."""
    return {rule.name: [part.stored_filter for part in rule.parts if part.series] for rule in settings.source}


def _machine(machine: Machine, series: dict[str, list[str]]) -> Values:
    """``filters`` match the ``source`` of its values, which for a Sparkplug node is GROUP/NODE[/DEVICE]."""
    source = machine.source
    topics = [*series.get(source["declaration"] or "", ()), *source["topics"]][:FILTERS_MAX]
    return {
        "name": machine.name,
        "title": machine.title,
        "state": machine.state,
        "mark": machine.mark,
        "filters": [f"{node_of(topic)}/#" if node_of(topic) else topic for topic in topics],
    }
