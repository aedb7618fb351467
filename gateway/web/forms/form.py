"""A form: a list of fields over a management operation, and what its page shows around them."""

import dataclasses
import urllib.parse
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, final

from gateway.common.settings.table import Settings
from gateway.common.util.json_schema import check
from gateway.manage.draft import Change
from gateway.manage.gateway import Caller
from gateway.manage.operation import Operation
from gateway.manage.operations import certificates
from gateway.web.callers import HttpError
from gateway.web.forms.fields import Field, Options, filled
from gateway.web.navigation import tab_of
from gateway.web.render import Values
from gateway.web.runner import Runner, peek

ROWS_MAX: Final = 200  # of a table
SELECTION: Final = "selection"  # the field that holds the machines which a form is about


class Link(NamedTuple):
    text: str
    href: str
    subject: str = ""  # completes the text for a screen reader
    is_step: bool = False  # it sends the form to its preview, with ``href`` as the step
    when: str = ""  # hides a step unless a field has one of some values, like ``Field.when``


def link(text: str, path: str, subject: str = "", /, **query: object) -> Link:
    return Link(text, f"{path}?{urllib.parse.urlencode(query)}" if query else path, subject)


class Note(NamedTuple):
    text: str
    bad: bool = False
    link: Link | None = None


type Cell = str | tuple[Link, ...]


class Table(NamedTuple):
    title: str
    headings: tuple[str, ...]
    rows: Sequence[Sequence[Cell]]


class Printed(NamedTuple):
    """Settings to copy or download, for another program."""

    title: str
    file: str
    text: str


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Content:
    """What a page shows besides fields. For a form, ``values`` and ``options`` replace those of its fields."""

    notes: Sequence[Note] = ()
    tables: Sequence[Table] = ()
    printed: Printed | None = None
    links: Sequence[Link] = ()
    values: Values = dataclasses.field(default_factory=dict)
    options: Mapping[str, Options] = dataclasses.field(default_factory=dict)
    without: Collection[str] = ()  # the fields that do not apply to this subject
    is_last: bool = False  # of a result: it is shown at once, since the site may not answer another request


@final
class Job:
    """One request for a form. ``given`` has the value of each field, and ``changed`` of those that were edited."""

    def __init__(self, runner: Runner, caller: Caller, query: Mapping[str, str]) -> None:
        self.caller = caller
        self.query = query
        self.start = Content()
        self.given: Values = {}
        self.changed: Values = {}
        self.seen: Values = {}  # the SEEN fields as the visitor's page had them; ``start`` has their present values
        self.warnings: list[str] = []
        self.remarks: list[str] = []  # shown like warnings, and kept from a check to the page of the result
        self.selected: list[str] = []  # the names of the machines, if the form is about a selection
        self.step = ""  # what the button that asked for a preview stands for
        self.change: Change | None = None  # of the last operation that edits, or of its dry run
        self.confirmed: str | None = None  # the digest of a change that was agreed to; None if nobody can be asked
        self._runner = runner

    @property
    def name(self) -> str:
        """The name of what the form adds, changes or removes."""
        return str(self.given.get("name") or self.query.get("name", ""))

    async def saved_settings(self) -> Settings:
        """Return the settings of the file. Raises SettingsError."""
        return await self._runner.saved.read()

    async def last_valid_settings(self) -> Settings:
        return await self._runner.saved.last_valid()

    def refused(self, operation: Operation[Any, Any]) -> None:
        """Record in the audit log that the caller's role does not allow the operation."""
        self._runner.refused(operation, self.caller)

    def require(self, operation: Operation[Any, Any]) -> None:
        """Raise HttpError unless the caller's role allows the operation."""
        if not self.caller.has(operation.role):
            self.refused(operation)
            raise HttpError(403, f"This needs a login with the {operation.role} role.")

    def touched(self, *names: str) -> bool:
        """Tell whether one of these fields, or a field of one of these groups, was edited."""
        return any(name.partition(".")[0] in names for name in self.changed)

    async def run(self, operation: Operation[Any, Any], /, **arguments: object) -> Any:
        """Check the arguments as the API does, and return the operation's result. Raises HttpError."""
        if faults := check(arguments, operation.schema):
            raise HttpError(422, faults[0])
        result, warnings, change = await self._runner.run(operation, self.caller, arguments)
        if operation.edits:
            self.change = change
        self.warnings += warnings
        return result

    async def peek(self, operation: Operation[Any, Any], /, **arguments: object) -> Any:
        """Return an operation's result, or None if it is unavailable to this caller or on this gateway."""
        return await peek(self._runner, operation, self.caller, **arguments)


async def _nothing(*_: object) -> Content:
    return Content()


async def uploads(job: Job, names: Iterable[str]) -> dict[str, Options]:
    """Return the options of the fields that choose an uploaded certificate or key."""
    files = ((row["path"], row["name"]) for row in await job.peek(certificates.uploads) or [])
    return dict.fromkeys(names, (("", "None"), *files))


def named(job: Job) -> Values:
    return {"name": job.name} | filled(job.given)


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Form:
    """A page. ``title`` and ``done`` may contain {name}. Its functions raise HttpError and FieldError."""

    path: str
    title: str
    operation: Operation[Any, Any]  # its role is that of the page
    button: str = ""  # empty for a page that only shows something
    done: str = ""
    lead: str = ""
    listed_on: str = ""  # the page that lists its subject, if that is not the first page of its tab
    fields: tuple[Field, ...] = ()
    load: Callable[[Job], Awaitable[Content]] = _nothing
    check: Callable[[Job], Awaitable[object]] = _nothing  # before the operation
    arguments: Callable[[Job], Values] = named
    result: Callable[[Job, Any], Awaitable[Content]] = _nothing
    ends_on: Callable[[Job], str] | None = None  # the page that replaces the result, unless there are warnings
    preview: Callable[[Job], Awaitable[Content]] | None = None
    steps: tuple[Link, ...] = ()  # the buttons of a preview that runs only on request
    edits: bool = False  # it passes on only what was changed
    destroys: bool = False
    tables_first: bool = False  # its tables stand above the fields, since they are to be read before the button
    asks: bool = True  # before a change that affects the data. False if the page itself is that question.
    reviews: bool = False  # it asks before every change
    template: str = "form"  # of the page that has its fields
    progress: Operation[Any, Any] | None = None  # lists the running jobs, each with its `percent` and `messages`

    @property
    def back(self) -> str:
        return self.listed_on or tab_of(self.path).path

    @classmethod
    def changing(cls, noun: str) -> partial[Form]:
        """Begin the form that changes a source, a destination or the like."""
        title, done = f"Change the {noun} {{name}}", f"{noun.capitalize()} {{name}} is changed."
        return partial(cls, title=title, button="Save the changes", done=done, edits=True)

    @classmethod
    def removing(cls, noun: str) -> partial[Form]:
        """Begin the form that removes one."""
        title, done = f"Remove the {noun} {{name}}?", f"{noun.capitalize()} {{name}} is removed."
        return partial(cls, title=title, button=f"Remove the {noun}", done=done, destroys=True)


def row_named(rows: Sequence[Values], name: str, kind: str, key: str = "name") -> Values:
    """Return the row with this name. Raises HttpError."""
    for row in rows:
        if row[key] == name:
            return row
    raise HttpError(404, f'There is no {kind} named "{name}".')
