"""The first admin, the System page and downloads."""

from typing import Any, Final, NamedTuple, final

from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response

from gateway.appliance.provisioning import setup_code
from gateway.broker_access.login_lockout import BusyError
from gateway.manage.gateway import Caller
from gateway.manage.operation import Download, Operation
from gateway.manage.operations import backups, certificates, changes, login, machine, queues, support, updates
from gateway.web.access import Visitor, address_of
from gateway.web.api import respond
from gateway.web.callers import HttpError, with_host
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers
from gateway.web.render import Values
from gateway.web.runner import Outcome, peek
from gateway.web.views import audit_entries
from gateway.web.views.times import clock_of, zone_name


class Action(NamedTuple):
    """A button of the System page."""

    operation: Operation[Any, Any]
    done: str = ""  # the notice after success
    argument: str = ""  # the operation's parameter that gets the button's name


ACTIONS: Final = {
    "backup": Action(backups.download),
    "support": Action(support.bundle),
    "restart": Action(machine.restart, "The gateway service restarts now."),
    "reboot": Action(machine.reboot, "The gateway reboots now."),
    "rollback": Action(updates.rollback, "The previous version starts at the next boot."),
    "lock": Action(updates.lock, "The signers of updates are locked."),
    "distrust": Action(updates.distrust, "The gateway no longer installs updates of that CA.", "fingerprint"),
}


@final
class ManagePages:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages

    async def system(self, request: Request, visitor: Visitor, form: Form) -> Response:
        """Show the page on GET, and first run the button's action on POST."""
        caller, status = self._state.callers.of_visitor(request, visitor), 200
        values: Values = {"fault": "", "warnings": []}
        if request.method == "POST":
            action = ACTIONS.get(form.get("action", ""))
            if action is None:
                return PlainTextResponse("no such action\n", 400)
            arguments = {action.argument: form.get("name", "")} if action.argument else {}
            try:
                outcome = await self._state.runner.run(action.operation, with_host(caller, request), arguments)
            except HttpError as error:
                values["fault"], status = str(error), error.status
            else:
                if isinstance(outcome.result, Download):
                    return respond(outcome)
                values |= {"notice": action.done, "warnings": outcome.warnings}
        values |= await self._system(caller)
        return self._pages.show("system", visitor, "System", "/system", status, **values)

    async def topics(self, _: Request, visitor: Visitor, __: Form) -> Response:
        return self._pages.show("topics", visitor, "Raw messages", "/topics")

    async def trend(self, _: Request, visitor: Visitor, __: Form) -> Response:
        return self._pages.show("trend", visitor, "Trend", "/trend", zone=zone_name())

    async def ca(self, request: Request, visitor: Visitor, _: Form) -> Response:
        found = await peek(self._state.runner, certificates.ca, self._state.callers.of_visitor(request, visitor))
        if found is None:
            return self._pages.message(visitor, "No file", "/system", "This gateway has no certificate authority.", 404)
        return respond(Outcome(Download("ca.crt", iter([found["certificate"].encode()])), []))

    async def queue(self, request: Request, visitor: Visitor, _: Form) -> Response:
        client_id = request.query_params.get("id", "")
        try:
            found = await self._pages.run(
                queues.export, request, visitor, client_id=client_id, format="csv", zone=zone_name()
            )
        except HttpError as error:
            return self._pages.message(visitor, "No file", "/sessions", str(error), error.status)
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
                response = RedirectResponse("/", 303)
                access.remember(response, access.new_session(form["user"]), request.url.scheme == "https")
                return response
        values = {
            "title": "Set up",
            "user": "",
            "token": access.form_token(visitor),
            "fault": fault,
            "form": form,
            "needs_code": visitor.user != setup_code.USER,
        }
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

    async def _system(self, caller: Caller) -> Values:
        entries = await peek(self._state.runner, support.audit_log, caller, lines=20, changes=True) or []
        records = await peek(self._state.runner, changes.list_, caller, count=20) or []
        recorded = {change["number"] or 0: change["lines"] for change in records}
        return {
            "ca": await peek(self._state.runner, certificates.ca, caller),
            "update": await peek(self._state.runner, updates.status, caller),
            "authorities": await peek(self._state.runner, updates.trusted, caller) or [],
            "files": await peek(self._state.runner, certificates.uploads, caller) or [],
            "changes": [
                row | {"time": clock_of(row["time_ms"] or 0), "text": audit_entries.text_of(row, recorded)}
                for row in reversed(entries)
            ],
        }
