"""The list of changes to the settings, and the page that shows the thing which a change was about."""

from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from gateway.common.base.destinations import COLLECTOR, OUTPUT, UPLINK
from gateway.common.changes.records import RECORDS_MAX, SOURCE_NAME
from gateway.manage.draft import Change
from gateway.manage.operations import changes
from gateway.web.access import Visitor
from gateway.web.callers import HttpError
from gateway.web.forms.form import link
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers
from gateway.web.views.destinations import path_of
from gateway.web.views.times import clock_of

PATH: Final = "/changes"
FIRST_COUNT: Final = 20
_DESTINATIONS: Final = {"output": OUTPUT, "collector": COLLECTOR, "uplink": UPLINK}  # by table


async def show(state: PageState, pages: PageHandlers, request: Request, visitor: Visitor, _: Form) -> Response:
    caller = state.callers.of_visitor(request, visitor)
    if not caller.has(changes.list_.role):
        return pages.message(visitor, "Changes", PATH, f"This needs a login as {changes.list_.role}.", 403)
    count = RECORDS_MAX if "all" in request.query_params else FIRST_COUNT
    try:
        found = await pages.run(changes.list_, request, visitor, count=count)
    except HttpError as error:
        return pages.message(visitor, "Changes", PATH, str(error), error.status)
    rows = [
        change | {"time": clock_of(change["time_ms"]), "is_allowed": caller.has(change["needs"])}
        for change in reversed(found)
    ]
    return pages.show("changes", visitor, "Changes", PATH, changes=rows, has_more=len(rows) == count < RECORDS_MAX)


def page_of(change: Change) -> str:
    """Return the page of the one source or destination that a change has added or edited, or else ""."""
    pages = set()
    for difference in change["differences"]:
        table, *within = difference["path"]
        is_removal = len(within) == 1 and difference["after"] is None
        if table == SOURCE_NAME:
            pages.add(link("", "/source", name=difference["after"]).href)
        elif table in ("input", "source") and within and not is_removal:
            pages.add(link("", "/source", name=within[0]).href)
        elif table in _DESTINATIONS and within and not is_removal:
            pages.add(path_of(_DESTINATIONS[table], within[0]))
    return pages.pop() if len(pages) == 1 else ""
