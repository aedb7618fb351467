"""The last settings that worked under a service manager, and the fallback to them after a start-up error.

They are recorded beside the settings file, because a change may have moved the data folder. A fallback never takes an
access setting from the record, and never reopens a listener: the failed change may have been meant to close it.
"""

import contextlib
import dataclasses
import hashlib
import json
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, Final, TypedDict, cast

from gateway.broker.net import served_https
from gateway.broker.net.tls import TlsError, server_context
from gateway.broker.server import start_check
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.installation.slots import TRIAL
from gateway.common.settings import sources as source_files
from gateway.common.settings.groups.security import SecuritySettings
from gateway.common.settings.kinds import Addresses
from gateway.common.settings.lock import settings_lock
from gateway.common.settings.ports import MANAGEMENT_KEYS, MQTT_KEYS, Port
from gateway.common.settings.table import TABLE, Settings, SettingsError, SettingsOrigins, load
from gateway.common.util.files import replace_durably
lazy from gateway.common.settings.file import planned, stamp, write

ACCESS: Final = frozenset(
    name
    for name, entry in TABLE.items()
    if entry.field in SecuritySettings.__annotations__
    or name.startswith(("listen", "tls.", "http.", "allow_anonymous", "password_file"))
)
"""The settings that decide who is admitted."""
_NEVER_REVERTED: Final = ACCESS | {"uplink", "collector", "output", "mapping"}  # these decide who receives the data
_CERTIFICATE: Final = ("tls.cert", "tls.key")
_MANAGEMENT: Final = (
    *MANAGEMENT_KEYS,
    *_CERTIFICATE,
    "tls.min_version",
    "http.login",
    "password_file",
    "data_dir",
)
_RECORDED: Final = (TABLE.keys() - _NEVER_REVERTED) | {*_MANAGEMENT, *MQTT_KEYS, "listeners.unix"}

type Values = dict[str, Any]
"""TOML values by dotted name."""


class _Record(TypedDict, total=False):
    values: Values
    reverted: dict[str, str]  # the ``text`` of the last fallback, and the ``digest`` of the file that it wrote


def keep(settings: Settings, pending: Collection[str] = ()) -> None:
    """Record the file's values, except the ``pending`` ones, which wait for a restart. Raises OSError."""
    path = settings.sources.config
    if path is None:
        return
    record = _record(path)
    untried = {*pending, *(_CERTIFICATE if certificate_error(settings) else ())}
    if _locks_out(settings, record.get("values"), "password_file"):
        untried.add("password_file")
    if not settings.http_listen_tls:
        served_https.record(path, [])
    values = {name: value for name, value in _values(path).items() if name in _RECORDED - untried}
    values |= {name: value for name, value in record.get("values", {}).items() if name in untried}
    if values != record.get("values"):
        _store(path, record | {"values": values})


def ports(path: Path) -> list[Port]:
    """List the recorded listeners, which systemd or the web process may hold even while the broker is down."""
    good = _record(path).get("values", {})
    keys = (*MANAGEMENT_KEYS, *MQTT_KEYS) if good else ()
    return [Port(key, *address) for key in keys for address in _parsed(key, good) or ()]


def left_behind(settings: Settings) -> str:
    """Return an error if a changed ``data_dir`` leaves management without an admin, or else ""."""
    path = settings.sources.config
    if path is None or not _locks_out(settings, _record(path).get("values"), "data_dir"):
        return ""
    return f"data_dir: no admin could log in with {settings.data_dir}: copy the data folder there, or add an admin"


def _locks_out(settings: Settings, good: Values | None, name: str) -> bool:
    """Return whether changing setting ``name`` in the file has left the management API without an admin."""
    path, value = settings.sources.config, getattr(settings, TABLE[name].field)
    if path is None or not good or not (settings.http_listen or settings.http_listen_tls):
        return False
    if value == _parsed(name, good) or value != _parsed(name, _values(path)):  # unchanged, or overridden
        return False
    earlier = dataclasses.replace(settings)
    _take(earlier, good, name, "password_file")
    return not start_check.admins(settings) and bool(start_check.admins(earlier))


def reverted(path: Path | None) -> str:
    """Describe the last fallback to the last good settings. It is reported until the settings file changes again."""
    notice = {} if path is None else _record(path).get("reverted", {})
    return str(notice["text"]) if path is not None and notice and notice["digest"] == _digest(path) else ""


def dismiss(path: Path) -> None:
    """Forget the last fallback. Raises OSError."""
    if "reverted" in (record := _record(path)):
        _store(path, {"values": record.get("values", {})})


def fall_back(sources: SettingsOrigins, cause: str, own: Collection[Port], root: Path = Path("/")) -> str:
    """Undo the changes in the settings file that keep the broker from starting. Return a description of the fallback,
    or "".

    The failed file stays in the history. Nothing is undone while a software update is unconfirmed: the update may be
    the cause, and the version that it rolls back to needs the settings unchanged. Raises SettingsError and OSError.
    """
    path = sources.config
    if path is None or (root / TRIAL).exists() or "values" not in (record := _record(path)):
        return ""
    with settings_lock(path):
        source_files.read(path)  # nothing can be told from a file that is not TOML
        changes = dict(_repairs(sources, _values(path), record["values"], own))
        if not changes:
            return ""
        earlier = reverted(path)
        write(path, planned(path, changes), stamp())
        text = f"the change to {', '.join(changes)} was undone, because the broker could not start: {cause}"
        _store(path, record | {"reverted": {"text": f"{text}; {earlier}".strip("; "), "digest": _digest(path)}})
    return text


