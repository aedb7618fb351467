"""Metrics and health endpoints."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, final

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from gateway.broker.net.control_path import NOT_STARTED
from gateway.broker_access.login_lockout import BusyError
from gateway.common.errors import NotStartedError
from gateway.common.status.broker import Report
from gateway.common.status.health import Health as Verdict
from gateway.web.access import Access, is_local
from gateway.web.control import NoBrokerError
from gateway.web.poll import Poll
lazy from gateway.web.metrics import encode

REALM: Final = {"www-authenticate": 'Basic realm="forebay", charset="UTF-8"'}


@final
class Health:
    """The health and metrics endpoints. With ``anyone``, metrics need no login. ``sessions`` is how many sessions get
    their own gauges.
    """

    def __init__(
        self, access: Access, poll: Poll, verdict: Callable[[], Awaitable[Verdict | None]], anyone: bool, sessions: int
    ) -> None:
        self._verdict = verdict
        self._access = access
        self._poll = poll
        self._anyone = anyone
        self._sessions = sessions

    async def metrics(self, request: Request) -> Response:
        needs_login = not self._anyone and not self._access.trusts_locally(request)
        if needs_login and not self._access.admits(request, self._access.visitor(request)):
            try:
                if not await self._access.basic(request):
                    return PlainTextResponse("authentication required\n", 401, REALM)
            except BusyError as error:
                return PlainTextResponse(f"{error}\n", 429, {"retry-after": str(error.wait_s)})
        try:
            report = await self._poll.fresh()
        except NoBrokerError as error:
            return PlainTextResponse(f"{error}\n", 503)
        accept, verdict = request.headers.get("accept", ""), await self._verdict()
        # With the lambda, the thread also imports the encoder.
        text, content_type = await asyncio.to_thread(lambda: encode(report, accept, self._sessions, verdict))
        return Response(text, headers={"content-type": content_type})

    async def healthz(self, request: Request) -> Response:
        """GET /healthz: the broker answers."""
        try:
            await self._poll.fresh()
        except NoBrokerError as error:
            return JSONResponse({"status": "down", "why": [_public(error, request)]}, 503)
        return JSONResponse({"status": "up"})

    async def readyz(self, request: Request) -> Response:
        """GET /readyz: the broker can accept and store messages."""
        try:
            why = not_ready(await self._poll.fresh())
        except NoBrokerError as error:
            why = [_public(error, request)]
        if why:
            return JSONResponse({"status": "not ready", "why": why}, 503)
        return JSONResponse({"status": "ready"})


def _public(error: NoBrokerError, request: Request) -> str:
    """Return the error text for this client. The error of a failed start quotes the settings, so remote clients must
    log in to see it.
    """
    is_private = isinstance(error, NotStartedError) and not is_local(request)
    return f"{NOT_STARTED}: log in to see the cause" if is_private else str(error)


def not_ready(report: Report) -> list[str]:
    """List the reasons why the broker cannot store messages."""
    store = report["status"]["store"]
    why = []
    if store["error"]:
        why.append(f"disk writes are failing: {store['error']}")
    if store["full"]:
        why.append("the disk limit is reached: publishers are paused")
    return why
