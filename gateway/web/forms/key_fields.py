"""Derive the fields of a form from the keys of a row, such as ``[[input]]``."""

from collections.abc import Mapping

from gateway.common.settings.kinds import Choice, FilePath
from gateway.common.settings.presentation import FormField
from gateway.common.settings.row_kinds import Key
from gateway.web.forms.fields import CHOICE, HOURS, LINES, NUMBER, SECRET, SWITCH, TEXT, Field, FieldKind, Options
from gateway.web.forms.form import Note
from gateway.web.render import Values


def key_fields(keys: Mapping[str, Key], *first: str | Field) -> tuple[Field, ...]:
    """Return a field for each key that has one. ``first`` sets the order: names of keys, and the form's own fields."""
    derived = {name: _field(name, key, key.form) for name, key in keys.items() if key.form}
    placed = [derived.pop(item) if isinstance(item, str) else item for item in first]
    return (*placed, *derived.values())


def file_keys(keys: Mapping[str, Key]) -> list[str]:
    """Return the names of the fields that choose an uploaded file."""
    return [name for name, key in keys.items() if key.form and isinstance(key.kind, FilePath)]


def defaults_as_none(keys: Mapping[str, Key], values: Values) -> Values:
    """Replace each switch that is at its key's default with None, so that the key stays out of the file."""
    at_default = [name for name, key in keys.items() if key.json_type is bool and values.get(name) is key.default]
    return values | dict.fromkeys(name for name in at_default if name in values)


def stored_secrets(row: Values) -> list[Note]:
    """Say which secrets a saved row has, since their fields are shown empty."""
    return [
        Note(f"A {key} is stored. Leave the field empty to keep it.") for key in ("password", "token") if row.get(key)
    ]


def _field(name: str, key: Key, form: FormField) -> Field:
    kind = HOURS if name == "working_hours" else _kind(key, form)
    preset = key.default if form.preset is None and (form.shows_default or kind is SWITCH) else form.preset
    return Field(
        name,
        form.label or name.replace("_", " ").capitalize(),
        kind,
        hint=_hint(key) if form.hint is None else form.hint,
        preset="" if preset is None else kind.show(preset),
        options=_options(key, form),
        required=form.required or key.default is None,
        section=form.section or key.only_for,
    )


def _kind(key: Key, form: FormField) -> FieldKind:
    if key.secret:
        return SECRET
    if form.choices or isinstance(key.kind, Choice | FilePath):
        return CHOICE
    kinds: dict[object, FieldKind] = {bool: SWITCH, int: NUMBER, list[str]: LINES}
    return kinds.get(key.json_type, TEXT)


def _hint(key: Key) -> str:
    if key.default_text and not isinstance(key.kind, Choice):
        return f"{key.plain_help} Empty for {key.default_text}."
    return key.plain_help


def _options(key: Key, form: FormField) -> Options:
    if form.choices:
        return tuple(form.choices.items())
    if isinstance(key.kind, Choice):
        return (("", key.default_text), *((word, word) for word in key.kind.words if word != key.default))
    return ()
