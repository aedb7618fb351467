"""Value types of an ``[[uplink]]``."""

import json
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, final
from urllib.parse import urlsplit

from gateway.common.base.topics import check_filter
from gateway.common.base.uplink_config import BOTH, IN, OUT, Rule
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import Boolean, Choice, Integer, String, Strings, ValueKind, quoted, refuse_escapes
from gateway.common.settings.row_kinds import Key, Rows, parse_table
from gateway.common.util.hostname import is_host
from gateway.common.util.masking import MASK, mask_urls

PORTS: Final = {"mqtt": 1883, "mqtts": 8883, "ws": 80, "wss": 443}
VERSIONS: Final = {"3.1.1": 4, "5": 5}


class Remote(NamedTuple):
    """The address of a remote broker."""

    scheme: str
    host: str
    port: int
    path: str  # of a WebSocket

    @property
    def tls(self) -> bool:
        return self.scheme in ("mqtts", "wss")

    @property
    def websocket(self) -> bool:
        return self.scheme in ("ws", "wss")

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}{self.path}"


class Text(ValueKind):
    """Printable text; empty = none unless it is required. ``rule`` is a pattern or a predicate that it must satisfy."""

    def __init__(self, allowed: str, rule: re.Pattern[str] | Callable[[str], bool] | None = None) -> None:
        self.allowed = allowed
        self._valid = rule.fullmatch if isinstance(rule, re.Pattern) else rule

    def parse(self, value: object) -> str:
        if not isinstance(value, str) or not value.isprintable() or len(value.encode()) > 65_535:
            raise ValueError
        if self._valid is not None and not self._valid(value):
            raise ValueError
        return value

    def show(self, value: object) -> str:
        return quoted(mask_urls(str(value)))


@final
class Password(Text):
    def parse(self, value: object) -> str:
        refuse_escapes(value, "password")
        return super().parse(value)

    def show(self, value: object) -> str:
        return quoted(MASK if value else "")


@final
class DeadLetters(ValueKind):
    """The dead-letter setting: true for the uplink's private queue, or a topic prefix.

    False equals the empty prefix.
    """

    def __init__(self, topic: Text) -> None:
        self.allowed = f"{topic.allowed}, or true"
        self._topic = topic

    def parse(self, value: object) -> str | bool:
        return (value or "") if isinstance(value, bool) else self._topic.parse(value)

    def show(self, value: object) -> str:
        return "true" if value is True else self._topic.show(value)


@final
class Version(ValueKind):
    """A version of MQTT, kept as its protocol level."""

    allowed = '"3.1.1" or "5"'

    def parse(self, value: object) -> int:
        text = {"5.0": "5"}.get(str(value), str(value))
        if isinstance(value, bool) or text not in VERSIONS:
            raise ValueError
        return VERSIONS[text]

    def show(self, value: object) -> str:
        return quoted(next(text for text, level in VERSIONS.items() if level == value))


@final
class Remotes:
    """Broker addresses in failover order."""

    allowed = (
        'a list of addresses such as ["mqtts://a.example:8883", "mqtt://10.0.0.5"], each mqtt://, mqtts://, ws:// or '
        "wss://, without user and password"
    )

    def parse(self, value: object) -> tuple[Remote, ...]:
        if not isinstance(value, list) or not value:
            raise ValueError
        return tuple(self._parse_remote(item) for item in value)

    def _parse_remote(self, item: object) -> Remote:
        if not isinstance(item, str) or not item.isprintable() or " " in item:
            raise ValueError
        try:
            found = urlsplit(item)
            port = found.port
        except ValueError:
            raise ValueError from None  # without the text of the other
        if found.scheme not in PORTS or not found.hostname or not is_host(found.hostname):
            raise ValueError
        if "@" in found.netloc or found.fragment or port == 0 or found.query == MASK:
            raise ValueError
        websocket = found.scheme in ("ws", "wss")
        path = found.path + (f"?{found.query}" if found.query else "")
        if not websocket and path not in ("", "/"):
            raise ValueError
        return Remote(found.scheme, found.hostname, port or PORTS[found.scheme], (path or "/mqtt") if websocket else "")

    def from_text(self, text: str) -> object:
        return [part.strip() for part in text.split(",") if part.strip()]

    def show(self, value: object) -> str:
        assert isinstance(value, tuple)
        return json.dumps([mask_urls(str(remote)) for remote in value])


def _is_proxy(text: str) -> bool:
    found = urlsplit(text)
    if found.scheme != "http" or not is_host(found.hostname or "") or found.port == 0 or "@" in found.netloc:
        return not text
    return text.isprintable() and found.path in ("", "/") and not found.query and not found.fragment


PROXY: Final = String('an address such as "http://proxy.example:3128", without user and password, or empty', _is_proxy)


ALPN: Final = Strings(
    'a list of protocol names such as ["mqtt"], each of 1 to 255 characters of ASCII',
    lambda name: name.isascii() and 1 <= len(name) <= 255,
    frozen=True,
)


_PREFIX: Final = String('a topic prefix without wildcards, such as "site1/"', lambda text: not set(text) & set("+#\0"))


def _is_filter(text: str) -> bool:
    return check_filter(text, 0) and not text.startswith("$share")


@final
class Rules(Rows[Rule]):
    """The topic rules of an uplink."""

    allowed = (
        'tables with direction ("out", "in" or "both") and filter; local_prefix, remote_prefix, qos and live_first '
        "are optional"
    )
    keys: Mapping[str, Key] = {
        "direction": Key(Choice(OUT, IN, BOTH)),
        "filter": Key(String("a topic filter without $share", _is_filter)),
        "local_prefix": Key(_PREFIX, "", field="local"),
        "remote_prefix": Key(_PREFIX, "", field="remote"),
        "qos": Key(Integer(0, 2)),
        "live_first": Key(Boolean(), False),
    }

    def parse(self, value: object) -> tuple[Rule, ...]:
        if not value:
            raise ValueError
        return tuple(super().parse(value))

    def row(self, given: Mapping[str, object], at: str) -> Rule:
        rule = parse_table(Rule, self.keys, given, at, qos=1)
        for name, prefix in (("local_prefix", rule.local), ("remote_prefix", rule.remote)):
            if not _is_filter(prefix + rule.filter):
                raise RowError(f"{at}.{name}", prefix, f"a prefix that makes a topic filter with {quoted(rule.filter)}")
        return rule
