"""Convert mosquitto's password and ACL files to settings. Listeners that differ from the first one become
authentication realms.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final, TypedDict, final

from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.passwords import is_hash, is_name
from gateway.common.base.acl import ANONYMOUS
from gateway.common.base.topics import check_filter, overlap
from gateway.manage.imports.mosquitto_access import Listener, Setter, refuse
from gateway.manage.imports.mosquitto_file import AclLine, Line, located, read_acl, text_of

STAYS_IN_USE: Final = "stays in use: the gateway must be able to read it"
_ALL_FOR_ANONYMOUS: Final = [{"allow": "readwrite", "topic": "#", "username": ANONYMOUS}]
_NO_RULES: Final = [{"deny": "readwrite", "topic": "#"}]
_TRUSTED: Final = (
    "as in mosquitto, a client can state any user name and gets that user's rules, because there is no password file"
)

type Rules = list[dict[str, str]]


class _Realm(TypedDict, total=False):
    name: str
    listeners: list[str]
    password_file: str
    check_passwords: bool
    certificate_user: str
    acl: list[dict[str, str]]


@final
class UserConversion:
    """Converts the listeners' users. ``listeners`` already carry their security options. Methods raise
    ImportFileError.
    """

    def __init__(self, folder: Path, listeners: Sequence[Listener], setter: Setter, remarks: list[str]) -> None:
        self._folder = folder
        self._listeners = listeners
        self._set = setter
        self._remarks = remarks
        self._passwords: list[Path] = []
        self._acls: dict[Path, Rules] = {}

    def convert(self) -> None:
        by_password = [other for other in self._listeners if self._password_file(other)]
        main = by_password[0] if by_password else self._listeners[0]
        if by_password:
            self._set("password_file", str(self._password_file(main)), main.given["password_file"])
        if rules := self._rules(main):
            self._set("acl", rules, main.given["acl_file"])
        elif open_listener := next(filter(_is_open_to_network, self._listeners), None):
            self._set("acl", _ALL_FOR_ANONYMOUS, open_listener.given["allow_anonymous"])
        realms: list[tuple[_Realm, list[Listener]]] = []
        for listener in self._listeners:
            if "acl_file" in listener.given:
                self._set("acl_wide_subscriptions", True, listener.given["acl_file"])
            if options := self._differences(listener, main):
                if all(options != known for known, _ in realms):
                    realms.append((options, []))
                next(members for known, members in realms if known == options).append(listener)
        if realms:
            rows = [_row(options, members) for options, members in realms]
            self._set("realm", rows, Line("listeners", "listener", "with their own users or rules"))

    def _differences(self, listener: Listener, main: Listener) -> _Realm:
        """Return the realm settings in which this listener differs from the main listener, if any."""
        options: _Realm = {}
        path, rules = self._password_file(listener), self._rules(listener)
        if path is not None and path != self._password_file(main):
            options["password_file"] = str(path)
        elif path is None and not listener.names_by_certificate:
            trusts = listener.is_on("allow_anonymous") and any("username" in r or "%u" in r["topic"] for r in rules)
            if trusts:
                self._remark(listener.given["acl_file"], _TRUSTED)
            if trusts or self._password_file(main) is not None:
                options["check_passwords"] = False
        first_mutual = next((other for other in self._listeners if other.needs_certificate), listener)
        if listener.needs_certificate and listener.names_by_certificate != first_mutual.names_by_certificate:
            options["certificate_user"] = "cn" if listener.names_by_certificate else "off"
        if rules != self._rules(main):
            options["acl"] = _ALL_FOR_ANONYMOUS if _is_open_to_network(listener) else rules
        return options

    def _password_file(self, listener: Listener) -> Path | None:
        line = listener.given.get("password_file")
        if line is None or listener.names_by_certificate:
            return None
        path = located(self._folder, line.value)
        if path not in self._passwords:
            self._passwords.append(path)
            _check_passwords(path, line)
            self._remark(line, f"{path} {STAYS_IN_USE}")
        return path

    def _rules(self, listener: Listener) -> Rules:
        """Return the listener's ACL; an empty one allows everything."""
        line = listener.given.get("acl_file")
        if line is None:
            return []
        path = located(self._folder, line.value)
        if path not in self._acls:
            given = read_acl(text_of(path, line), path.name)
            self._acls[path] = [row for rule in given if (row := self._rule(rule, given))] or _NO_RULES
        if listener.is_on("use_username_as_clientid") and any("%c" in row["topic"] for row in self._acls[path]):
            refuse(listener.given["use_username_as_clientid"], "clients choose their ids, so replace %c by %u")
        return self._acls[path]

    def _rule(self, rule: AclLine, given: list[AclLine]) -> dict[str, str] | None:
        line = Line(rule.where, "pattern" if rule.pattern else "topic", rule.topic)
        if not check_filter(rule.topic, 0):
            raise ImportFileError(f"{rule.where}: {line.key} {rule.topic}: expected a topic filter")
        if rule.user is not None and ("*" in rule.user or "?" in rule.user):
            refuse(line, f"in the user name {rule.user}, * and ? would be wildcards")
        if rule.topic.startswith("$share/") or (not rule.pattern and ("%u" in rule.topic or "%c" in rule.topic)):
            if rule.access == "deny":
                refuse(line, "a rule cannot name $share, or %u and %c as literal text")
            self._remark(line, "not imported: a rule cannot name $share, or %u and %c as literal text")
            return None
        if rule.pattern and rule.access == "deny" and not self._needs_denial(rule, line, given):
            return None
        row = {"deny": "readwrite"} if rule.access == "deny" else {"allow": rule.access}
        row["topic"] = rule.topic
        if rule.user is not None:
            row["username"] = rule.user
        elif not rule.pattern:
            row["role"] = ANONYMOUS
        return row

    def _needs_denial(self, denial: AclLine, line: Line, given: list[AclLine]) -> bool:
        """Tell whether a deny pattern must be imported. mosquitto tries topic lines first, so the pattern only
        restricts other patterns.
        """
        allowing = [rule for rule in given if rule.access != "deny" and overlap(_widest(rule), _widest(denial))]
        if all(rule.pattern for rule in allowing):
            return True
        if any(rule.pattern for rule in allowing):
            self._remark(line, "differs: this denial also overrides the topic lines that allow the same topics")
            return True
        self._remark(line, "not imported: it has no effect in mosquitto, where topic lines override patterns")
        return False

    def _remark(self, line: Line, text: str) -> None:
        remark = f"{line.where}: {line.key}: {text}"
        if remark not in self._remarks:
            self._remarks.append(remark)


