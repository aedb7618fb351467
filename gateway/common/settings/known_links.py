"""How a PostgreSQL output has connected to each of its servers, so that it never falls back to something weaker.

The record is a file in the data folder. It is kept by the output's address, so a changed address begins anew.
"""

import contextlib
import json
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.util.files import PRIVATE, make_folder, replace_durably

# The methods of a login, the strongest first. The names are those of libpq's option require_auth.
SCRAM: Final = "scram-sha-256"
MD5: Final = "md5"
PLAIN: Final = "password"
METHODS: Final = (SCRAM, MD5, PLAIN)
LINKS_MAX: Final = 50


class KnownLink(NamedTuple):
    is_encrypted: bool
    method: str  # "" if the server has asked for no password


def link_file(data_dir: Path, output_name: str) -> Path:
    return data_dir / "outputs" / f"{output_name}.links"


def key_of(url: str, host: str, port: int) -> str:
    return f"{host}:{port} {url}"


def known_links(file: Path | None) -> dict[str, KnownLink] | None:
    """Return None if the output has never connected. A damaged record grants nothing, like an empty one."""
    try:
        return None if file is None else {key: KnownLink(*link) for key, link in json.loads(file.read_bytes()).items()}
    except FileNotFoundError:
        return None
    except OSError, ValueError, TypeError, AttributeError:
        return {}


def note_link(file: Path, key: str, link: KnownLink) -> None:
    """A disk that cannot be written must not stop the output."""
    links = known_links(file) or {}
    if links.get(key) != link:
        latest = list((links | {key: link}).items())[-LINKS_MAX:]
        with contextlib.suppress(OSError):
            make_folder(file.parent, PRIVATE)
            replace_durably(file, json.dumps(dict(latest)).encode(), 0o600)
