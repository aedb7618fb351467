"""Convert mosquitto's listeners, TLS and anonymous access to settings that never allow more than the original did."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn, final

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports.mosquitto_file import Line, flag, located

OF_LISTENER: Final = frozenset(
    {
        "protocol",
        "socket_domain",
        "cafile",
        "capath",
        "certfile",
        "keyfile",
        "crlfile",
        "ciphers",
        "tls_version",
        "require_certificate",
        "use_identity_as_username",
        "use_username_as_clientid",
        "websockets_origin",
        "max_connections",
    }
)
SECURITY: Final = frozenset({"allow_anonymous", "password_file", "acl_file"})  # per listener with per_listener_settings

type Setter = Callable[[str, object, Line], None]  # takes our setting, its value, and the line that it comes from


def refuse(line: Line, why: str) -> NoReturn:
    raise ImportFileError(f"{line.where}: {line.key}: cannot be imported safely: {why}")


@final
class Listener:
    """The settings that follow a ``listener`` line, or precede the first one.

    Port "0" is the Unix socket at ``host``.
    """

    def __init__(self, line: Line | None, host: str = "", port: str = "") -> None:
        self.line = line
        self.host = host
        self.port = port
        self.given: dict[str, Line] = {}  # by key

    def word(self, key: str) -> str:
        return self.given[key].word.lower() if key in self.given else ""

    def is_on(self, key: str) -> bool:
        return key in self.given and flag(self.given[key])

    @property
    def has_tls(self) -> bool:
        return "certfile" in self.given and "keyfile" in self.given

    @property
    def needs_certificate(self) -> bool:
        return self.has_tls and self.is_on("require_certificate")

    @property
    def names_by_certificate(self) -> bool:
        return self.needs_certificate and self.is_on("use_identity_as_username")

    @property
    def admits_anonymous(self) -> bool:
        """Tell whether clients need no credentials. ``use_username_as_clientid`` requires a user name; without a
        password file, any name is accepted.
        """
        needs_login = self.is_on("use_username_as_clientid") and "password_file" in self.given
        return self.is_on("allow_anonymous") and not needs_login

    @property
    def setting(self) -> str:
        if self.word("protocol") == "websockets":
            return "listeners.wss" if self.has_tls else "listeners.ws"
        if self.needs_certificate:
            return "listeners.mtls"
        return "listeners.tls" if self.has_tls else "listen"

    @property
    def addresses(self) -> list[str]:
        if self.host:
            return [f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"]
        hosts = {"ipv4": ["0.0.0.0"], "ipv6": ["[::]"]}.get(self.word("socket_domain"), ["0.0.0.0", "[::]"])
        return [f"{host}:{self.port}" for host in hosts]


@final
class AccessConversion:
    """Converts the listeners' access settings. ``listeners`` already carry their security options. Methods raise
    ImportFileError.
    """

    def __init__(self, folder: Path, listeners: Sequence[Listener], setter: Setter, remarks: list[str]) -> None:
        self._folder = folder
        self._listeners = listeners
        self._set = setter
        self._remarks = remarks

    def convert(self) -> None:
        self._addresses()
        self._tls()
        self._convert_anonymous_access()

    def _addresses(self) -> None:
        by_setting: dict[str, list[str]] = {"listen": []}
        sockets = [other for other in self._listeners if other.port == "0"]
        for listener in self._listeners:
            _check_listener(listener)
            if listener.port != "0":
                by_setting.setdefault(listener.setting, []).extend(listener.addresses)
        for listener in sockets:
            assert listener.line is not None
            if listener is not sockets[0] or listener.setting != "listen":
                refuse(listener.line, "there can be one Unix socket, without TLS or WebSocket")
            self._set("listeners.unix", listener.host, listener.line)
        for setting, addresses in by_setting.items():
            self._set(
                setting, addresses, Line("listeners", "listener", ", ".join(addresses) or "no plain TCP listener")
            )
        web = [other for other in self._listeners if other.word("protocol") == "websockets"]
        if origin := self._shared(web, "websockets_origin"):
            self._set("websocket.origins", [origin.value], origin)

    def _tls(self) -> None:
        secure = [other for other in self._listeners if other.has_tls]
        mutual = [other for other in secure if other.needs_certificate]
        for listeners, key, target in (
            (secure, "certfile", "tls.cert"),
            (secure, "keyfile", "tls.key"),
            (mutual, "cafile", "tls.client_ca"),
            (mutual, "crlfile", "tls.crl"),
        ):
            if line := self._shared(listeners, key):
                self._set(target, str(located(self._folder, line.value)), line)
        if line := self._shared(secure, "ciphers"):
            self._set("tls.ciphers", line.value, line)
        for listener in secure:
            if listener.word("tls_version") in ("tlsv1", "tlsv1.1"):
                self._remark(listener.given["tls_version"], "differs: clients need TLS 1.2 or newer")
            if listener.word("tls_version") == "tlsv1.3":
                self._set("tls.min_version", "1.3", listener.given["tls_version"])
                if any(other.word("tls_version") != "tlsv1.3" for other in secure):
                    self._remark(listener.given["tls_version"], "differs: it applies to all TLS listeners")
        for listener in mutual:
            line = listener.given["require_certificate"]
            self._set("tls.certificate_user", "cn" if mutual[0].names_by_certificate else "off", line)
            if len(mutual) < len(secure):
                self._set("tls.optional_client_certificate", False, line)

    def _convert_anonymous_access(self) -> None:
        by_name = [listener for listener in self._listeners if not listener.names_by_certificate]
        admitting = [listener for listener in by_name if listener.admits_anonymous]
        default = Line("default", "allow_anonymous", "false")
        line = admitting[0].given["allow_anonymous"] if admitting else default
        is_open = bool(admitting) and admitting == by_name
        if not is_open:
            self._set("allow_anonymous", "false", default)
        elif line.where != "default":  # otherwise "auto" has the same effect, and stays closed on a later listener
            self._set("allow_anonymous", "true", line)
        if admitting and not is_open:
            if any(listener.port == "0" for listener in admitting):
                self._remark(line, "differs: the Unix socket refuses anonymous clients")
            addresses = [address for listener in admitting if listener.port != "0" for address in listener.addresses]
            self._set("listeners.anonymous", addresses, line)

    def _shared(self, listeners: Sequence[Listener], key: str) -> Line | None:
        """Return the line of a key that Forebay applies to all listeners alike, or None if no listener sets it."""
        lines = [listener.given[key] for listener in listeners if key in listener.given]
        if lines and (len(lines) < len(listeners) or len({line.value for line in lines}) > 1):
            refuse(lines[-1], f"{key} differs between listeners, but applies to all of them here")
        return lines[0] if lines else None

    def _remark(self, line: Line, text: str) -> None:
        self._remarks.append(f"{line.where}: {line.key}: {text}")


def _check_listener(listener: Listener) -> None:
    given = listener.given
    if listener.word("protocol") not in ("", "mqtt", "websockets"):
        refuse(given["protocol"], "only mqtt and websockets are supported")
    for key in ("certfile", "keyfile"):
        if key in given and not listener.has_tls:
            refuse(given[key], "expected both certfile and keyfile")
    if listener.is_on("use_identity_as_username") and not listener.needs_certificate:
        refuse(given["use_identity_as_username"], "expected TLS and require_certificate true as well")
    if listener.admits_anonymous and listener.is_on("use_username_as_clientid") and not listener.names_by_certificate:
        refuse(given["use_username_as_clientid"], "without a password file, a user name cannot be required")
    if listener.needs_certificate:
        if listener.word("protocol") == "websockets":
            refuse(given["require_certificate"], "a WebSocket listener cannot require a certificate")
        if "cafile" not in given:
            refuse(given.get("capath", given["require_certificate"]), "put the CA certificates in one cafile")
