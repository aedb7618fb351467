"""Find and edit the named rows of the settings: inputs, sources, mappings, outputs, collectors and uplinks.

An operation collects all its changes in one ``Edit``, and saves that once. It has no effect before that call.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, TypedDict, final

from gateway.common.errors import RefusedError, UsageError
from gateway.common.messages import message
from gateway.common.settings.entry import RowError
from gateway.common.settings.file import planned, read
from gateway.common.settings.groups.collector import Collectors
from gateway.common.settings.groups.input import Inputs
from gateway.common.settings.groups.mapping import mapping_of
from gateway.common.settings.groups.output import Outputs
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.groups.uplink import Uplinks
from gateway.common.settings.rows import Row, with_keys, with_rows, without_rows
from gateway.common.settings.sources import parse
from gateway.common.settings.table import Settings
from gateway.manage.editing import settings_edit
from gateway.manage.gateway import Gateway


class _Named(Protocol):
    @property
    def name(self) -> str: ...


@final
@dataclass(frozen=True)
class RowKind[R: _Named]:
    table: str  # its name in the settings, and its command
    parse_row: Callable[[Row, str], R]
    refuses_shared_name: bool = False  # with another destination; released scripts may share the names of other kinds

    def find(self, settings: Settings, name: str) -> R | None:
        rows: Sequence[R] = getattr(settings, self.table)
        return next((row for row in rows if row.name == name), None)

    def named(self, settings: Settings, name: str) -> R:
        """Like ``find``, but raises UsageError if there is no such row."""
        if (row := self.find(settings, name)) is not None:
            return row
        advice = "; forebay {kind} list shows them"
        raise UsageError(message("not_found", "{name}: no such {kind}", advice=advice, name=name, kind=self.table))

    def parsed(self, given: Row) -> R:
        """Raises UsageError."""
        try:
            return self.parse_row(given, "")
        except RowError as error:
            raise UsageError(str(error.inside(self.table))) from None

    def require_free(self, settings: Settings, name: str, about: str = "name") -> None:
        """Refuse a name that is in use."""
        kinds = [self.table] if self.find(settings, name) else []
        if self.refuses_shared_name:
            kinds += [other.kind for other in settings.destinations if other.name == name]
        if kinds:
            text = "{name}: {kind} already exists"
            advice = "; choose another name, or change it with forebay {kind} set {name}"
            raise UsageError(message("name_taken", text, about=about, advice=advice, name=name, kind=kinds[0]))


INPUTS: Final = RowKind("input", Inputs().row)
SOURCES: Final = RowKind("source", SourceRules().row)
MAPPINGS: Final = RowKind("mapping", mapping_of)
OUTPUTS: Final = RowKind("output", Outputs().row, refuses_shared_name=True)
COLLECTORS: Final = RowKind("collector", Collectors().row)
UPLINKS: Final = RowKind("uplink", Uplinks().row)


class ChangedRow(TypedDict):
    name: str
    file: str
    running: bool


@final
class Edit:
    """The next text of the settings file. It begins with the file, and with new values for the plain ``settings``."""

    def __init__(self, gateway: Gateway, settings: Mapping[str, object] | None = None) -> None:
        self._gateway = gateway
        self._path = gateway.settings_file
        self.text = planned(self._path, settings) if settings else read(self._path)
        self._warnings: list[str] = []  # which apply once it is saved
        self.saved: settings_edit.Saved | None = None

    def rows(self, table: str) -> list[dict[str, Any]]:
        return list(parse(self.text.encode(), str(self._path)).get(table, []))

    def stored(self, kind: RowKind[_Named], name: str) -> dict[str, Any]:
        """Return a row as the file has it. Raises UsageError or RefusedError if it is not there."""
        kind.named(self._gateway.settings, name)
        for row in self.rows(kind.table):
            if row.get("name") == name:
                return row
        raise RefusedError(f"{name}: this {kind.table} is not in {self._path}, but set by the environment or an option")

    def merged(self, kind: RowKind[_Named], name: str, keys: Row) -> dict[str, Any]:
        """Return a row as it would be with these keys, under its present name. None removes a key."""
        row = {**self.stored(kind, name), **keys, "name": name}
        given = {key: value for key, value in row.items() if value is not None}
        return self._gateway.settings.completed_row(kind.table, given)

    def add(self, kind: RowKind[_Named], row: Row) -> Edit:
        if self._path.exists():  # saving creates it otherwise
            kind.require_free(self._gateway.settings, row["name"])
            self.note_shared_name(kind, row["name"])
        return self.add_rows({kind.table: [row]})

    def change(self, kind: RowKind[_Named], name: str, keys: Row) -> Edit:
        """None removes a key, and the key ``name`` renames the row."""
        self.stored(kind, name)
        if keys.get("name", name) != name:
            kind.require_free(self._gateway.settings, keys["name"], about="to")
            self.note_shared_name(kind, keys["name"])
        return self.change_rows(kind.table, lambda row: row.get("name") == name, keys)

    def change_each(self, kind: RowKind[_Named], keys: Mapping[str, Row]) -> Edit:
        """Give stored rows their own keys, by their names. One pass is far quicker than a ``change`` of each."""
        self.text = with_keys(self._path, self.text, kind.table, lambda row: keys.get(row.get("name", ""), {}))
        return self

    def note_shared_name(self, kind: RowKind[_Named], name: str) -> None:
        destinations = (OUTPUTS, COLLECTORS, UPLINKS)
        if kind in destinations and any(other.find(self._gateway.settings, name) for other in destinations):
            self._warnings.append(f"another destination is also called {name}, so the two are hard to tell apart")

    def remove(self, kind: RowKind[_Named], name: str) -> Edit:
        self.stored(kind, name)
        return self.remove_rows({kind.table: lambda row: row.get("name") == name})

    # These three also serve rows without a name, such as a collector's [[client_type]].

    def add_rows(self, rows: Mapping[str, list[Row]]) -> Edit:
        self.text = with_rows(self._path, self.text, rows)
        return self

    def change_rows(self, table: str, picked: Callable[[Row], bool], keys: Row) -> Edit:
        self.text = with_keys(self._path, self.text, table, lambda row: keys if picked(row) else {})
        return self

    def remove_rows(self, tables: Mapping[str, Callable[[Row], bool]]) -> Edit:
        self.text = without_rows(self._path, self.text, tables)
        return self

    def save(
        self,
        *,
        dry_run: bool = False,
        discard: bool = False,
        prepare: Callable[[], object] = lambda: None,
        must_apply: bool = False,
    ) -> settings_edit.Saved:
        """See ``settings_edit.save``. A fault of the running broker is a warning, or with ``must_apply`` an error."""
        saved = self.saved = settings_edit.save(self._gateway, self.text, dry_run, discard=discard, prepare=prepare)
        if dry_run:
            return saved
        settings_edit.warn_of_open_secrets(self._gateway, self.text)
        for warning in self._warnings:
            self._gateway.warn(warning)
        if saved["fault"]:
            fault = f"{self._path}: saved, but the running gateway could not apply it: {saved['fault']}"
            if must_apply:
                raise RefusedError(fault)
            self._gateway.warn(fault)
        return saved

    def save_row(self, name: str) -> ChangedRow:
        """Save, and return the usual result of an operation on the row ``name``."""
        saved = self.save()
        return {"name": name, "file": saved["file"], "running": saved["running"]}


def refuse_backlog(name: str, count: int, remedy: str) -> None:
    """Refuse to remove a destination for which ``count`` messages wait, if there are any."""
    if count:
        raise RefusedError(
            message(
                "has_backlog",
                "{name} has {count} queued messages",
                advice=": {remedy}, or use --discard",
                form_advice="; {option[discard]} allows it",
                name=name,
                count=count,
                remedy=remedy,
            )
        )
