"""The page on which people change their own password."""

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from gateway.broker_access.login_lockout import BusyError
from gateway.common.auth.tokens import READ_ONLY
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations import users
from gateway.web.access import Visitor, address_of
from gateway.web.callers import HttpError
from gateway.web.navigation import OWN_PASSWORD
from gateway.web.page_state import PageState
from gateway.web.pages import Form, PageHandlers


@operation("POST", OWN_PASSWORD, READ_ONLY)
def change(gateway: Gateway, password: str) -> None:
    """It is no route of the API, where a token could then replace a password that it does not know."""
    users.set_.function(gateway, gateway.caller.user, password)


async def page(state: PageState, pages: PageHandlers, request: Request, visitor: Visitor, form: Form) -> Response:
    if not visitor.user:
        return RedirectResponse(f"/login?to={OWN_PASSWORD}", 303)
    fault, status = "", 200
    if request.method == "POST":
        try:
            await _change(state, pages, request, visitor, form)
        except HttpError as error:
            fault, status = str(error), error.status
        else:
            response = RedirectResponse(f"{OWN_PASSWORD}?changed", 303)
            # The new password has ended all logins of this user, and only this browser gets a new one.
            state.access.remember(response, visitor, request.url.scheme == "https")
            return response
    notice = "Your password is changed. Your other logins have ended." if "changed" in request.query_params else ""
    return pages.show("own_password", visitor, "Change your password", OWN_PASSWORD, status, fault=fault, notice=notice)


async def _change(state: PageState, pages: PageHandlers, request: Request, visitor: Visitor, form: Form) -> None:
    password = form.get("password", "")
    if not password or password != form.get("again"):
        raise HttpError(422, "Type the same new password twice.")
    access, present = state.access, form.get("present", "")
    try:
        is_right = await access.knows(address_of(request), visitor.user, present, lambda user: True)
    except BusyError as error:
        raise HttpError(429, str(error)) from None
    if not is_right:
        raise HttpError(403, "The present password is wrong.")
    await pages.run(change, request, visitor, password=password)
