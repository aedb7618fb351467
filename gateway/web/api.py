"""The management API: every operation under /api/v1, and the older POST /api/control.

A response is ``{"result": ...}`` with optional ``warnings`` and ``change``, a download, or
``{"error": "one line", "code": "..."}``.
"""

import asyncio
import contextlib
import json
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, BinaryIO, Final, final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from gateway.broker.store.space import NoRoomError, room_of
from gateway.common.errors import ForbiddenError
from gateway.common.messages import parts_of
from gateway.common.util.json_schema import check
from gateway.common.util.units import size
from gateway.manage.catalog import catalog
from gateway.manage.gateway import Caller
from gateway.manage.operation import PREFIX, UPLOAD, Download, Operation
from gateway.web import openapi
from gateway.web.callers import CSRF_HEADER, HttpError, with_host
from gateway.web.connections import trust
from gateway.web.page_state import PageState
from gateway.web.runner import Outcome

BYTES_MAX: Final = 65_536  # of a JSON request
REQUEST_S: Final = 10.0  # for a whole JSON request
UPLOAD_IDLE_S: Final = 60.0
UPLOADS_MAX: Final = 2  # at a time

type Handler = Callable[[Request], Awaitable[Response]]


@final
class Api:
    def __init__(self, state: PageState) -> None:
        self._state = state
        self._operations = catalog()
        self._uploads = 0

    def routes(self) -> list[Route]:
        by_path: dict[str, dict[str, Operation[Any, Any]]] = {}
        for operation in self._operations:
            by_path.setdefault(operation.path, {})[operation.method] = operation
        return [
            Route("/api/control", _with_errors(self._control), methods=["POST"]),
            Route(f"{PREFIX}/openapi.json", _with_errors(self._document)),
            *(Route(PREFIX + path, self._handler(methods), methods=list(methods)) for path, methods in by_path.items()),
        ]

    async def _document(self, request: Request) -> Response:
        self._state.callers.by_token_or_session(request)
        return _json(200, openapi.document(self._operations))

    def _handler(self, methods: dict[str, Operation[Any, Any]]) -> Handler:
        async def handle(request: Request) -> Response:
            operation, callers = methods["GET" if request.method == "HEAD" else request.method], self._state.callers
            by_password = openapi.takes_password(operation)
            caller = await callers.by_password(request) if by_password else callers.by_token_or_session(request)
            caller = with_host(caller, request)
            self._admit(request, operation, caller)
            most = operation.upload_bytes_max or BYTES_MAX
            arguments = await _json_body(request, "{}", most) if operation.has_json_body else _query(request, operation)
            if faults := check(arguments, operation.schema):
                raise HttpError(422, "; ".join(faults[:5]))
            if UPLOAD not in operation.parameters:
                return respond(await self._state.runner.run(operation, caller, arguments))
            async with self._received(request, operation.upload_bytes_max) as file:
                return respond(await self._state.runner.run(operation, caller, {**arguments, UPLOAD: file}))

        return _with_errors(handle)

    async def _control(self, request: Request) -> Response:
        """Run the operation that a control socket command stands for."""
        caller = self._state.callers.by_token(request)
        command = await _json_body(request)
        name = command.get("cmd")
        operation = next(
            (candidate for candidate in self._operations if candidate.control and candidate.control == name), None
        )
        if operation is None:
            raise HttpError(404, f"{name}: not available over HTTPS")
        self._admit(request, operation, caller)
        wanted = [
            key
            for key, parameter in operation.parameters.items()
            if key in command or parameter.default is parameter.empty
        ]
        return respond(await self._state.runner.run(operation, caller, {key: command.get(key) for key in wanted}))

    def _admit(self, request: Request, operation: Operation[Any, Any], caller: Caller) -> None:
        """Check the role before any of the request body is read."""
        trust(request)
        self._state.runner.reached()
        try:
            operation.authorize(caller)
        except ForbiddenError as error:
            self._state.runner.refused(operation, caller)
            raise HttpError(403, str(error)) from None

    @contextlib.asynccontextmanager
    async def _received(self, request: Request, limit: int) -> AsyncIterator[BinaryIO]:
        """Stream the request body into an unnamed file on the data partition."""
        declared, folder = request.headers.get("content-length", ""), self._state.settings.data_dir
        if not declared.isdigit():
            raise HttpError(411, "expected a Content-Length header")
        length = int(declared)
        if length > limit:
            raise HttpError(413, f"the file has {size(length)}: expected at most {size(limit)}")
        if self._uploads >= UPLOADS_MAX:
            raise HttpError(429, f"{UPLOADS_MAX} uploads are running: try again later", {"retry-after": "30"})
        self._uploads += 1
        try:
            try:
                room_of(self._state.settings).require(folder, length)
            except NoRoomError as error:
                raise HttpError(413, f"the file {error.strerror}") from None
            with tempfile.TemporaryFile(dir=folder) as file:
                await _copy(request, file, length)
                yield file
        except OSError as error:
            raise HttpError(409, f"the upload cannot be stored in {folder}: {error.strerror}") from None
        finally:
            self._uploads -= 1


