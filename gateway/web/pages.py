"""Page handlers, authentication and forms."""

import asyncio
import contextlib
import urllib.parse
from collections.abc import Awaitable, Callable
from typing import Any, Final, final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from gateway.appliance.provisioning import setup_code
from gateway.broker_access.login_lockout import BusyError
from gateway.common.auth.policy import ADMIN
from gateway.common.base.destinations import OUTPUT, DestinationId, destination_of
from gateway.common.control import commands
from gateway.common.installation.audit_log import REFUSED
from gateway.common.status.sources import title_of
from gateway.common.system.clock import read_clocks
from gateway.manage.delivery import queued
from gateway.manage.delivery.stored_report import DEFAULT_PERIOD
from gateway.manage.gateway import Caller
from gateway.manage.machines.source_directory import find_source
from gateway.manage.operation import Operation
from gateway.manage.operations import report, sessions
from gateway.web.access import Visitor, address_of
from gateway.web.api import respond
from gateway.web.callers import HttpError
from gateway.web.connections import trust
from gateway.web.control import NoBrokerError, RefusedError
from gateway.web.forms import wording
from gateway.web.navigation import FOR_VIEWERS, OWN_PASSWORD, TABS, tab_of
from gateway.web.page_state import VIEWS, PageState
from gateway.web.queue_growth import growth_fault
from gateway.web.render import Values
from gateway.web.runner import Outcome
from gateway.web.views import backlog, destination_page, names, timeline, times
from gateway.web.views.machine_table import Listing
from gateway.web.views.machines import Group, groups_of
lazy from gateway.manage.operations import history_export, history_workbook, nodes

FORM_BYTES_MAX: Final = 262_144
FORM_FIELDS_MAX: Final = 2000
FILTER_CHARS_MAX: Final = 200
FORM_S: Final = 10.0  # for all of it

type Form = dict[str, str]
type Page = Callable[[Request, Visitor, Form], Awaitable[Response]]


@final
class Guard:
    """Enforces login and CSRF protection."""

    def __init__(self, state: PageState) -> None:
        self._state = state

    def wrap(self, page: Page, open: bool = False, bytes_max: int = 0) -> Callable[[Request], Awaitable[Response]]:
        """Wrap a page handler; ``open`` pages need no login. ``bytes_max`` allows a larger form than usual."""

        async def guarded(request: Request) -> Response:
            access = self._state.access
            visitor = access.visitor(request)
            times.use_zone(request.cookies.get(times.ZONE_COOKIE, ""))
            if not open and (refusal := self._refusal(request, visitor)) is not None:
                return refusal
            if not open and visitor.user:
                self._state.runner.reached()
                if visitor.user == setup_code.USER and access.role_of(visitor.user) == ADMIN:
                    return RedirectResponse("/setup", 303)
            form: Form = {}
            if request.method == "POST":
                try:
                    async with asyncio.timeout(FORM_S):
                        found = await read_form(request, bytes_max or FORM_BYTES_MAX)
                except TimeoutError:
                    return PlainTextResponse("timed out reading the form\n", 408)
                if found is None:
                    return PlainTextResponse("the form is too large\n", 413)
                form = found
                if not access.is_own_form(visitor, form.pop("token", "")):
                    return PlainTextResponse("invalid or expired form: reload the page\n", 403)
            if not open:
                with contextlib.suppress(NoBrokerError):  # for the header, which reports a missing broker itself
                    await self._state.poll.fresh()
                names.use_settings(await self._state.saved.last_valid())
                await self._state.judged(await self._state.is_small(), with_doctor=request.scope["path"] == "/flows")
                await self._state.status_line()
            response = await page(request, visitor, form)
            if request.method == "POST" and not open:
                self._state.forget()
            if visitor.fresh and "set-cookie" not in response.headers:
                access.remember(response, visitor, request.url.scheme == "https")
            return response

        return guarded

    def _refusal(self, request: Request, visitor: Visitor) -> Response | None:
        """Return the answer to a visitor who may not make this request."""
        access = self._state.access
        if not access.admits(request, visitor):
            if request.method == "POST":
                stranger = Caller("a visitor without a login", "", address=address_of(request))
                access.log.record(stranger, request.scope["path"], REFUSED)
            if request.method != "GET" or request.url.path == "/live":
                return PlainTextResponse("log in first\n", 403)
            here = request.url.path + (f"?{request.url.query}" if request.url.query else "")
            return RedirectResponse(f"/login?to={urllib.parse.quote(here)}", 303)
        trust(request)
        if access.only_views(visitor) and not _is_for_viewers(request):
            access.log.record(self._state.callers.of_visitor(request, visitor), request.scope["path"], REFUSED)
            text = f"{visitor.user} is a viewer, and can only look. This needs a login as an operator or admin."
            return PageHandlers(self._state).message(visitor, "View only", "/", text, 403)
        return None


