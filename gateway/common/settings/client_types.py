"""The ``client_type`` rows: client patterns, their type, and the log settings of an APPLICATION-type client."""

from collections.abc import Mapping
from typing import Final, final

from gateway.common.base.limits import UNSET, ClientRule
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import Duration, Integer, Size, String, ValueKind, one_of, quoted
from gateway.common.settings.row_kinds import Key, Rows, Unset, parse_table

_PATTERN: Final = String("a pattern with * and ?")
_USER: Final = "username:"


@final
class _Words(ValueKind):
    """One of several keywords, each of which stands for a value."""

    def __init__(self, any_case: bool, **values: object) -> None:
        self.allowed = one_of(values)
        self._any_case, self._values = any_case, values

    def parse(self, value: object) -> object:
        word = str(value).lower() if self._any_case else str(value)
        if word not in self._values:
            raise ValueError
        return self._values[word]

    def show(self, value: object) -> str:
        return quoted(next(word for word, candidate in self._values.items() if candidate == value))


_DEVICE_KEYS: Final = {
    "client_id": Key(_PATTERN, ""),
    "username": Key(_PATTERN, ""),
    "type": Key(_Words(True, application=True, device=False), field="application"),
}


@final
class ClientTypes(Rows[ClientRule]):
    """A list of tables {client_id = pattern, username = pattern, type = "application" or "device"}.

    One of the two patterns may be left out. An application may have start, max_bytes, max_age, drain_rate and
    max_inflight of its own. As text: PATTERN=application;drain_rate=500,username:PATTERN=device.
    """

    allowed = (
        'tables with client_id and/or username (patterns with * and ?) and type ("application" or "device"), an '
        'application also with start ("end" or "earliest"), max_bytes, max_age, drain_rate and max_inflight; '
        "as text PATTERN=TYPE or username:PATTERN=TYPE, each with ;KEY=VALUE for the others, separated by commas"
    )
    keys: Mapping[str, Key] = {
        **_DEVICE_KEYS,
        "start": Key(_Words(False, earliest=1, end=0), Unset(UNSET), field="earliest"),
        "max_bytes": Key(Size(words={"unlimited": 0}), Unset(UNSET)),
        "max_age": Key(Duration(words={"never": 0}), Unset(UNSET), field="max_age_s"),
        "drain_rate": Key(Integer(0, 1_000_000, {"unlimited": 0}), Unset(UNSET)),
        "max_inflight": Key(Integer(1, 65_535), Unset(UNSET)),
    }

    def row(self, given: Mapping[str, object], at: str) -> ClientRule:
        rule = parse_table(ClientRule, self.keys, given, at)
        if not (rule.client_id or rule.username):
            raise RowError(f"{at}.client_id", "", "a pattern with * and ?, here or as username")
        for name in () if rule.application else given:
            if name not in _DEVICE_KEYS:
                raise RowError(f"{at}.{name}", given[name], f"a device to have only {', '.join(_DEVICE_KEYS)}")
        return rule

    def from_text(self, text: str) -> object:
        rows: list[dict[str, object]] = []
        for part in text.split(",") if text else ():
            first, *others = part.strip().split(";")
            pattern, _, kind = first.rpartition("=")
            name = "username" if pattern.startswith(_USER) else "client_id"
            row: dict[str, object] = {name: pattern.removeprefix(_USER).strip(), "type": kind.strip()}
            for other in others:
                key, _, value = other.partition("=")
                reading = self.keys.get(key.strip())
                row[key.strip()] = value.strip() if reading is None else reading.kind.from_text(value.strip())
            rows.append(row)
        return rows
