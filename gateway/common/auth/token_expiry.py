"""Tell when the gateway's tokens for other services expire: JWTs, as in NATS credentials, and Azure's SAS."""

import base64
import contextlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.common.auth.certificates import WARN_S
from gateway.common.auth.trust import WARN_SHARE, Trust
from gateway.common.settings.table import Settings
from gateway.common.util.pem import NEVER
from gateway.common.util.text import without_mark

_SAS: Final = re.compile(r"SharedAccessSignature (?:\S*&)?se=(\d+)")
_JWT: Final = re.compile(r"\beyJ[\w-]+\.([\w-]+)\.")
_FILE_BYTES_MAX: Final = 65_536


def secrets_of(settings: Settings) -> dict[str, str | Path]:
    """Return the secrets that may be tokens, or their files, by setting name."""
    secrets: dict[str, str | Path | None] = {}
    for uplink in settings.uplink:
        secrets[f"uplink.{uplink.name}.password"] = uplink.password
        secrets[f"uplink.{uplink.name}.password_file"] = uplink.password_file
    if settings.application_log_engine == "nats":
        secrets["application_log.nats.creds"] = settings.application_log_nats_creds
    return {name: secret for name, secret in secrets.items() if secret}


def of_settings(settings: Settings) -> Iterator[tuple[str, Trust]]:
    """Yield the setting and the validity of each token that expires."""
    for name, secret in secrets_of(settings).items():
        if isinstance(secret, Path):
            if validity := _of_file(secret):
                yield name, validity
        elif end := _end_of(secret):
            yield name, Trust(end)


def _of_file(path: Path) -> Trust | None:
    """A token that another program keeps renewing warns only in the last part of its life."""
    try:
        status = path.stat()
        if not path.is_file() or status.st_size > _FILE_BYTES_MAX:
            return None
        end = _end_of(without_mark(path.read_bytes()).decode(errors="replace"))
    except OSError:
        return None
    if not end:
        return None
    return Trust(end, min(WARN_S, (end - int(status.st_mtime)) // WARN_SHARE))


def _end_of(secret: str) -> int:
    """Return UTC seconds, or 0 if it is no token or never expires."""
    with contextlib.suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
        if found := _SAS.search(secret):
            return min(int(found[1]), NEVER)
        if found := _JWT.search(secret):
            claims = json.loads(base64.urlsafe_b64decode(found[1] + "=="))
            return int(min(claims["exp"], NEVER))
    return 0