def respond(outcome: Outcome) -> Response:
    result, warnings, change = outcome
    if not isinstance(result, Download):
        extras = {"warnings": warnings, "change": change}
        return _json(200, {"result": result} | {name: extra for name, extra in extras.items() if extra})
    headers = {
        "content-disposition": f'attachment; filename="{result.name}"',
        "forebay-warnings": json.dumps(warnings[:20]),
    }
    if result.size is not None:
        headers["content-length"] = str(result.size)
    return StreamingResponse(result.chunks, headers=headers, media_type="application/octet-stream")


def _with_errors(handler: Handler) -> Handler:
    async def handle(request: Request) -> Response:
        try:
            return await handler(request)
        except HttpError as error:
            is_from_a_page = CSRF_HEADER in request.headers
            text = error.args[0].in_form(str, True) if is_from_a_page and parts_of(error) else str(error)
            return _json(error.status, {"error": text, "code": error.code}, error.headers)

    return handle


def _json(status: int, body: dict[str, Any], headers: dict[str, str] | None = None) -> Response:
    return Response(json.dumps(body), status, headers, "application/json")


async def _copy(request: Request, file: BinaryIO, length: int) -> None:
    try:
        async with asyncio.timeout(UPLOAD_IDLE_S) as idle:
            async for part in request.stream():
                await asyncio.to_thread(file.write, part)
                idle.reschedule(asyncio.get_running_loop().time() + UPLOAD_IDLE_S)
    except TimeoutError:
        raise HttpError(408, "the upload stalled") from None
    except ClientDisconnect:
        pass
    if file.tell() != length:
        raise HttpError(400, f"the upload is truncated: {file.tell()} of {length} bytes arrived")
    file.seek(0)


async def _json_body(request: Request, when_empty: str = "", most: int = BYTES_MAX) -> dict[str, Any]:
    invalid = HttpError(400, f"expected a JSON object of at most {most} bytes")
    body = bytearray()
    try:
        async with asyncio.timeout(REQUEST_S):
            async for part in request.stream():
                body += part
                if len(body) > most:
                    raise invalid
        found = json.loads(body or when_empty)
        json.dumps(found, ensure_ascii=False, allow_nan=False).encode()  # rejects NaN and lone surrogates
    except TimeoutError:
        raise HttpError(408, "the request timed out") from None
    except ClientDisconnect, ValueError, RecursionError:
        raise invalid from None
    if not isinstance(found, dict):
        raise invalid
    return found


def _query(request: Request, operation: Operation[Any, Any]) -> dict[str, Any]:
    """Convert query parameters to the types of the schema. A value that cannot be converted stays text, and fails
    validation.
    """
    arguments: dict[str, Any] = dict(request.query_params)
    for name, text in arguments.items():
        if "string" not in operation.schema["properties"].get(name, {}).get("type", "string"):
            with contextlib.suppress(ValueError, RecursionError):
                arguments[name] = json.loads(text, parse_constant=str)
    return arguments
