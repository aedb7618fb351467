"""The ASGI application: its routes, and the security and cache headers of every response."""

from functools import partial
from pathlib import Path
from typing import Final, final

from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.middleware import Middleware
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.web import manual, own_password
from gateway.web.api import Api
from gateway.web.forms.routes import form_routes
from gateway.web.health import Health
from gateway.web.live import live
from gateway.web.machine_data import MachineData
from gateway.web.manage_pages import ManagePages
from gateway.web.navigation import OWN_PASSWORD
from gateway.web.origin import SameOriginOnly
from gateway.web.page_state import PageState
from gateway.web.pages import Guard, PageHandlers
from gateway.web.tags_page import TAGS_BYTES_MAX, TagsPage

HEADERS: Final = {
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "x-frame-options": "DENY",
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "permissions-policy": "camera=(), geolocation=(), microphone=()",
}
STATIC: Final = ("/static/", f"{manual.PATH}/")


def application(state: PageState) -> ASGIApp:
    """The ASGI application."""
    settings = state.settings
    health = Health(state.access, state.poll, state.health, settings.http_metrics_open, settings.http_session_metrics)
    pages, guard = PageHandlers(state), Guard(state)
    manage = ManagePages(state, pages)
    data = MachineData(state, pages)
    tags = TagsPage(state, pages)
    routes = [
        Route("/metrics", health.metrics),
        Route("/healthz", health.healthz),
        Route("/readyz", health.readyz),
        *Api(state).routes(),
        Route("/", guard.wrap(pages.overview)),
        Route("/sources", guard.wrap(pages.sources)),
        Route("/traffic", guard.wrap(pages.traffic)),
        Route("/source", guard.wrap(pages.source)),
        Route("/sources/tags", guard.wrap(tags.show, bytes_max=TAGS_BYTES_MAX), methods=["GET", "POST"]),
        Route("/sources/tags.xlsx", guard.wrap(tags.download)),
        Route("/source/trends.json", guard.wrap(data.trends)),
        Route("/machines.json", guard.wrap(data.groups)),
        Route("/values", guard.wrap(pages.values)),
        Route("/destinations", guard.wrap(pages.destinations)),
        Route("/destination", guard.wrap(pages.destination)),
        Route("/backlog", guard.wrap(pages.backlog)),
        Route("/diagnostics", guard.wrap(pages.diagnostics)),
        Route("/report", guard.wrap(pages.report)),
        Route("/report.csv", guard.wrap(pages.report_csv)),
        Route("/history.csv", guard.wrap(pages.history_file)),
        Route("/history.xlsx", guard.wrap(pages.history_file)),
        Route("/history.jsonl", guard.wrap(pages.history_file)),
        Route("/sessions", guard.wrap(pages.sessions)),
        Route("/session", guard.wrap(pages.session)),
        Route("/session/queue.csv", guard.wrap(manage.queue)),
        Route("/session/end", guard.wrap(pages.session_end), methods=["GET", "POST"]),
        Route("/flows", guard.wrap(pages.flows)),
        *form_routes(state, pages, guard),
        Route("/system", guard.wrap(manage.system), methods=["GET", "POST"]),
        Route("/uplinks", guard.wrap(pages.destinations)),
        Route("/topics", guard.wrap(manage.topics)),
        Route("/trend", guard.wrap(manage.trend)),
        Route("/ca.crt", guard.wrap(manage.ca)),
        Route("/setup", guard.wrap(manage.setup, open=True), methods=["GET", "POST"]),
        Route("/sparkplug", guard.wrap(pages.sparkplug)),
        Route("/node", guard.wrap(pages.node)),
        Route("/node/rebirth", guard.wrap(pages.rebirth), methods=["POST"]),
        Route(OWN_PASSWORD, guard.wrap(partial(own_password.page, state, pages)), methods=["GET", "POST"]),
        Route("/log", guard.wrap(pages.log)),
        Route("/live", guard.wrap(lambda request, *_: live(state, request))),
        Route("/login", guard.wrap(pages.login, open=True), methods=["GET", "POST"]),
        Route("/logout", guard.wrap(pages.logout, open=True), methods=["POST"]),
        Mount("/static", StaticFiles(directory=Path(__file__).parent / "static")),
        manual.mount(),
    ]
    middleware = [Middleware(SameOriginOnly, state.access.log)]
    return Headers(Starlette(routes=routes, middleware=middleware, exception_handlers={404: pages.not_found}))


@final
class Headers:
    """ASGI middleware. Pages are never cached; static files are revalidated."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        cache = "no-cache" if scope["path"].startswith(STATIC) else "no-store"

        async def send_more(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in HEADERS.items():
                    headers[name] = value
                headers["cache-control"] = cache
            await send(message)

        await self._app(scope, receive, send_more)
