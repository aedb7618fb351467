"""Convert another broker's settings to Forebay's, with remarks on those that cannot be converted."""

import dataclasses
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from gateway.broker.imports.table import FileSetting, ImportFileError, Mapped, Row, SourceBroker, Text, Unmapped, plain
from gateway.common.base.acl import ANONYMOUS
from gateway.common.settings.kinds import EntryError, quoted
from gateway.common.settings.table import TABLE
from gateway.manage.imports.readings import Property
from gateway.manage.toml_text import from_toml

_LONGEST = 120
_OFF: Final = ("false", "[]", "verify_none", "")
_BRIDGE: Final = re.compile(r"((?:bridges|connectors)\.[^.]+\.[^.]+)\.(?:servers?|url|bootstrap_hosts)")
_AUTHENTICATES: Final = re.compile(
    r"(?:listeners\.[^.]+\.[^.]+\.)?authentication(?:\..*)?|listeners\..*\.(?:verify|fail_if_no_peer_cert)"
    r"|security[._]mqtt[._].*enabled|listener[._](?:ssl|wss)[._]enabled",
    re.IGNORECASE,
)
_AUTHORIZES: Final = re.compile(r"authorization\.(?:sources.*|no_match)|security[._]mqtt[._].*enabled", re.IGNORECASE)


@final
@dataclasses.dataclass(frozen=True, slots=True)
class ConvertedSetting:
    """The parsed value of a Forebay setting, and its origin in the imported file."""

    value: object
    source: str
    secret: str = ""  # the value as TOML, if it has passwords


@final
@dataclasses.dataclass(slots=True)
class Imported:
    """The result of an import: Forebay settings by name, and one remark for each key that has no counterpart or a
    different meaning.
    """

    taken: dict[str, ConvertedSetting] = dataclasses.field(default_factory=dict)
    remarks: list[str] = dataclasses.field(default_factory=list)
    stricter: list[str] = dataclasses.field(default_factory=list)  # defaults that have no line to remark on
    missing_database: str = ""  # the path of a mosquitto.db that should exist

    def values(self) -> dict[str, Any]:
        """Return every imported setting as a TOML value, including passwords."""
        texts = {name: setting.secret or TABLE[name].kind.show(setting.value) for name, setting in self.taken.items()}
        return {name: from_toml(text) for name, text in texts.items()}

    def toml(self) -> Iterator[str]:
        """Yield the non-default settings as TOML, each under a comment that names its origin."""
        for entry in TABLE.values():
            taken = self.taken.get(entry.name)
            if taken is not None and taken.value != entry.kind.parse(entry.default):
                yield f"# {taken.source}"
                yield f"{entry.name} = {taken.secret or entry.kind.show(taken.value)}"


def shown(text: Text) -> str:
    """Format a value on one line, truncated if it is long."""
    whole = quoted(text) if isinstance(text, str) else ", ".join(f"{quoted(k)} = {v}" for k, v in text.items())
    printable = "".join(c if c.isprintable() else "?" for c in whole)
    return printable if len(printable) <= _LONGEST else printable[: _LONGEST - 3] + "..."


def convert(origin: SourceBroker, given: Sequence[FileSetting]) -> Imported:
    """Convert the settings. If a key is given twice, the last one counts.

    Raises ImportFileError for a bridge, or a value that the other broker would reject too.
    """
    result = Imported()
    last: Mapping[str, FileSetting] = {item.name: item for item in given}
    for item in last.values():
        where = f"line {item.line}: {plain(item.name)}"
        rows = origin.find(item.name)
        if not rows:
            result.remarks.append(f"{where}: no counterpart: unknown {origin.name} setting")
        for row in rows:
            if isinstance(row, Unmapped):
                result.remarks.append(f"{where}: no counterpart: {row.why}")
            elif row.switch and not _on(last, row.switch):
                _key, variable = row.switch
                result.remarks.append(f"{where}: not imported: it applies only with {variable} = true")
            elif item.text is None:
                result.remarks.append(f"{where}: not imported: its value is not in this file")
            else:
                _take(result, row, item.text, where)
        if ignored := _ignored_properties(rows, item.text):
            result.remarks.append(f"{where}: no counterpart for {', '.join(ignored)}")
    for item, target, value, effect in _restrictions(last):
        result.taken[target] = ConvertedSetting(
            TABLE[target].kind.parse(value), f"{plain(item.name)} (line {item.line})"
        )
        result.remarks.append(f"line {item.line}: {plain(item.name)}: {effect}")
    return result


