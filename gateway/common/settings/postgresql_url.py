"""Read the address of a PostgreSQL output, which may list several servers."""

import re
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from gateway.common.settings.known_links import METHODS

VERIFYING_MODES: Final = ("require", "verify-ca", "verify-full")  # without ``libpq_url``, each of them verifies fully
_URL: Final = re.compile(r"(?i:postgres(?:ql)?)://(?:([^:/?#]*)@)?([^/?#@]+)(?:/([^?#]*))?(?:\?([^#]*))?#?")
_OPTIONS: Final = {
    "sslmode": ("disable", "allow", "prefer", *VERIFYING_MODES),
    "require_auth": METHODS,
    "target_session_attrs": ("read-write", "primary"),  # an output chooses such a server anyway
}


class PostgresqlUrl(NamedTuple):
    user: str
    servers: list[tuple[str, int]]
    database: str
    options: dict[str, str]


def parse_postgresql_url(text: str) -> PostgresqlUrl:
    """Raises ValueError, also for a password."""
    found = _URL.fullmatch(text)
    if found is None or re.search(r"\s", text):
        raise ValueError
    user, hosts, database, query = found.groups("")
    options = parse_qsl(query, strict_parsing=True, keep_blank_values=True)
    if "," in user + database or any(value not in _OPTIONS.get(key, ()) for key, value in options):
        raise ValueError
    servers = []
    for host in hosts.split(","):
        server = urlsplit(f"//{host}")
        if not server.hostname or server.port == 0:
            raise ValueError
        servers.append((unquote(server.hostname), server.port or 5432))
    return PostgresqlUrl(unquote(user), servers, unquote(database), dict(options))
