"""Load the credentials for an engine's servers."""

import base64
import binascii
import re
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, final

lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gateway.broker.net.tls import TlsError, trusting
from gateway.broker.net.tls_files import load_identity
from gateway.broker.services.engine.base.protocol import EngineRefused
from gateway.common.util.text import decode, without_mark

_SEED_BYTES: Final = 32
_PREFIX_BYTES: Final = 2
_SUM_BYTES: Final = 2


class Login(NamedTuple):
    """Credentials for the engine's servers. ``token`` and ``sign`` come from a .creds file; ``sign`` returns the base64
    signature of a challenge.
    """

    user: str = ""
    password: str = ""
    tls: ssl.SSLContext | None = None
    token: str = ""
    sign: Callable[[str], bytes] | None = None


@final
@dataclass(frozen=True, kw_only=True, slots=True)
class Files:
    """Reads the files for each connection, so that renewed credentials take effect."""

    user: str = ""
    password: Path | None = None
    creds: Path | None = None
    tls: bool = False
    ca: Path | None = None
    cert: Path | None = None
    key: Path | None = None

    def __call__(self) -> Login:
        """Read the files and return the login. Raises EngineRefused."""
        with _named("nats.creds", self.creds) as creds:
            token, sign = ("", None) if creds is None else _credentials(decode(creds.read_bytes()))
        with _named("engine_password_file", self.password) as file:
            password = "" if file is None else without_mark(file.read_bytes()).decode().strip()
        return Login(self.user, password, self._tls() if self.tls else None, token, sign)

    def _tls(self) -> ssl.SSLContext:
        with _named("engine_ca", self.ca) as ca:
            context = trusting(ca)
        with _named("engine_cert", self.cert) as cert:
            if cert is not None:
                load_identity(context, cert, self.key)
        return context


@contextmanager
def _named(key: str, path: Path | None) -> Iterator[Path | None]:
    """Add the setting's name to file errors."""
    try:
        yield path
    except UnicodeDecodeError as e:
        raise EngineRefused(f'application_log.{key} = "{path}": not UTF-8 at byte {e.start}') from None
    except (OSError, ValueError, ImportError, TlsError) as e:
        raise EngineRefused(f'application_log.{key} = "{path}": {getattr(e, "strerror", None) or e}') from e


def _credentials(text: str) -> tuple[str, Callable[[str], bytes]]:
    """Return the token of a NATS .creds file, and a signer for its Ed25519 seed. Raises ValueError."""
    token = _between(text, "NATS USER JWT")
    seed = _between(text, "USER NKEY SEED")
    try:
        raw = base64.b32decode(seed + "=" * (-len(seed) % 8))
    except binascii.Error:
        raw = b""
    if len(raw) != _PREFIX_BYTES + _SEED_BYTES + _SUM_BYTES:
        raise ValueError("invalid seed: expected a NATS .creds file")
    key = Ed25519PrivateKey.from_private_bytes(raw[_PREFIX_BYTES:-_SUM_BYTES])
    return token, lambda challenge: base64.b64encode(key.sign(challenge.encode()))


def _between(text: str, name: str) -> str:
    found = re.search(rf"-BEGIN {name}-+\s+(\S+)\s+-+END ", text)
    if found is None:
        raise ValueError(f"{name} is missing: expected a NATS .creds file")
    return found[1]
