"""Persistent uplink state: the gateway ID, paused uplinks, remote subscriptions and central gateways."""

import asyncio
import contextlib
import json
import secrets
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.services.uplink.centrals import Central
from gateway.common.util.files import replace_durably
from gateway.common.util.threads import in_thread

FILE: Final = "uplinks.json"  # in the data folder
_ID_BYTES: Final = 6


class UsedSession(NamedTuple):
    """A remote session that has had incoming rules."""

    scheme: str
    host: str
    port: int
    path: str
    client_id: str
    fingerprint: str  # of its credentials
    filters: list[str]
    visits: int = 0  # since it has left the settings

    @property
    def place(self) -> str:
        return f"{self.host}:{self.port}"


def stored_id(folder: Path) -> str:
    """Return the gateway ID without changing anything, "" if there is none."""
    try:
        return str(json.loads((folder / FILE).read_bytes())["id"])
    except OSError, ValueError, KeyError, TypeError, RecursionError:
        return ""


@final
class SavedState:
    """The persistent uplink state. ``note`` is a warning if the file could not be used; an unreadable file is moved
    aside.

    The gateway ID never changes, because it is part of remote client IDs and marks forwarded messages.
    Changes take effect at once, and ``save`` puts them on disk.
    """

    def __init__(self, folder: Path) -> None:
        self.note = ""
        self.paused: set[str] = set()
        self.gateway_id = ""
        self.centrals: dict[str, Central] = {}  # by the uplinks that have ever connected
        self._asked: dict[str, list[str]] = {}  # uplink and broker -> possible remote subscriptions
        self._client_ids: dict[str, str] = {}  # by uplink; a key of ``_asked`` ends with any other client id
        self._used: dict[str, list[UsedSession]] = {}  # by uplink
        self._path = folder / FILE
        self._unsaved = False
        self._writing = asyncio.Lock()
        self._read()
        if not self.gateway_id:
            self.gateway_id = secrets.token_hex(_ID_BYTES)
            self._unsaved = True

    def pause(self, name: str, paused: bool) -> None:
        if (name in self.paused) != paused:
            self.paused ^= {name}
            self._unsaved = True

    def set_central(self, name: str, central: Central | None) -> None:
        self._unsaved |= central != self.centrals.pop(name, None)
        if central is not None:
            self.centrals[name] = central

    def rename(self, old: str, new: str) -> None:
        self.set_central(new, self.centrals.pop(old, None))
        self.pause(new, old in self.paused)
        self.pause(old, False)
        self._asked = {
            new + key.removeprefix(old) if key.startswith(f"{old} ") else key: filters
            for key, filters in self._asked.items()
        }
        self._client_ids[new] = self._client_ids.pop(old, "")
        self.set_used(new, self._used.pop(old, []))
        self._unsaved = True

    def set_client_id(self, name: str, client_id: str) -> None:
        """Record an uplink's client id. The subscriptions of its previous client id move to the keys "BROKER
        CLIENT_ID".
        """
        before = self._client_ids.get(name) or client_id
        moved = {key: self._asked.pop(f"{name} {key}") for key in self.remotes(name)} if before != client_id else {}
        for key, filters in moved.items():
            place, _, owner = key.partition(" ")
            self._asked[f"{name} {place}" + ("" if owner == client_id else f" {owner or before}")] = filters
        self._unsaved |= bool(moved)
        self._client_ids[name] = client_id

    def used(self, name: str) -> list[UsedSession]:
        return self._used.get(name, [])

    def set_used(self, name: str, sessions: list[UsedSession]) -> None:
        self._unsaved |= sessions != self.used(name)
        self._used = {key: some for key, some in (self._used | {name: sessions}).items() if some}

    def asked(self, name: str, remote: str) -> set[str]:
        """The filters that this uplink's session on the given remote broker might be subscribed to."""
        return set(self._asked.get(f"{name} {remote}", ()))

    def remotes(self, name: str) -> list[str]:
        """The remote brokers on which this uplink might have subscriptions."""
        return [key.removeprefix(f"{name} ") for key in self._asked if key.startswith(f"{name} ")]

    def ask(self, name: str, remote: str, filters: set[str]) -> None:
        """Record the filters that the remote session might be subscribed to."""
        if self.asked(name, remote) != filters:
            self._asked[f"{name} {remote}"] = sorted(filters)
            self._asked = {key: some for key, some in self._asked.items() if some}
            self._unsaved = True

    async def save(self) -> None:
        """Return when all earlier changes are on disk. Raises OSError."""
        await asyncio.shield(self._save())  # a cancelled caller must not let two writes overlap

    async def _save(self) -> None:
        async with self._writing:
            if not self._unsaved:
                return
            self._unsaved = False
            used = {name: [self._client_ids.get(name, ""), sessions] for name, sessions in self._used.items()}
            state = {"id": self.gateway_id, "paused": sorted(self.paused), "asked": self._asked, "used": used}
            data = json.dumps(state | {"centrals": self.centrals}).encode()
            try:
                await in_thread(lambda: replace_durably(self._path, data))
            except OSError:
                self._unsaved = True
                raise

    def _read(self) -> None:
        try:
            found = json.loads(self._path.read_bytes())
            name, paused = found["id"], found["paused"]
            if not (isinstance(name, str) and 0 < len(name) <= 64 and name.isalnum() and name.isascii()):
                raise ValueError("id")
            if not isinstance(paused, list):
                raise ValueError("paused")
        except FileNotFoundError:
            return
        except (OSError, ValueError, KeyError, TypeError, RecursionError) as e:
            aside = self._path.with_suffix(".bad")
            self.note = f"{self._path}: cannot be read ({type(e).__name__}: {e}), set aside as {aside.name}"
            with contextlib.suppress(OSError):  # the next write reports the error
                self._path.replace(aside)
            return
        self.gateway_id = name
        self.paused = {name for name in paused if isinstance(name, str)}
        asked = found.get("asked")
        for key, filters in asked.items() if isinstance(asked, dict) else ():
            if isinstance(filters, list):
                self._asked[key] = [filter for filter in filters if isinstance(filter, str)]
        with contextlib.suppress(AttributeError, TypeError, ValueError):  # then the next connections tell them again
            for uplink, (has_admitted, host_topic, series) in found.get("centrals", {}).items():
                self.centrals[uplink] = Central(bool(has_admitted), str(host_topic), str(series))
        with contextlib.suppress(AttributeError, TypeError, ValueError):  # then they are reported, but not visited
            for uplink, (client_id, rows) in found.get("used", {}).items():
                self._used[uplink] = [_session_of(*row) for row in rows]
                self._client_ids[uplink] = str(client_id)


def _session_of(
    scheme: str, host: str, port: int, path: str, client_id: str, fingerprint: str, filters: list[str], visits: int
) -> UsedSession:
    """Parse a stored session row. Raises TypeError or ValueError if it is damaged."""
    texts = [str(filter) for filter in filters]
    return UsedSession(
        str(scheme), str(host), int(port), str(path), str(client_id), str(fingerprint), texts, int(visits)
    )