def _is_for_viewers(request: Request) -> bool:
    if request.scope["path"] == OWN_PASSWORD:
        return True
    if request.method == "POST":
        return False
    view = request.query_params.get("view", "") if request.scope["path"] == "/live" else ""
    is_hidden_view = view in VIEWS and view != "overview" and f"/{view}" not in FOR_VIEWERS
    return request.scope["path"] in FOR_VIEWERS and not is_hidden_view


async def read_form(request: Request, bytes_max: int) -> Form | None:
    """Return a form's fields, with the last value for each name; None if the form is too large."""
    body = bytearray()
    try:
        async for part in request.stream():
            body += part
            if len(body) > bytes_max:
                return None
    except ClientDisconnect:
        return None
    if body.count(b"&") >= FORM_FIELDS_MAX:
        return None
    return dict(urllib.parse.parse_qsl(body.decode(errors="replace"), keep_blank_values=True))


@final
class PageHandlers:
    def __init__(self, state: PageState) -> None:
        self._state = state

    def show(
        self,
        template: str,
        visitor: Visitor,
        title: str,
        here: str,
        status: int = 200,
        /,
        *,
        takes_result: bool = True,
        **more: Any,
    ) -> Response:
        """Answer with a page in the frame that all have. The result of the visitor's last save is shown only once."""
        frame = {
            "title": title,
            "lead": "",
            "notice": "",
            "result": self._state.results.take(visitor.session) if takes_result else None,
            "above": "",
            "below": "",
            "here": here,
            "tabs": TABS,
            "tab": tab_of(here),
            "state": self._state.header,
            "gateway_name": self._state.saved.last_read.name,
            "user": visitor.user,
            "token": self._state.access.form_token(visitor),
            "is_admin": self._is_admin(visitor),
            "only_views": self._state.access.only_views(visitor),
        }
        return HTMLResponse(self._state.pages.page(template, frame | more), status)

    def _is_admin(self, visitor: Visitor) -> bool:
        return bool(visitor.user) and self._state.access.role_of(visitor.user) == ADMIN

    async def run(self, operation: Operation[Any, Any], request: Request, visitor: Visitor, **arguments: object) -> Any:
        """Run an operation as this visitor, and return its result. Raises HttpError."""
        return (
            await self._state.runner.run(operation, self._state.callers.of_visitor(request, visitor), arguments)
        ).result

    async def _view(
        self, visitor: Visitor, title: str, here: str, view: str, subject: str = "", page: str = "page", **more: Any
    ) -> Response:
        made = await self._state.view(view, subject, self._is_admin(visitor), await self._state.is_small())
        return self.show(page, visitor, title, here, view=view, subject=subject, live=made, **more)

    async def overview(self, _: Request, visitor: Visitor, __: Form) -> Response:
        return await self._view(visitor, "Overview", "/", "overview")

    async def _listing(self, request: Request, visitor: Visitor, title: str, name: str, lead: str = "") -> Response:
        """Show a view whose rows can be searched."""
        text = request.query_params.get("find", "")[:FILTER_CHARS_MAX]
        values = {"name": name, "text": text, "token": self._state.access.form_token(visitor)}
        above = self._state.pages.fragment("list_tools", values)
        return await self._view(visitor, title, f"/{name}", name, text, above=above, lead=lead)

    async def sources(self, request: Request, visitor: Visitor, _: Form) -> Response:
        listing = Listing.of(request.url.query)
        return await self._view(visitor, "Sources", "/sources", "sources", listing.query, "sources", listing=listing)

    async def traffic(self, request: Request, visitor: Visitor, _: Form) -> Response:
        return await self._listing(request, visitor, "Sources", "traffic")

    async def source(self, request: Request, visitor: Visitor, _: Form) -> Response:
        name = request.query_params.get("name", "")
        source = find_source((await self._state.plant.overview(self._is_admin(visitor)))["sources"], name)
        if source is None:
            return self.message(visitor, "Source", "/sources", f'There is no source named "{name}".', 404)
        return await self._view(visitor, title_of(source), "/sources", "source", source["name"], "source")

    async def destinations(self, request: Request, visitor: Visitor, _: Form) -> Response:
        return await self._listing(request, visitor, "Destinations", "destinations")

    async def destination(self, request: Request, visitor: Visitor, _: Form) -> Response:
        """Show one destination. Without a kind, ``name`` may also be the client id of one of its queues."""
        name, kind = request.query_params.get("name", ""), request.query_params.get("kind", "")
        report = self._state.poll.report
        known = [one.destination for one in (await self._state.plant.destinations(report and report["status"])).shown]
        wanted = DestinationId(kind, name) if kind else destination_of(name)
        matching = [one for one in known if one.includes(wanted) or (not kind and one.name == name)]
        if not matching:
            return self.message(visitor, "Destination", "/destinations", f'There is no destination "{name}".', 404)
        found, below = next((one for one in matching if one.name == name), matching[0]), ""
        for output in (await self._state.saved.last_valid()).output:
            if found.kind == OUTPUT and output.name == found.name:
                below = self._state.pages.fragment("database_help", destination_page.database_help(output))
        notice = f"{found.name} is added." if "added" in request.query_params else ""
        subject = f"{found.kind}/{found.name}"
        return await self._view(
            visitor, found.name, "/destinations", "destination", subject, below=below, notice=notice
        )

    async def backlog(self, request: Request, visitor: Visitor, _: Form) -> Response:
        chosen = request.query_params.get("last", "")
        chosen = chosen if chosen in backlog.PERIODS else backlog.DEFAULT_PERIOD
        lead = "The messages that waited in each destination's queue. A queue grows in an outage, and drains after it."
        above = self._state.pages.fragment("backlog_periods", {"periods": backlog.PERIODS, "chosen": chosen})
        return await self._view(visitor, "Queues", "/backlog", "backlog", chosen, lead=lead, above=above)

    async def values(self, request: Request, visitor: Visitor, _: Form) -> Response:
        return self.show("values", visitor, "Live values", "/values", filter=request.query_params.get("filter") or "#")

    async def diagnostics(self, _: Request, visitor: Visitor, __: Form) -> Response:
        lead = "The gateway's own figures, for tuning and for support."
        return await self._view(visitor, "Diagnostics", "/diagnostics", "diagnostics", lead=lead)

    async def sessions(self, _: Request, visitor: Visitor, __: Form) -> Response:
        lead = "Sessions and their queues, longest first."
        above = self._state.pages.fragment("find", {})
        return await self._view(visitor, "Sessions", "/sessions", "sessions", lead=lead, above=above)

    async def session(self, request: Request, visitor: Visitor, _: Form) -> Response:
        client_id = request.query_params.get("id", "")
        below = self._state.pages.fragment("session_end", {"id": client_id, "is_admin": self._is_admin(visitor)})
        return await self._view(
            visitor, names.named(client_id) or "(no name)", "/sessions", "session", client_id, below=below
        )

    async def session_end(self, request: Request, visitor: Visitor, form: Form) -> Response:
        """Ask for confirmation on GET; delete the session on POST."""
        client_id = form.get("id", request.query_params.get("id", ""))
        try:
            row = await self._state.control.ask(commands.session.call(client_id=client_id))
            counted = form.get("queued", "")
            is_counted = counted.isascii() and counted.isdigit() and len(counted) < 19
            fault = growth_fault(int(counted) if is_counted else None, queued.in_session(row))
            if request.method == "POST" and not fault:
                await self.run(sessions.remove, request, visitor, client_id=client_id)
                return RedirectResponse("/sessions", 303)
        except (NoBrokerError, RefusedError, HttpError) as error:
            return self.message(visitor, "End a session", "/sessions", str(error), 409)
        rules = (await self._state.saved.last_valid()).collector
        keeper = next((rule.name for rule in rules if rule.keep_queue and rule.client_id == client_id), "")
        values: Values = {
            "id": client_id,
            "name": names.named(client_id),
            "queued": queued.in_session(row),
            "keeper": keeper,
        }
        return self.show("end", visitor, "End this session?", "/sessions", 409 if fault else 200, fault=fault, **values)

    async def flows(self, request: Request, visitor: Visitor, _: Form) -> Response:
        lead = "If a destination or the network failed now, would every value arrive later?"
        return await self._listing(request, visitor, "Outage check", "flows", lead)

    async def sparkplug(self, request: Request, visitor: Visitor, _: Form) -> Response:
        lead = "Edge nodes and their protection against data loss when a link fails."
        return await self._listing(request, visitor, "Sparkplug nodes", "sparkplug", lead)

    async def node(self, request: Request, visitor: Visitor, _: Form) -> Response:
        key = request.query_params.get("id", "")
        asked = "Rebirth requested." if "asked" in request.query_params else ""
        below = self._state.pages.fragment("rebirth", {"id": key, "token": self._state.access.form_token(visitor)})
        return await self._view(
            visitor, names.labels().get(key, key), "/sparkplug", "node", key, notice=asked, below=below
        )

    async def rebirth(self, request: Request, visitor: Visitor, form: Form) -> Response:
        key = form.get("id", "")
        try:
            await self.run(nodes.rebirth, request, visitor, node=key)
        except HttpError as error:
            return self.message(visitor, "Rebirth", "/sparkplug", str(error), 409)
        return RedirectResponse(f"/node?id={urllib.parse.quote(key)}&asked=1", 303)

    async def report(self, request: Request, visitor: Visitor, _: Form) -> Response:
        values: Values = {"fault": "", "report": None, "recent": timeline.RECENT}
        status, now, polled = 200, read_clocks().wall_ms, self._state.poll.report
        try:
            found = await self.run(report.report, request, visitor, hours=True, **_selection(request))
            oldest = {row["client_id"]: row["oldest_ms"] for row in polled["sessions"]} if polled else {}
            counts = await self._state.plant.counts()
            refused = await self._queue_lengths() if polled else None
            values["report"] = await asyncio.to_thread(timeline.report, found, now, oldest, counts, refused)
            groups = await self._reported_machines(request, visitor)
            values["machines"] = await asyncio.to_thread(timeline.machine_bands, found, groups, now)
        except HttpError as error:
            values["fault"], status = wording.shown(str(error), ()), error.status
        return self.show("report", visitor, "Report", "/report", status, query=request.query_params, **values)

    async def _queue_lengths(self) -> dict[str, int]:
        return {row["client_id"]: row["queue_messages"] for row in (await self._state.plant.queues()).sessions}

    async def _reported_machines(self, request: Request, visitor: Visitor) -> list[Group]:
        """Return the machines that have sent, or only the one that the report is about."""
        polled = self._state.poll.report
        groups = await self._state.plant.groups(polled and polled["status"], self._is_admin(visitor))
        machines = [machine for group in groups for machine in group.machines if machine.source["topics"]]
        if name := request.query_params.get("source", "").strip():
            chosen = find_source((machine.source for machine in machines), name)
            machines = [machine for machine in machines if machine.source is chosen]
        return groups_of(machines)

    async def report_csv(self, request: Request, visitor: Visitor, _: Form) -> Response:
        try:
            download = await self.run(report.csv, request, visitor, zone=times.zone_name(), **_selection(request))
        except HttpError as error:
            return self._no_file(request, visitor, error)
        return respond(Outcome(download, []))

    async def history_file(self, request: Request, visitor: Visitor, _: Form) -> Response:
        try:
            selection: Values = {"since": DEFAULT_PERIOD, **_selection(request)}
            selection |= {"zone": times.zone_name(), "refuse_empty": True}
            selection["topic"] = request.query_params.get("topic", "").strip() or "#"
            extension = request.url.path.rpartition(".")[2]
            if extension == "xlsx":
                by_machine = bool(request.query_params.get("by_machine"))
                download = await self.run(history_workbook.export, request, visitor, by_machine=by_machine, **selection)
            else:
                selection["format"] = extension
                download = await self.run(history_export.export, request, visitor, **selection)
            return respond(Outcome(download, []))
        except HttpError as error:
            return self._no_file(request, visitor, error)

    def _no_file(self, request: Request, visitor: Visitor, error: HttpError) -> Response:
        """Say why there is no download. The way back keeps what was typed."""
        return self.message(visitor, "No file", "/report", str(error), error.status, f"/report?{request.url.query}")

    async def log(self, request: Request, visitor: Visitor, _: Form) -> Response:
        text = request.query_params.get("text", "")[:FILTER_CHARS_MAX]
        lead, above = "Recent broker log lines, newest first.", self._state.pages.fragment("log_filter", {"text": text})
        return await self._view(visitor, "Log", "/log", "log", text, lead=lead, above=above)

    async def login(self, request: Request, visitor: Visitor, form: Form) -> Response:
        """Show the login form on GET, and check the credentials on POST."""
        to = form.get("to", request.query_params.get("to", "/"))
        if request.method == "GET":
            return self._login_page(visitor, to, "", 200)
        access = self._state.access
        try:
            known = await access.login(address_of(request), form.get("user", ""), form.get("password", ""))
        except BusyError as error:
            return self._login_page(visitor, to, f"{str(error)[:1].upper()}{str(error)[1:]}.", 429)
        if known is None:
            self._state.log.noise(
                "status page", f"{address_of(request)} failed to log in to the status page", "warning"
            )
            return self._login_page(
                visitor, to, "Wrong user name or password, or the user is no viewer, operator or admin.", 401
            )
        response = RedirectResponse(own_path(to), 303)
        access.remember(response, known, request.url.scheme == "https")
        return response

    async def logout(self, request: Request, visitor: Visitor, _: Form) -> Response:
        await self._state.access.logout(visitor, address_of(request))
        return RedirectResponse("/", 303)

    def _login_page(self, visitor: Visitor, to: str, fault: str, status: int) -> Response:
        values = {
            "title": "Log in",
            "user": "",
            "token": self._state.access.form_token(visitor),
            "to": own_path(to),
            "fault": fault,
            "users": self._state.access.has_users(),
            "setup": self._state.access.role_of(setup_code.USER) == ADMIN,
        }
        return HTMLResponse(self._state.pages.page("login", values), status)

    def message(self, visitor: Visitor, title: str, here: str, text: str, status: int, back: str = "") -> Response:
        return self.show("message", visitor, title, here, status, text=wording.shown(text, ()), back=back or here)


def own_path(to: str) -> str:
    """Restrict a redirect target to a path on this site."""
    return to if to.startswith("/") and not to.startswith(("//", "/\\")) and to.isprintable() else "/"


def _selection(request: Request) -> dict[str, str]:
    """Return the report's arguments for the period and source that the request asks for. Raises HttpError."""
    try:
        period = timeline.period(*(request.query_params.get(name, "") for name in ("last", "from", "to", "until")))
    except ValueError as error:
        raise HttpError(422, str(error)) from None
    return period | {"source": request.query_params.get("source", "").strip()}
