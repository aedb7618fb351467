"""The pages that manage the gateway. Each form runs the same operation as the CLI."""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple, final

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from gateway.auth.policy import ADMIN
from gateway.commission.collector_config import CA_COMMAND
from gateway.core.base.acl import DEVICE, ROLES
from gateway.manage.gateway import Caller
from gateway.manage.operation import Download, Operation
from gateway.manage.operations import (
    backups,
    broker,
    certificates,
    collectors,
    login,
    machine,
    queues,
    sessions,
    support,
    updates,
    uplinks,
    users,
)
from gateway.provisioning import setup_code
from gateway.settings.groups.collector import DELIVERY_KEYS, PRODUCTS
from gateway.web.access import Visitor, address_of
from gateway.web.api import respond
from gateway.web.callers import HttpError, with_host
from gateway.web.login_lockout import BusyError
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers
from gateway.web.render import Values
from gateway.web.runner import Outcome
from gateway.web.views.collectors import with_queues
from gateway.web.views.times import clock_of

ROWS_MAX: Final = 200  # of a list on a page
_COLLECTOR_FIELDS: Final = ("client_id", "failover_client_id", "timestamp", "timestamp_field", "timestamp_format")


class Action(NamedTuple):
    """The action of a form: its operation, the arguments from its fields, and the notice after success."""

    operation: Operation[Any, Any]
    arguments: Callable[[Form], Values] = lambda _: {}
    done: str = ""  # formatted with the form's fields


def _named(form: Form) -> Values:
    return {"name": form.get("name", "")}


def _user(form: Form) -> Values:
    given = {"password": form.get("password", ""), "role": form.get("role") or None}
    return _named(form) | given | {"default_role": DEVICE, "strict": True}


def _collector(form: Form) -> Values:
    given = {
        "product": form.get("product", ""),
        **{key: text for key in _COLLECTOR_FIELDS if (text := form.get(key, "").strip())},
    }
    return _named(form) | given | _turned_off(form) | _values(form) | {"topics": _lines(form.get("topics", ""))}


def _uplink(form: Form) -> Values:
    row: Values = {key: form[key] for key in ("name", "user", "password", "ca", "cert", "key") if form.get(key)}
    row["addresses"] = _lines(form.get("addresses", ""))
    row["rules"] = [{"direction": way, "filter": one} for way in ("out", "in") for one in _lines(form.get(way, ""))]
    return {"uplink": row | _turned_off(form) | _values(form)}


def _values(form: Form) -> Values:
    return {"values": True} if form.get("values") == "on" else {}


def _turned_off(form: Form) -> Values:
    return {key: False for key in DELIVERY_KEYS if form.get(key) == "off"}


def _lines(text: str) -> list[str]:
    return [line.strip() for line in text.splitlines() if line.strip()]


ACTIONS: Final[dict[str, dict[str, Action]]] = {
    "users": {
        "add": Action(users.add, _user, "User {name} is saved."),
        "remove": Action(users.remove, _named, "User {name} is removed."),
    },
    "collectors": {
        "add": Action(collectors.add, _collector, "Collector {name} is added. Its password is shown only once."),
        "remove": Action(collectors.remove, _named, "Collector {name} is removed. Its session keeps its queue."),
    },
    "uplinks": {
        "add": Action(uplinks.add, _uplink, "Uplink {name} is added."),
        "test": Action(uplinks.test, _named),
        "pause": Action(uplinks.pause, _named, "Uplink {name} is paused."),
        "resume": Action(uplinks.resume, _named, "Uplink {name} is resumed."),
        "remove": Action(uplinks.remove, _named, "Uplink {name} is removed."),
    },
    "system": {
        "backup": Action(backups.download),
        "support": Action(support.bundle),
        "restart": Action(machine.restart, done="The gateway service restarts now."),
        "reboot": Action(machine.reboot, done="The gateway reboots now."),
        "rollback": Action(updates.rollback, done="The previous version starts at the next boot."),
    },
}