def _ignored_properties(rows: Sequence[Row], text: Text | None) -> list[str]:
    """Return the names in a list of Kafka properties that no row reads. Their values may be secret."""
    read = {row.reading.name for row in rows if isinstance(row, Mapped) and isinstance(row.reading, Property)}
    if not read or not isinstance(text, str):
        return []
    names = [part.partition(":")[0].strip() for part in text.split(";")]
    return [plain(name) for name in names if name and name not in read]


def _on(given: Mapping[str, FileSetting], names: tuple[str, str]) -> bool:
    return any((item := given.get(name)) is not None and str(item.text).lower() == "true" for name in names)


def _take(result: Imported, row: Mapped, text: Text, where: str) -> None:
    """Convert one setting that has a counterpart. Raises ImportFileError."""
    try:
        plain = row.reading.toml(text)
    except ValueError:
        raise ImportFileError(f"{where} = {shown(text)}: expected {row.reading.allowed}") from None
    if plain is None:
        return
    entry = TABLE.get(row.target)
    if entry is None:
        result.remarks.append(f"{where}: no counterpart in this version")
        return
    try:
        value = entry.kind.parse(plain)
    except ValueError as error:
        shown_value = shown({error.key: str(error.value)} if isinstance(error, EntryError) else text)
        result.remarks.append(
            f"{where}: no counterpart for {shown_value}: {row.target} is {entry.kind.allowed} and keeps its default"
        )
        return
    if row.differs and text not in row.same:
        result.remarks.append(f"{where}: {row.target} differs: {row.differs}")
    before = result.taken.get(row.target)
    if row.largest and before is not None and _number(before.value) >= _number(value):
        return
    line, _, name = where.partition(": ")
    result.taken[row.target] = ConvertedSetting(value, f"{name} = {shown(text)} ({line})")


def _number(value: object) -> int:
    assert isinstance(value, int)
    return value


class _Restriction(NamedTuple):
    """A setting that denies access, in place of access control that cannot be converted."""

    cause: FileSetting
    setting: str
    value: object
    remark: str


def _restrictions(given: Mapping[str, FileSetting]) -> Iterator[_Restriction]:
    """Yield each restriction that the original needs.

    Users, ACLs and listeners of EMQX and TBMQ are not converted, and an import must not grant more access.
    Raises ImportFileError for a bridge, whose messages would no longer be forwarded.
    """
    for item in given.values():
        bridge = _BRIDGE.fullmatch(item.name)
        if bridge and _is_on(given.get(f"{bridge[1]}.enable")):
            raise ImportFileError(
                f"line {item.line}: {plain(item.name)}: cannot be imported safely: bridges are not converted; remove "
                "this one to import the rest, then use forebay uplink add"
            )
    active = [item for item in given.values() if _is_on(item)]
    for item in [item for item in active if _AUTHENTICATES.fullmatch(item.name)][:1]:
        remark = "all clients are refused until you add users with forebay user add"
        yield _Restriction(item, "allow_anonymous", "false", remark)
    for item in [item for item in active if _AUTHORIZES.fullmatch(item.name) and item.text != "allow"][:1]:
        rule = {"deny": "readwrite", "topic": "#", "role": ANONYMOUS}  # any rule makes deny the default
        remark = "all topics are denied until you give users a role or rules with forebay acl allow"
        yield _Restriction(item, "acl", [rule], remark)


def _is_on(item: FileSetting | None) -> bool:
    """Tell whether a flag is on. A value that is not in the file counts as on."""
    return item is None or item.text is None or "".join(str(item.text).lower().split()) not in _OFF
