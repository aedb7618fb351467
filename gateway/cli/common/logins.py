"""Saved logins: for each gateway, a JSON file with its address and token, and its CA certificate."""

import json
import os
import re
from pathlib import Path
from typing import Final

import typer

from gateway.cli.common.remote import Remote
from gateway.common.errors import UsageError
from gateway.common.util.files import stage

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
_FIELDS: Final = {"host": str, "port": int, "authorization": str, "server_name": str, "mqtt_port": int}


def folder() -> Path:
    return Path(typer.get_app_dir("forebay")) / "gateways"


def names() -> list[str]:
    return sorted(path.stem for path in folder().glob("*.json"))


def check_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        raise UsageError(f"{name!r}: expected a gateway name of 1 to 100 letters, digits and . _ -")


def load(name: str) -> Remote:
    """Load a saved login. Raises UsageError."""
    check_name(name)
    path = folder() / f"{name}.json"
    try:
        values = json.loads(path.read_bytes())
        if not all(type(values[field]) is kind for field, kind in _FIELDS.items()):
            raise ValueError
    except FileNotFoundError:
        saved = ", ".join(names()) or "none"
        raise UsageError(f"--gateway {name}: no such login (saved: {saved}); run forebay login HOST") from None
    except ValueError, KeyError, TypeError:
        raise UsageError(f"{path}: is damaged; run forebay login again") from None
    return Remote(**{field: values[field] for field in _FIELDS}, ca=path.with_suffix(".crt"), name=name)


def save(remote: Remote) -> None:
    """Save a login under its name, with a copy of its CA file, readable only by this user."""
    assert remote.ca is not None
    folder().mkdir(0o700, parents=True, exist_ok=True)
    values = json.dumps({field: getattr(remote, field) for field in _FIELDS}, indent=2).encode()
    for suffix, data in ((".crt", remote.ca.read_bytes()), (".json", values)):
        path = folder() / f"{remote.name}{suffix}"
        os.replace(stage(path, data, 0o600), path)


def delete(name: str) -> None:
    for suffix in (".json", ".crt"):
        (folder() / f"{name}{suffix}").unlink(missing_ok=True)