def _repairs(sources: SettingsOrigins, now: Values, good: Values, own: Collection[Port]) -> Iterator[tuple[str, Any]]:
    """Yield the settings to change in the file, each with its new value; None removes it.

    ``now`` has the file's values, and ``good`` the recorded ones. ``own`` are the ports that the gateway itself may
    hold. A new MQTT listener that cannot be opened is removed.
    """
    changed = [name for name in TABLE if now.get(name) != good.get(name) and name not in _NEVER_REVERTED]
    try:
        settings = load(sources)
    except SettingsError:
        yield from ((name, good.get(name)) for name in [n for n in changed if not _is_valid(n, now)] or changed)
        return
    found = [
        problem for problem in start_check.problems(settings, own) if not problem.can_pass and problem.key != "tls"
    ]
    if why := left_behind(settings):
        found.append(start_check.Problem("data_dir", why))
    repairs = {problem.key: good.get(problem.key) for problem in found if problem.key in changed}
    for key in MQTT_KEYS:
        failed = {(problem.port.host, problem.port.number) for problem in found if problem.key == key and problem.port}
        failed -= set(_parsed(key, good) or ())
        if left := [text for text in now.get(key, ()) if Addresses().parse([text])[0] in failed]:
            repairs[key] = [text for text in now[key] if text not in left]
    if any(problem.key == "listeners.unix" for problem in found) and now.get("listeners.unix") != good.get(
        "listeners.unix"
    ):
        repairs["listeners.unix"] = None
    if not found:  # the cause is unknown, so undo what this start was the first to read
        repairs = {name: good.get(name) for name in changed if TABLE[name].restart}
    yield from repairs.items()


def for_management(sources: SettingsOrigins) -> Settings:
    """Return the settings with which an admin can reach the gateway, whatever state the file is in.

    Each setting that management needs comes from the file if it is usable, and from the record otherwise.
    """
    path = sources.config
    good = {} if path is None else _record(path).get("values")
    try:
        settings = load(sources)
    except SettingsError:
        if path is None:
            raise
        settings, now = load(dataclasses.replace(sources, config=None)), _values(path)
        settings.sources = sources
        overridden = {*dict(sources.options), *(assignment.partition("=")[0].strip() for assignment in sources.sets)}
        for name in set(_MANAGEMENT) - overridden:
            for values in (good or {}, now):
                if name in values and _is_valid(name, values):
                    _take(settings, values, name)
    if good:
        if (start_check.folder_problem(settings.data_dir) and "data_dir" in good) or left_behind(settings):
            _take(settings, good, "data_dir")
        if _locks_out(settings, good, "password_file"):
            _take(settings, good, "password_file")
        try:
            Passwords(settings.passwords)
        except AuthError:
            _take(settings, good, "password_file")
    return with_usable_certificate(settings)


def with_usable_certificate(settings: Settings) -> Settings:
    """Replace an unusable certificate by the recorded one or the gateway's own. Without one, return ``settings``."""
    path = settings.sources.config
    good = {} if path is None else _record(path).get("values")
    own = settings.data_dir / "ca/issued/gateway"
    for values in (good or {}, {"tls.cert": f"{own}.crt", "tls.key": f"{own}.key"}):
        if certificate_error(settings):
            other = dataclasses.replace(settings)
            _take(other, values, *_CERTIFICATE)
            settings = settings if certificate_error(other) else other
    return settings


def certificate_error(settings: Settings) -> str:
    """Return why the HTTPS listeners cannot use the configured certificate, or ""."""
    if not settings.http_listen_tls:
        return ""
    if settings.tls_cert is None or settings.tls_key is None:
        return "tls.cert and tls.key are not set"
    try:
        server_context(settings.tls_cert, settings.tls_key)
    except TlsError as error:
        return str(error)
    return ""


def _take(settings: Settings, values: Values, *names: str) -> None:
    for name in names:
        setattr(settings, TABLE[name].field, _parsed(name, values))


def _parsed(name: str, values: Values) -> Any:
    try:
        return TABLE[name].kind.parse(values.get(name, TABLE[name].default))
    except ValueError:
        return None


def _is_valid(name: str, values: Values) -> bool:
    try:
        TABLE[name].kind.parse(values.get(name, TABLE[name].default))
    except ValueError:
        return False
    return True


def _values(path: Path) -> Values:
    with contextlib.suppress(SettingsError):
        return source_files.flat(source_files.read(path), TABLE)
    return {}


def _digest(path: Path) -> str:
    with contextlib.suppress(OSError):
        return hashlib.sha256(path.read_bytes()).hexdigest()
    return ""


def _record(path: Path) -> _Record:
    with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):
        found = json.loads(Path(f"{path}.good").read_bytes())
        if found.get("reverted", {}).keys() in (set(), {"text", "digest"}):
            return cast(_Record, {name: dict(part) for name, part in found.items()})
    return {}


def _store(path: Path, record: _Record) -> None:
    replace_durably(Path(f"{path}.good"), json.dumps(record, default=str).encode(), 0o600)
