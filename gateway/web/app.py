"""HTTP routes."""

from pathlib import Path

from starlette.applications import Starlette
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp

from gateway.web.api import Api
from gateway.web.edit import Editing
from gateway.web.headers import Headers
from gateway.web.health import Health
from gateway.web.manage_pages import ACTIONS, ManagePages
from gateway.web.pages import Guard, PageHandlers
from gateway.web.report_page import ReportPage
from gateway.web.site import Site


def application(site: Site) -> ASGIApp:
    """The ASGI application."""
    settings = site.settings
    health = Health(site.access, site.poll, settings.http_metrics_open, settings.http_session_metrics)
    pages, guard = PageHandlers(site), Guard(site)
    editing = Editing(site, pages)
    manage = ManagePages(site, pages)
    report = ReportPage(site, pages)
    routes = [
        Route("/metrics", health.metrics),
        Route("/healthz", health.healthz),
        Route("/readyz", health.readyz),
        *Api(site).routes(),
        Route("/", guard.wrap(pages.overview)),
        Route("/report", guard.wrap(report.show)),
        Route("/report.csv", guard.wrap(report.download)),
        Route("/sessions", guard.wrap(pages.sessions)),
        Route("/session", guard.wrap(pages.session)),
        Route("/session/queue.csv", guard.wrap(manage.queue)),
        Route("/session/end", guard.wrap(pages.session_end), methods=["GET", "POST"]),
        Route("/flows", guard.wrap(pages.flows)),
        *(Route(f"/{name}", guard.wrap(manage.page(name)), methods=["GET", "POST"]) for name in ACTIONS),
        Route("/topics", guard.wrap(manage.topics)),
        Route("/ca.crt", guard.wrap(manage.ca)),
        Route("/setup", guard.wrap(manage.setup, open=True), methods=["GET", "POST"]),
        Route("/sparkplug", guard.wrap(pages.sparkplug)),
        Route("/node", guard.wrap(pages.node)),
        Route("/node/rebirth", guard.wrap(pages.rebirth), methods=["POST"]),
        Route("/settings", guard.wrap(editing.show)),
        Route("/settings/review", guard.wrap(editing.review), methods=["POST"]),
        Route("/settings/save", guard.wrap(editing.save), methods=["POST"]),
        Route("/log", guard.wrap(pages.log)),
        Route("/live", guard.wrap(pages.live)),
        Route("/login", guard.wrap(pages.login, open=True), methods=["GET", "POST"]),
        Route("/logout", guard.wrap(pages.logout, open=True), methods=["POST"]),
        Mount("/static", StaticFiles(directory=Path(__file__).parent / "static")),
    ]
    return Headers(Starlette(routes=routes))
