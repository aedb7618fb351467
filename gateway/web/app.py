"""The ASGI application: its routes, and the security and cache headers of every response."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final

from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, Response
from starlette.routing import Match, Mount, Route, Router
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.web import manual
from gateway.web.connections import without_deadline
from gateway.web.health import Health
from gateway.web.origin import SameOriginOnly
from gateway.web.page_state import PageState
lazy from gateway.web.api import Api
lazy from gateway.web.forms.routes import form_routes
lazy from gateway.web.page_routes import page_routes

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
API: Final = "/api/"


class RouteGroup(NamedTuple):
    is_api: bool
    load: Callable[[PageState], list[Route]]


# The lambdas keep the imports lazy. The forms come last, since they load nearly every operation.
ROUTE_GROUPS: Final = (
    RouteGroup(True, lambda state: Api(state).routes()),
    RouteGroup(False, lambda state: page_routes(state)),
    RouteGroup(False, lambda state: form_routes(state)),
)


def application(state: PageState, on_loaded: Callable[[], None] = lambda: None) -> ASGIApp:
    """The ASGI application. It calls ``on_loaded`` whenever it has loaded a group of routes."""
    settings = state.settings
    health = Health(state.access, state.poll, state.health, settings.http_metrics_open, settings.http_session_metrics)
    routes = [
        Route("/metrics", health.metrics),
        Route("/healthz", health.healthz),
        Route("/readyz", health.readyz),
        Mount("/static", StaticFiles(directory=Path(__file__).parent / "static")),
        manual.mount(),
    ]
    middleware = [Middleware(SameOriginOnly, state.access.log), Middleware(LoadRoutes, state, on_loaded)]
    handlers = {404: partial(_not_found, state)}
    return Headers(Starlette(routes=routes, middleware=middleware, exception_handlers=handlers))


async def _not_found(state: PageState, request: Request, _: Exception) -> Response:
    """Answer an unknown address. The page needs no login, so it tells nothing about the gateway."""
    if request.url.path.startswith(API):
        return PlainTextResponse("Not Found", 404)
    values = {"title": "No such page", "text": "This address leads to no page of the gateway.", "back": "/"}
    page = await asyncio.to_thread(lambda: state.pages.page("message", values))  # it may have to load the templates
    return HTMLResponse(page, 404)


@final
class LoadRoutes:
    """ASGI middleware. Adds groups of routes until one fits the request, so that unused modules take no memory.

    A thread imports them, since that takes seconds on a small board.
    """

    def __init__(self, app: ASGIApp, state: PageState, on_loaded: Callable[[], None]) -> None:
        self._app = app
        self._state = state
        self._on_loaded = on_loaded
        self._unloaded = list(ROUTE_GROUPS)
        self._loading = asyncio.Lock()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        router: Router = scope["app"].router
        while group := self._needed(router, scope):
            with without_deadline(scope):
                await self._load(group, router)
        await self._app(scope, receive, send)

    async def _load(self, group: RouteGroup, router: Router) -> None:
        async with self._loading:
            if group in self._unloaded:  # or another request has loaded it meanwhile
                router.routes += await asyncio.to_thread(group.load, self._state)
                self._unloaded.remove(group)
                self._on_loaded()

    def _needed(self, router: Router, scope: Scope) -> RouteGroup | None:
        if scope["type"] != "http":
            return None
        groups = [group for group in self._unloaded if group.is_api == scope["path"].startswith(API)]
        if not groups or any(route.matches(scope)[0] is Match.FULL for route in router.routes):
            return None
        return groups[0]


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