@final
class ManagePages:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages

    def page(self, name: str) -> Callable[[Request, Visitor, Form], Awaitable[Response]]:
        """Return the handler that shows a page on GET, and first runs the form's action on POST."""

        async def handle(request: Request, visitor: Visitor, form: Form) -> Response:
            caller, status = self._state.callers.of_visitor(request, visitor), 200
            values: Values = {"fault": "", "warnings": [], "action": "", "result": None, "form": {}}
            if request.method == "POST":
                action = ACTIONS[name].get(form.get("action", ""))
                if action is None:
                    return PlainTextResponse("no such action\n", 400)
                try:
                    arguments = action.arguments(form)
                    outcome = await self._state.runner.run(action.operation, with_host(caller, request), arguments)
                except HttpError as error:
                    values |= {"fault": str(error), "form": form}
                    status = error.status
                else:
                    if isinstance(outcome.result, Download):
                        return respond(outcome)
                    notice = action.done.format(name=form.get("name", ""))
                    values |= {"notice": notice, "action": form["action"], **outcome._asdict()}
            values |= await getattr(self, f"_{name}")(caller)
            frame = self._pages.frame(visitor, name.capitalize(), f"/{name}", is_admin=caller.is_admin, **values)
            return HTMLResponse(self._state.pages.page(name, frame), status)

        return handle

    async def topics(self, _: Request, visitor: Visitor, __: Form) -> Response:
        return HTMLResponse(self._state.pages.page("topics", self._pages.frame(visitor, "Topics", "/topics")))

    async def ca(self, request: Request, visitor: Visitor, _: Form) -> Response:
        found = await self._read(certificates.ca, self._state.callers.of_visitor(request, visitor))
        if found is None:
            return PlainTextResponse("this gateway has no certificate authority\n", 404)
        return respond(Outcome(Download("ca.crt", iter([found["certificate"].encode()])), []))

    async def queue(self, request: Request, visitor: Visitor, _: Form) -> Response:
        client_id = request.query_params.get("id", "")
        try:
            found = await self._pages.run(queues.export, request, visitor, client_id=client_id, format="csv")
        except HttpError as error:
            return PlainTextResponse(f"{error}\n", error.status)
        return respond(Outcome(found, []))

    async def setup(self, request: Request, visitor: Visitor, form: Form) -> Response:
        """Exchange the setup code for the first admin user, and log that user in."""
        access, fault, status = self._state.access, "", 200
        if not access.role_of(setup_code.USER):
            return RedirectResponse("/", 303)
        if request.method == "POST":
            try:
                await self._first_admin(request, visitor, form)
            except HttpError as error:
                fault, status = str(error), error.status
            else:
                response = RedirectResponse("/users", 303)
                access.remember(response, access.new_session(form["user"]), request.url.scheme == "https")
                return response
        values = {
            "title": "Set up", "user": "", "token": access.form_token(visitor), "fault": fault, "form": form,
            "needs_code": visitor.user != setup_code.USER,
        }  # fmt: skip
        return HTMLResponse(self._state.pages.page("setup", values), status)

    async def _first_admin(self, request: Request, visitor: Visitor, form: Form) -> None:
        if form.get("password") != form.get("again"):
            raise HttpError(422, "The two passwords differ.")
        if visitor.user != setup_code.USER:
            code = form.get("code", "").strip().upper()
            try:
                known = await self._state.access.login(address_of(request), setup_code.USER, code)
            except BusyError as error:
                raise HttpError(429, str(error)) from None
            if known is None:
                raise HttpError(401, "Wrong setup code.")
            visitor = known
        arguments = {"user": form.get("user", ""), "password": form.get("password", "")}
        await self._state.runner.run(login.setup, self._state.callers.of_visitor(request, visitor), arguments)

    async def _read(self, operation: Operation[Any, Any], caller: Caller, **arguments: object) -> Any:
        """Return an operation's result, or None if it is unavailable to this caller or on this gateway."""
        try:
            return (await self._state.runner.run(operation, caller, arguments)).result
        except HttpError:
            return None

    async def _users(self, caller: Caller) -> Values:
        rows = await self._read(users.list_, caller) or []
        return {"rows": rows[:ROWS_MAX], "more": max(0, len(rows) - ROWS_MAX), "roles": [*ROLES, ADMIN]}

    async def _collectors(self, caller: Caller) -> Values:
        rows = await self._read(collectors.list_, caller) or []
        held = await self._read(sessions.list_, caller)
        hosts = (await self._read(broker.status, caller) or {}).get("replays", [])
        shown = with_queues(rows[:ROWS_MAX], held or [], hosts)
        return {"rows": shown, "running": held is not None, "products": PRODUCTS, "ca_command": CA_COMMAND}

    async def _uplinks(self, caller: Caller) -> Values:
        return {
            "live": await self._state.view("uplinks"),
            "names": [row["name"] for row in await self._read(uplinks.list_, caller) or []][:ROWS_MAX],
            "files": await self._read(certificates.uploads, caller) or [],
        }

    async def _system(self, caller: Caller) -> Values:
        changes = await self._read(support.audit_log, caller, lines=20) or []
        return {
            "ca": await self._read(certificates.ca, caller),
            "update": await self._read(updates.status, caller),
            "files": await self._read(certificates.uploads, caller) or [],
            "changes": [row | {"time": clock_of(row["time_ms"] or 0)} for row in reversed(changes)],
        }
