"""Turn the one settings file of a fleet into the settings of one gateway, on the user's computer.

The file may have variables (``template.py``). In the place of a secret or a tag table, it may have ``{ file = PATH }``.
"""

import csv
import functools
import io
from pathlib import Path
from typing import Any, final

from gateway.cli.common.remote import Remote
from gateway.cli.config import user_files
from gateway.cli.config.template import Template
from gateway.cli.config.variables import GATEWAY, VariableTable
from gateway.cli.fleet import Member
from gateway.common.errors import UsageError, reraised
from gateway.common.settings.effects import TagTable
from gateway.common.settings.groups.source_tags import SourceTags, source_column_of
from gateway.common.settings.plc.tag_table import TagError, find_header, plain
from gateway.common.settings.row_kinds import Rows
from gateway.common.settings.table import TABLE
from gateway.common.settings.uplink_kinds import Text
from gateway.common.util.text import TextError
from gateway.manage.operations import desired_state, login
from gateway.manage.toml_text import inline, key_text


def settings_for(member: Member, file: Path, variables: VariableTable | None) -> bytes:
    """Return TOML in UTF-8 that has no variables and names no file on this computer. Raises UsageError."""
    with reraised(TextError, as_=UsageError, about=file):
        template = Template(user_files.read_file(file))
    tables = _Resolver(member, file, template, variables).group("", template.tables)
    data = "".join(f"{key_text(key)} = {inline(value)}\n" for key, value in tables.items()).encode()
    if len(data) > desired_state.BYTES_MAX:
        raise UsageError(f"{file}: expected at most {desired_state.BYTES_MAX} bytes, with the files that it names")
    return data


@final
class _Resolver:
    """Copies the tables of a template. ``path`` is the dotted name of a value, and ``kind`` its type as a setting."""

    def __init__(self, member: Member, file: Path, template: Template, variables: VariableTable | None) -> None:
        self._member, self._file, self._template, self._variables = member, file, template, variables

    @functools.cached_property
    def _gateway(self) -> str:
        target = self._member.target
        if isinstance(target, Remote) and not target.name:
            return target.call(login.whoami)["hostname"]
        return self._member.name

    def _variable(self, name: str) -> str:
        if plain(name) == GATEWAY:
            return self._gateway
        if self._variables is None:
            raise UsageError(f"${{{name}}} is unknown: give a table of variables with --vars")
        return self._variables.value(self._gateway, name)

    def group(self, path: str, table: dict[str, Any]) -> dict[str, Any]:
        """Resolve a table whose keys are the names of settings, or parts of those."""
        resolved = {}
        for written, value in table.items():
            key = self._plain(path, written)
            name = f"{path}.{key}" if path else key
            if key in resolved:
                raise UsageError(f"{self._file}: {name}: appears twice for {self._gateway}")
            resolved[key] = self._value(name, TABLE[name].kind if name in TABLE else None, value, {})
        return resolved

    def _row(self, path: str, kind: Rows[Any], row: dict[str, Any]) -> dict[str, Any]:
        """The tags come last, because the import of a file depends on the PLC's other keys."""
        kinds = {name: key.kind for name, key in kind.keys.items()}
        resolved: dict[str, Any] = {}
        for written in sorted(row, key=lambda name: isinstance(kinds.get(name), TagTable)):
            key = self._plain(path, written)
            resolved[key] = self._value(f"{path}.{key}", kinds.get(key), row[written], resolved)
        return resolved

    def _value(self, path: str, kind: object, value: Any, row: dict[str, Any]) -> Any:
        if isinstance(value, list):
            return [self._value(f"{path}[{number}]", kind, item, {}) for number, item in enumerate(value, 1)]
        if isinstance(value, dict) and isinstance(kind, Rows):
            return self._row(path, kind, value)
        if isinstance(value, dict) and isinstance(kind, Text | TagTable):
            return self._content(path, kind, value, row)
        if isinstance(value, dict):
            return self.group(path, value)
        if isinstance(value, str) and isinstance(kind, TagTable) and self._template.has_variable(value):
            return self._tag_table(path, value)
        return self._plain(path, value)

    def _plain(self, path: str, value: Any) -> Any:
        try:
            return self._template.filled(value, self._variable)
        except UsageError as error:
            raise self._refusal(path, error) from None

    def _content(self, path: str, kind: Text | TagTable, named: dict[str, Any], row: dict[str, Any]) -> str:
        """Read the file that stands for a value. A relative path starts at the folder of the settings file."""
        if named.keys() != {"file"} or not isinstance(named["file"], str):
            raise self._refusal(path, 'expected a text, or { file = "PATH" }')
        file = self._file.parent / self._plain(path, named["file"])
        try:
            if isinstance(kind, SourceTags):
                return user_files.device_tags_in(file)
            return user_files.plc_tags_in(file, row) if isinstance(kind, TagTable) else user_files.secret_in(file)
        except UsageError as error:
            raise self._refusal(path, error) from None

    def _tag_table(self, path: str, text: str) -> str:
        """Fill in cell by cell, so that a value may have commas and quotes."""
        found = find_header(text, lambda cells: len(cells) > 1 and "address" in map(source_column_of, cells))
        if found is None:
            raise self._refusal(path, "no header was found: expected the columns name and address")
        header, lines = found
        table = io.StringIO()
        writer = csv.writer(table, lineterminator="\n", quoting=csv.QUOTE_ALL)
        try:
            for cells in [header, *(cells for _, cells in lines)]:
                writer.writerow(self._plain(path, cell) for cell in cells)
        except TagError as error:
            raise self._refusal(path, error) from None
        return table.getvalue()

    def _refusal(self, path: str, cause: object) -> UsageError:
        place = f"{self._file}: {path}" if path else self._file
        return UsageError(f"{place}: {cause}")
