"""One request to the root service, and the system that it acts on."""

import dataclasses
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, final

from gateway.appliance.provisioning.effects import Places
from gateway.common.installation.privileged import PrivilegedError, UnavailableError
from gateway.common.installation.slots import BOOT_ENV

GRACE_S: Final = 2.0  # for the caller to answer its own client before it is cut off
_KINDS: Final[dict[type, str]] = {str: "a string", bool: "true or false", dict: "a table"}


@final
@dataclasses.dataclass(frozen=True, slots=True)
class System:
    """The system that the root service acts on. Its paths come from the unit file, never from a caller. ``own`` holds a
    flashed gateway's host settings. In a container, ``supervisor`` is the socket of the process that replaces systemd.
    """

    root: Path
    config: Path
    data_dir: Path
    own: Path
    grace_s: float = GRACE_S
    supervisor: Path | None = None

    @property
    def is_appliance(self) -> bool:
        return (self.root / BOOT_ENV).exists()

    @property
    def state_dir(self) -> Path:
        return self.root / "var/lib/forebay-root"

    @property
    def places(self) -> Places:
        return Places(self.root / "settings", self.own, self.config, self.data_dir)

    def require_appliance(self) -> None:
        if not self.is_appliance:
            raise UnavailableError("this needs a flashed gateway: on other systems, use the host's own tools")


@final
@dataclasses.dataclass(slots=True)
class Call:
    """One request.

    ``afterwards`` runs once the caller has its result; ``resources`` stay open until it has finished.
    """

    system: System
    arguments: Mapping[str, Any]
    descriptor: int | None
    progress: Callable[[int, str], None]
    resources: ExitStack
    afterwards: Callable[[], None] | None = None

    def value[T](self, name: str, kind: type[T]) -> T:
        found = self.arguments.get(name)
        if not isinstance(found, kind):
            raise PrivilegedError(f"{name}: expected {_KINDS[kind]}")
        return found

    def number(self, name: str, low: int, high: int) -> int:
        found = self.arguments.get(name)
        if type(found) is not int or not low <= found <= high:
            raise PrivilegedError(f"{name}: expected a whole number from {low} to {high}")
        return found

    def has(self, name: str) -> bool:
        return self.arguments.get(name) is not None
