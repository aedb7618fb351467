"""SSH for root, which is on only while the card has a public key."""

import base64
import hashlib
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.appliance.provisioning.network import CardError
from gateway.common.util.files import replace_durably

KEYS_FILE: Final = "authorized_keys"  # on the card
ACTIVE_KEYS: Final = Path("/run/forebay-ssh/authorized_keys")  # forebay-ssh.service starts only if this exists
_KEY: Final = re.compile(r"((?:sk-)?(?:ssh|ecdsa)-[\w.@-]+)\s+([A-Za-z0-9+/]+={0,2})(?:\s.*)?")


class SshKeyError(CardError):
    """Invalid SSH keys. ``reason`` is the message without the name of the card entry."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"ssh_keys: {reason}")
        self.reason = reason


def parse_keys(value: object) -> tuple[str, ...]:
    """Accept a list of OpenSSH public keys, or the text of a file with one per line. Raises SshKeyError."""
    lines = value.splitlines() if isinstance(value, str) else value
    if not isinstance(lines, list) or not all(isinstance(line, str) for line in lines):
        raise SshKeyError('expected a list such as ["ssh-ed25519 AAAA..."]')
    if any("PRIVATE KEY" in line or "PuTTY-User-Key-File" in line for line in lines):
        raise SshKeyError("this is a private key: remove it from the boot partition, and use the .pub file")
    return tuple(_key(line.strip()) for line in lines if line.strip() and not line.lstrip().startswith("#"))


def _key(line: str) -> str:
    if found := _KEY.fullmatch(line):
        kind, body = found.groups()
        # the key's data begins with its type
        if len(body) % 4 == 0 and base64.b64decode(body)[4:].startswith(kind.encode()):
            return f"{kind} {body}"
    raise SshKeyError('expected an OpenSSH public key on one line, such as "ssh-ed25519 AAAA..."')


def fingerprint(key: str) -> str:
    """Return the fingerprint of a parsed key, as sshd logs it."""
    digest = hashlib.sha256(base64.b64decode(key.split()[1])).digest()
    return "SHA256:" + base64.b64encode(digest).decode().rstrip("=")


def enable(keys: Sequence[str], path: Path = ACTIVE_KEYS) -> None:
    """Allow these keys until the next boot. Raises OSError."""
    if keys:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_durably(path, "".join(f"{key}\n" for key in keys).encode(), 0o600)
