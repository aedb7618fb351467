"""The settings page: a form with a field for every setting."""

import contextlib
import tomllib
from typing import Final

from gateway.common.settings.entry import Entry
from gateway.common.settings.groups.bridge import AUTO, AutoBoolean
from gateway.common.settings.kinds import Boolean, Choice, Duration, Size, ValueKind
from gateway.common.settings.table import TABLE, Settings, SettingsError
from gateway.common.util.masking import MASK
from gateway.manage.editing.settings_edit import ADMIN_SETTINGS, Saved
from gateway.manage.editing.typed_values import typed_value
from gateway.manage.operations import config
from gateway.manage.toml_text import from_toml
from gateway.web.everyday_settings import EVERYDAY, label_of, plain
from gateway.web.forms import fields, storage
from gateway.web.forms.fields import Field, FieldError
from gateway.web.forms.form import Content, Form, Job, Note
from gateway.web.forms.saved_notes import notes_of
from gateway.web.render import Values

PREFIX: Final = "set."  # of a field's name in the form
HIDDEN: Final = f'{MASK}"'  # in place of a password or query string: saved, it would become one
VALUE_CHARS_MAX: Final = 2000  # of a value; a table that grows with the plant may be longer
GENERAL: Final = "general"
FIRST_GROUP: Final = "Everyday settings"
LISTED_ON: Final = {  # the tables that have forms
    "collector": "/destinations",
    "uplink": "/destinations",
    "mapping": "/destinations",
    "source": "/sources",
    "input": "/sources",
    "output": "/destinations",
}
_OF_THIS_SITE: Final = ("http.", "tls.")  # a change of these settings may restart the web process
_DECIMAL_UNITS: Final = (("TB", 10**12), ("GB", 10**9), ("MB", 10**6))
_AS_TYPED: Final = fields.FieldKind("text", empty="")
_FIELDS: Final = tuple(Field(PREFIX + name, label_of(name), _AS_TYPED, aka=(name,)) for name in TABLE)


async def _load(job: Job) -> Content:
    notes = []
    try:
        settings = await job.saved_settings()
    except SettingsError as error:
        settings, notes = await job.last_valid_settings(), [Note(str(error), bad=True)]
    texts = {PREFIX + name: _text_of(settings, name) for name in TABLE}
    return Content(notes, values={**texts, "groups": _groups(settings), "file": str(settings.sources.config or "")})


async def _require_room(job: Job) -> None:
    values = _values(job)
    if storage.LIMIT in values:
        await storage.require_room(job, PREFIX + storage.LIMIT, values[storage.LIMIT])


def _values(job: Job) -> Values:
    """Return the edited settings. A value with a password has no field, since its mask would be saved."""
    edited = {field: text for field, text in job.changed.items() if HIDDEN not in job.start.values[field]}
    return {field.removeprefix(PREFIX): meant(field.removeprefix(PREFIX), text) for field, text in edited.items()}


async def _saved(job: Job, saved: Saved) -> Content:
    notes = notes_of(saved) or [Note("The changes are active.")]
    restarts_site = "confirm_within_s" in saved or any(name.startswith(_OF_THIS_SITE) for name in _values(job))
    return Content(notes, is_last=restarts_site)


def _groups(settings: Settings) -> list[Values]:
    """Put the everyday settings first, and group the others by the first part of their name."""
    found: dict[str, list[Values]] = {}
    for name in dict.fromkeys([*EVERYDAY, *TABLE]):
        entry, group = TABLE[name], name.partition(".")[0] if "." in name else GENERAL
        if name in EVERYDAY:
            group = FIRST_GROUP
        now = _text_of(settings, name)
        default = _as_shown(name, entry.kind.show(entry.kind.parse(entry.default)))
        everyday = EVERYDAY.get(name)
        found.setdefault(group, []).append(
            {
                "name": name,
                "label": everyday and everyday.label,
                "help": everyday.hint if everyday else entry.help,
                "allowed": entry.kind.allowed,
                "value": now[:VALUE_CHARS_MAX],
                "field": PREFIX + name,
                "default": default,
                "changed": now != default,
                "words": _options(entry),
                "secret": HIDDEN in value_of(settings, name),
                "long": len(now) > VALUE_CHARS_MAX,
                "listed_on": LISTED_ON.get(name),
                "needs_admin": name in (*ADMIN_SETTINGS, "collector"),
            }
        )
    return [
        {"group": group, "settings": rows, "changed": sum(row["changed"] for row in rows)}
        for group, rows in found.items()
    ]


def _words(entry: Entry) -> list[str]:
    """Return a setting's allowed values as TOML; a free-text setting has none."""
    kind = entry.kind
    if isinstance(kind, Choice):
        return [kind.show(word) for word in kind.words]
    if isinstance(kind, AutoBoolean):
        return [kind.show(value) for value in (AUTO, False, True)]
    return [kind.show(value) for value in (False, True)] if isinstance(kind, Boolean) else []


def _options(entry: Entry) -> list[tuple[str, str]]:
    """Return the values of a choice, each with its text."""
    named = EVERYDAY[entry.name].choices if entry.name in EVERYDAY else {}
    values = [_as_shown(entry.name, word) for word in _words(entry)]
    return [(value, named.get(value, value)) for value in values]


def _as_shown(name: str, toml: str) -> str:
    if name not in EVERYDAY:
        return toml
    is_bytes = isinstance(TABLE[name].kind, Size) and toml.isdecimal()
    return _with_decimal_unit(int(toml)) if is_bytes else plain(toml)


def _with_decimal_unit(size: int) -> str:
    """Give a size its unit if that loses no digit: 1500000000 is 1500MB."""
    exact = (f"{size // factor}{unit}" for unit, factor in _DECIMAL_UNITS if size and size % factor == 0)
    return next(exact, str(size))


def _text_of(settings: Settings, name: str) -> str:
    """Return a setting's value as its field has it."""
    return _as_shown(name, value_of(settings, name))


def value_of(settings: Settings, name: str) -> str:
    """Return a setting's value as TOML."""
    entry = TABLE[name]
    return entry.kind.show(getattr(settings, entry.field))


def meant(name: str, text: str) -> object:
    """Return the value that a setting's field stands for. Raises FieldError."""
    kind = TABLE[name].kind
    try:
        value = _value(kind, text)
    except ValueError, RecursionError:
        raise FieldError(PREFIX + name, f"expected {kind.allowed}") from None
    is_bare_duration = isinstance(kind, Duration) and text.strip().replace(".", "", 1).isdecimal()
    return from_toml(kind.show(kind.parse(value))) if is_bare_duration else value  # the review then shows its unit


def _value(kind: ValueKind, text: str) -> object:
    """Read TOML, or else the text as ``forebay config set`` does. Raises ValueError."""
    with contextlib.suppress(ValueError):
        (value,) = tomllib.loads(f"value = {text}").values()
        kind.parse(value)
        return value
    if text.startswith(('"', "'")) or not text.isprintable():  # faulty TOML must not pass as text
        raise ValueError
    value = typed_value(kind, text)
    kind.parse(value)
    return value


SETTINGS: Final = Form(
    path="/settings",
    title="Settings",
    operation=config.change,
    template="settings",
    edits=True,
    reviews=True,
    load=_load,
    fields=(*_FIELDS, storage.DISCARD),
    check=_require_room,
    arguments=lambda job: {"set": _values(job), "discard": job.given[storage.DISCARD.name]},
    button="Review changes",
    done="The settings are saved.",
    result=_saved,
)