def _check_passwords(path: Path, line: Line) -> None:
    """Refuse the password entries that mosquitto and Forebay read differently, since the file is used unchanged."""
    first: dict[str, int] = {}
    for number, entry in enumerate(map(str.rstrip, text_of(path, line).split("\n")), 1):
        if not entry or entry.lstrip().startswith("#"):
            continue
        name, _, hashed = entry.partition(":")
        where = f"{path} line {number}"
        if not is_hash(hashed):
            refuse(line, f"{where}: expected NAME:HASH; hash plain passwords with mosquitto_passwd -U")
        if name != name.strip() or not is_name(name):
            refuse(line, f"{where}: expected a printable user name without spaces around it")
        if first.setdefault(name, number) != number:
            refuse(line, f"{where}: {name} is also in line {first[name]}; keep only the line with the current password")


def _widest(rule: AclLine) -> str:
    """Return a filter that covers all topics a rule can match. A user name or client id may contain slashes, so it
    becomes #.
    """
    levels = rule.topic.split("/")
    named = [at for at, level in enumerate(levels) if rule.pattern and ("%u" in level or "%c" in level)]
    return "/".join([*levels[: named[0]], "#"]) if named else rule.topic


def _is_open_to_network(listener: Listener) -> bool:
    """Tell whether anybody on the network may do everything there. Without a rule, they would be devices here."""
    is_local = listener.port == "0" or listener.host in ("localhost", "127.0.0.1", "::1")
    return listener.admits_anonymous and "acl_file" not in listener.given and not is_local


def _row(options: _Realm, members: list[Listener]) -> _Realm:
    addresses = [address for member in members for address in (["unix"] if member.port == "0" else member.addresses)]
    host = "".join(character for character in members[0].host if character.isascii() and character.isalnum())[:40]
    name = "unix" if members[0].port == "0" else "-".join(filter(None, ("port", members[0].port, host)))
    return {"name": name, "listeners": addresses, **options}
