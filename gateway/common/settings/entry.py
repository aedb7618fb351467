"""Entries of the settings table, and errors for invalid values."""

import dataclasses
import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final, dataclass_transform, final

from gateway.common.base.limits import Limits
from gateway.common.messages import Message, message
from gateway.common.settings.effects import Effect
from gateway.common.settings.kinds import ValueKind
from gateway.common.util.masking import MASK, mask_address, mask_path, mask_urls

PREFIX: Final = "FOREBAY_"
_TITLES: dict[type, str] = {}
_CORE_DEFAULTS: Final = Limits()
_SHOWN_MAX: Final = 120  # characters of a value in an error
# How the key of a secret may end in a file that was edited by hand: also "pasword", "passwrod", "passwort" or "pwd".
SECRET_WORD: Final = r"(?:pas+[word]{2,5}t?|(?<![a-z])pass|pwd|passphrase|secret|psk)"
_SECRET_KEY: Final = re.compile(rf"(?i)(password\b|(?<![a-z])token(?=\s*=|[\"']\s*[=:])|{SECRET_WORD}(?=[\"']?\s*=)).*")
_SECRET_NAME: Final = re.compile(rf"(?i)({SECRET_WORD}|token|code|payload)$")
_WEBHOOK_NAME: Final = re.compile(r"(?i)(webhook|(teams|slack|heartbeat)_url)\b")
_WEBHOOK_VALUE: Final = re.compile(_WEBHOOK_NAME.pattern + r"""[\\"']*\s*[=:][\s\\"']*[^\s\\"']+""")
# A password with a space at its start or after digits. In running text, mask_urls takes that for the end of the URL.
_LOGIN: Final = re.compile(r'://[^/\s:"\[]*:[^"]{1,256}@')


@final
class RowError(ValueError):
    """One value inside a list of tables is not allowed; ``path`` leads to it from the setting's name."""

    def __init__(self, path: str, value: object, expected: str) -> None:
        super().__init__(invalid_key(path, value, f"expected {expected}"))
        self.path, self.value, self.expected = path, value, expected

    def inside(self, path: str) -> RowError:
        """Return this error with ``path`` prepended."""
        return RowError(path + self.path, self.value, self.expected)


def invalid_key(path: str, value: object, cause: str, where: str = "") -> Message:
    """Say why the value of the key at ``path`` is not allowed. ``where`` names the file or other source."""
    lead, text = "{where}: {path} = " if where else "{path} = ", "{value}: {cause}"
    if isinstance(value, str) and _WEBHOOK_NAME.search(path):
        value = mask_path(value) if "/" in value or not value else MASK  # a bare word may be the token
    elif path.endswith("smtp_password"):
        value = MASK
    if value in (None, "", "...", "***"):  # it tells nothing beside a form's field
        lead, text = lead + "{value}: ", "{cause}"
    return message(
        "invalid_setting", text, about=path, lead=lead, where=where, path=path, value=shown(value), cause=cause
    )


def shown(value: object) -> str:
    """Format a value for an error or log: one line, truncated, and without passwords."""
    text = discreet(json.dumps(discreet_value(value), ensure_ascii=False, default=str))
    return text if len(text) <= _SHOWN_MAX else text[: _SHOWN_MAX - 3] + "..."


def discreet(text: str) -> str:
    """Mask passwords and tokens, and the credentials and query strings of URLs, and the paths of webhooks."""
    text = _WEBHOOK_VALUE.sub(lambda found: mask_path(found[0]), text)
    return _LOGIN.sub("://***@", mask_urls(_SECRET_KEY.sub(r"\1 ***", text)))


def _discreet_member(name: str, value: Any) -> Any:
    if _SECRET_NAME.search(name):
        return MASK
    return mask_path(value) if isinstance(value, str) and _WEBHOOK_NAME.search(name) else discreet_value(value)


def discreet_value(value: Any) -> Any:
    """Return a JSON or TOML value without its secrets, even if they are in the wrong place."""
    if isinstance(value, dict):
        return {name: _discreet_member(str(name), inner) for name, inner in value.items()}
    if isinstance(value, list | tuple):
        return [discreet_value(inner) for inner in value]
    if isinstance(value, str):
        return MASK if "PRIVATE KEY-----" in value else discreet(mask_address(value))
    return value


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Entry:
    """One entry of the settings table. ``limit`` names the field of ``Limits`` that the value fills.

    ``foreign_env`` is TBMQ's environment variable for it; Forebay's own variable takes precedence.
    """

    name: str
    kind: ValueKind
    help: str
    limit: str
    default: object
    foreign_env: str = ""
    restart: bool = False  # a reload cannot apply it
    codes: Mapping[str, int] | None = None  # the core's number for each keyword
    effect: Effect | None = None  # of a change, on the data

    @property
    def env(self) -> str:
        return PREFIX + self.field.upper()

    @property
    def field(self) -> str:
        return self.name.replace(".", "_").replace("-", "_")


def setting(
    name: str,
    kind: ValueKind,
    default: object,
    help: str,
    *,
    foreign_env: str = "",
    restart: bool = False,
    effect: Effect | None = None,
) -> Any:
    """Declare a field of a group. ``default`` is written as in TOML."""
    return _field(Entry(name, kind, help, "", default, foreign_env, restart, effect=effect))


def core_setting(
    name: str,
    kind: ValueKind,
    limit: str,
    help: str,
    foreign_env: str = "",
    restart: bool = False,
    codes: Mapping[str, int] | None = None,
    effect: Effect | None = None,
) -> Any:
    """Declare a setting that fills the field ``limit`` of the core's ``Limits``, which has its default."""
    value = getattr(_CORE_DEFAULTS, limit)
    value = value if codes is None else next(word for word, code in codes.items() if code == value)
    return _field(Entry(name, kind, help, limit, json.loads(kind.show(value)), foreign_env, restart, codes, effect))


def _field(entry: Entry) -> Any:
    return dataclasses.field(default_factory=lambda: entry.kind.parse(entry.default), metadata={"entry": entry})


@dataclass_transform(kw_only_default=True)
def group[T](title: str) -> Callable[[type[T]], type[T]]:
    """Declare a class of settings. It gets no generated methods, which would slow down the start of every command."""

    def declare(cls: type[T]) -> type[T]:
        _TITLES[cls] = title
        cls.__doc__ = cls.__doc__ or title  # or else dataclass would work one out, which is slow
        return dataclasses.dataclass(kw_only=True, init=False, repr=False, eq=False)(cls)

    return declare


def entries_of(cls: type) -> tuple[str, list[Entry]]:
    """Return the title and the entries of a group."""
    return _TITLES[cls], [field.metadata["entry"] for field in dataclasses.fields(cls)]
