"""An operation: one function that the local CLI calls directly, and the web process serves under /api/v1.

Its first parameter is the Gateway. The others are JSON values, whose annotations define the request schema; one named
``upload`` is the request body, as a file. It returns a JSON value or a Download, and blocks. Its ``**keys``
are the keys of a row: see ``key_arguments``.

One that ``edits`` the settings also takes ``dry_run`` and ``if_digest``, without declaring them. Its change is then in
``gateway.draft``.
"""

import dataclasses
import functools
import inspect
import threading
import typing
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, BinaryIO, Concatenate, Final, NamedTuple, final

from gateway.common.errors import ForbiddenError
from gateway.common.settings.lock import settings_lock
from gateway.common.util.type_aliases import unaliased
from gateway.manage import audit
from gateway.manage.draft import Draft, PreviewEnd
from gateway.manage.gateway import Caller, Gateway

PREFIX: Final = "/api/v1"
UPLOAD: Final = "upload"
CHUNK_BYTES: Final = 262_144
_TYPES: Final[dict[object, str]] = {
    str: "string",
    int: "integer",
    float: "number",
    bool: "boolean",
    dict: "object",
    type(None): "null",
}
DRY_RUN: Final = "dry_run"
IF_DIGEST: Final = "if_digest"  # refuses a change that differs from the preview with this digest
_OF_EDITS: Final = (
    inspect.Parameter(DRY_RUN, inspect.Parameter.KEYWORD_ONLY, default=False, annotation=bool),
    inspect.Parameter(IF_DIGEST, inspect.Parameter.KEYWORD_ONLY, default="", annotation=str),
)
_changing: Final = threading.Lock()  # orders the changes of this process, with or without a settings file


class Download(NamedTuple):
    """A streamed result. ``size`` is None if it is not known in advance."""

    name: str
    chunks: Iterator[bytes]
    size: int | None = None


class Range(NamedTuple):
    """Bounds of a number: ``Annotated[int, Range(1, 100)]``."""

    minimum: float
    maximum: float


@final
@dataclasses.dataclass(frozen=True, eq=False)
class Operation[**P, R]:
    function: Callable[Concatenate[Gateway, P], R]
    method: str
    path: str  # below PREFIX
    role: str  # the weakest that may call it
    audited: bool
    control: str  # its command at /api/control, if any
    slow: bool  # may take minutes, and runs beside other changes
    upload_bytes_max: int  # of the file, or of a JSON body that may be larger than usual
    keys: Sequence[inspect.Parameter] = ()  # what the function takes as **keys
    for_viewers: bool = False  # a user who is read-only may call it too, since the user's ACL applies
    edits: bool = False  # it has no effect before it calls ``settings_edit.save`` or ``recording.outside``

    @property
    def name(self) -> str:
        return f"{self.function.__module__.rpartition('.')[2]}.{self.function.__name__.rstrip('_')}"

    @functools.cached_property
    def parameters(self) -> dict[str, inspect.Parameter]:
        return self._own_parameters | {added.name: added for added in self._added_parameters}

    @property
    def _added_parameters(self) -> list[inspect.Parameter]:
        return [added for added in _OF_EDITS if self.edits and added.name not in self._own_parameters]

    @functools.cached_property
    def _own_parameters(self) -> dict[str, inspect.Parameter]:
        _, *declared = inspect.signature(self.function).parameters.values()
        named = {parameter.name: parameter for parameter in declared if parameter.kind is not parameter.VAR_KEYWORD}
        return named | {key.name: key for key in self.keys if key.name not in named}

    @property
    def has_json_body(self) -> bool:
        """Tell whether the arguments are in a JSON body rather than in the query string."""
        return self.method == "POST" and UPLOAD not in self.parameters

    @functools.cached_property
    def schema(self) -> dict[str, Any]:
        """The JSON Schema of the arguments."""
        given = {name: parameter for name, parameter in self.parameters.items() if name != UPLOAD}
        return {
            "type": "object",
            "properties": {name: _schema(parameter.annotation) for name, parameter in given.items()},
            "required": [name for name, parameter in given.items() if parameter.default is parameter.empty],
            "additionalProperties": False,
        }

    @property
    def downloads(self) -> bool:
        return unaliased(self.function.__annotations__["return"]) is Download

    def arguments(self, *args: P.args, **kwargs: P.kwargs) -> dict[str, Any]:
        """Map the arguments of a call to their parameter names. Defaults are left out."""
        given = {**dict(zip(self.parameters, args, strict=False)), **kwargs}
        return {name: value for name, value in given.items() if value != self.parameters[name].default}

    def authorize(self, caller: Caller) -> None:
        """Raise ForbiddenError unless the caller's role allows this operation."""
        if not caller.has(self.role) and not (self.for_viewers and caller.user):
            name = self.control or self.name
            raise ForbiddenError(f"{caller.name} is {caller.role}: {name} requires the {self.role} role")

    def run(self, gateway: Gateway, arguments: Mapping[str, Any]) -> R:
        """Check the caller's role, run the function and record a change in the audit log.

        A dry run returns None, unless the function declares ``dry_run`` itself.
        """
        self.authorize(gateway.caller)
        function: Callable[..., R] = self.function
        given = dict(arguments)
        added = {parameter.name: given.pop(parameter.name, parameter.default) for parameter in self._added_parameters}
        gateway.draft = Draft(self.name, self.role, bool(added.get(DRY_RUN)), added.get(IF_DIGEST, ""))
        with ExitStack() as locks:
            if self.audited and not self.slow:
                locks.enter_context(_changing)
                if gateway.sources.config is not None:
                    locks.enter_context(settings_lock(gateway.sources.config))
            try:
                result = function(gateway, **given)
            except PreviewEnd:
                return typing.cast(R, None)
        if self.audited and not arguments.get(DRY_RUN):
            details = {name: value for name, value in given.items() if name != UPLOAD}
            if UPLOAD in arguments and isinstance(result, dict) and "fingerprint" in result:
                details["fingerprint"] = result["fingerprint"]  # of the uploaded certificate
            audit.record(gateway, self.name, details)
        return result


def operation[**P, R](
    method: str,
    path: str,
    role: str,
    *,
    audited: bool | None = None,
    control: str = "",
    slow: bool = False,
    upload_bytes_max: int = 0,
    keys: Sequence[inspect.Parameter] = (),
    for_viewers: bool = False,
    edits: bool = False,
) -> Callable[[Callable[Concatenate[Gateway, P], R]], Operation[P, R]]:
    """Declare an operation. By default, every method but GET is audited."""
    recorded = method != "GET" if audited is None else audited
    return lambda function: Operation(
        function, method, path, role, recorded, control, slow, upload_bytes_max, keys, for_viewers, edits
    )


def chunks_of(file: BinaryIO) -> Iterator[bytes]:
    """Yield a file's content, and close it."""
    with file:
        while chunk := file.read(CHUNK_BYTES):
            yield chunk


def _schema(annotation: Any) -> dict[str, Any]:
    annotation = unaliased(annotation)
    origin, inner = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        return {**_schema(inner[0]), **inner[1]._asdict()}
    if origin is typing.Literal:
        return {"type": "string", "enum": list(inner)}
    if origin is typing.Union:  # X | None
        schema = _schema(inner[0])
        allows_null = isinstance(schema["type"], list)  # X may be an alias of such a union
        return schema if allows_null else schema | {"type": [schema["type"], "null"]}
    if origin is list:
        return {"type": "array", "items": _schema(inner[0])}
    return {"type": _TYPES[origin or annotation]}
