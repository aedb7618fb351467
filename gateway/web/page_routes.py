"""The routes of the pages that show the gateway's state, and of the login."""

from functools import partial

from starlette.routing import Route

from gateway.web import own_password
from gateway.web.live import live
from gateway.web.machine_data import MachineData
from gateway.web.navigation import OWN_PASSWORD
from gateway.web.page_state import PageState
from gateway.web.pages import Guard, PageHandlers


def page_routes(state: PageState) -> list[Route]:
    state.load()
    pages, guard = PageHandlers(state), Guard(state)
    data = MachineData(state, pages)
    return [
        Route("/", guard.wrap(pages.overview)),
        Route("/sources", guard.wrap(pages.sources)),
        Route("/traffic", guard.wrap(pages.traffic)),
        Route("/source", guard.wrap(pages.source)),
        Route("/source/trends.json", guard.wrap(data.trends)),
        Route("/machines.json", guard.wrap(data.groups)),
        Route("/values", guard.wrap(pages.values)),
        Route("/destinations", guard.wrap(pages.destinations)),
        Route("/destination", guard.wrap(pages.destination)),
        Route("/backlog", guard.wrap(pages.backlog)),
        Route("/diagnostics", guard.wrap(pages.diagnostics)),
        Route("/report", guard.wrap(pages.report)),
        Route("/report.csv", guard.wrap(pages.report_csv)),
        Route("/sessions", guard.wrap(pages.sessions)),
        Route("/session", guard.wrap(pages.session)),
        Route("/session/end", guard.wrap(pages.session_end), methods=["GET", "POST"]),
        Route("/flows", guard.wrap(pages.flows)),
        Route("/uplinks", guard.wrap(pages.destinations)),
        Route("/sparkplug", guard.wrap(pages.sparkplug)),
        Route("/node", guard.wrap(pages.node)),
        Route(OWN_PASSWORD, guard.wrap(partial(own_password.page, state, pages)), methods=["GET", "POST"]),
        Route("/log", guard.wrap(pages.log)),
        Route("/live", guard.wrap(lambda request, *_: live(state, request))),
        Route("/login", guard.wrap(pages.login, open=True), methods=["GET", "POST"]),
        Route("/logout", guard.wrap(pages.logout, open=True), methods=["POST"]),
    ]
