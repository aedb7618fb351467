"""Plan and run the installation of the systemd service.

The units in ``systemd/`` assume /opt/forebay; their paths are rewritten for any other prefix.
"""

import dataclasses
import os
import re
import socket
import stat
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, final

from gateway.common.settings.ports import displaced, ports_of
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.common.util.files import replace, set_owner
lazy from gateway.common.settings.file import read as read_settings

_PACKAGED: Final = Path(__file__).with_name("units")  # the wheel's copy of systemd/
FOLDER: Final = _PACKAGED if _PACKAGED.is_dir() else Path(__file__).resolve().parents[2] / "systemd"
PREFIX: Final = "/opt/forebay"
CONFIG: Final = "/etc/forebay/forebay.toml"
DATA_DIR: Final = "/var/lib/forebay"
USER: Final = "forebay"
SERVICE: Final = "forebay.service"
SOCKET: Final = "forebay.socket"
TRIM: Final = "forebay-trim.timer"  # trims the data disk
BACKUP: Final = "forebay-backup.timer"
SMART: Final = "forebay-smart.timer"  # reads the data disk's wear level
ROOT_SOCKET: Final = "forebay-root.socket"  # for the operations that need root
UNITS: Final = (
    SERVICE,
    SOCKET,
    "forebay-trim.service",
    TRIM,
    "forebay-smart.service",
    SMART,
    "forebay-backup.service",
    BACKUP,
    "forebay-root.service",
    ROOT_SOCKET,
)
ENABLED: Final = (SOCKET, ROOT_SOCKET, SERVICE, TRIM, SMART)  # the backup timer is opt-in
OWN: Final = Path("etc/systemd/system")
PACKAGED: Final = (Path("usr/lib/systemd/system"), Path("lib/systemd/system"))  # where a Debian package has the units
LISTENERS: Final = OWN / "forebay.socket.d" / "listen.conf"
SYSUSERS: Final = Path("etc/sysusers.d/forebay.conf")
TMPFILES: Final = Path("etc/tmpfiles.d/forebay.conf")
HOMES: Final = ("/home", "/root", "/run/user")  # hidden by the sandbox


class ServiceError(Exception):
    """The service cannot be installed or removed."""


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Write:
    """A step that writes a missing or outdated file."""

    path: Path
    text: str
    mode: int = 0o644
    user: str = ""

    def __str__(self) -> str:
        return f"write {self.path}"


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Remove:
    path: Path

    def __str__(self) -> str:
        return f"remove {self.path}"


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Run:
    command: tuple[str, ...]

    def __str__(self) -> str:
        return " ".join(self.command)


type Step = Write | Remove | Run


@final
class Machine:
    """The target system: "/" for this machine, or the root directory of an offline system."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root
        self.runs = root == Path("/")  # this is the running system, whose units can be started and stopped

    def at(self, path: str | Path) -> Path:
        return self.root / str(path).lstrip("/")

    def packaged(self) -> bool:
        """Return whether a Debian package provides the units."""
        return any(self.at(folder / SERVICE).exists() for folder in PACKAGED)

    def systemctl(self, *words: str) -> Run:
        return self.tool("systemctl", *words)

    def tool(self, name: str, *words: str) -> Run:
        return Run((name, *(() if self.runs else (f"--root={self.root}",)), *words))

    def has_user(self) -> bool:
        lines = _read(self.at("etc/passwd")).splitlines()
        return any(line.startswith(USER + ":") for line in lines)

    def asks(self, *words: str) -> str:
        """Return systemctl's output, whatever its exit status."""
        done = subprocess.run(self.systemctl(*words).command, capture_output=True, text=True, check=False)
        return done.stdout.strip()

    def check(self) -> None:
        """Raise ServiceError if installation is impossible."""
        if self.runs and not Path("/run/systemd/system").is_dir():
            raise ServiceError("systemd is not running: forebay service needs it (or --root DIR)")
        if os.geteuid() != 0:
            raise ServiceError("this command requires root: try again with sudo")


def install(machine: Machine, prefix: Path, base: Path, config: Path) -> Iterator[Step]:
    """Return the remaining installation steps, in order. Raises ServiceError and SettingsError.

    ``prefix`` is the Python environment, and ``base`` the prefix of its interpreter.
    """
    settings = _settings(machine, config)
    data_dir = settings.data_dir if settings is not None else Path(DATA_DIR)
    _check(prefix, config, data_dir)
    packaged = machine.packaged()
    texts = {LISTENERS: listening(settings)}
    if not packaged:
        texts |= {OWN / name: unit(name, prefix, base, config, data_dir) for name in UNITS}
        texts |= {SYSUSERS: _text("sysusers.d/forebay.conf"), TMPFILES: _placed("tmpfiles.d/forebay.conf", data_dir)}
    changed = [Write(machine.at(path), text) for path, text in texts.items() if _read(machine.at(path)) != text]
    yield from changed
    made_user = not packaged and (not machine.has_user() or _among(changed, SYSUSERS))
    if made_user:
        yield machine.tool("systemd-sysusers", SYSUSERS.name)
    if made_user or _among(changed, TMPFILES):
        yield machine.tool("systemd-tmpfiles", "--create", TMPFILES.name)
    if settings is None:
        yield Write(machine.at(config), f'data_dir = "{data_dir}"\n', 0o640, USER)
    elif _is_only_for_root(machine.at(config)):  # as after forebay init, while the service had no account
        yield Write(machine.at(config), read_settings(machine.at(config)), 0o640, USER)
    yield from _set_going(machine, changed, packaged)


def ignored_paths(machine: Machine, config: Path) -> Iterator[str]:
    """Yield a warning for each path that the installed service will not use."""
    settings = _settings(machine, config)
    data_dir = settings.data_dir if settings is not None else Path(DATA_DIR)
    for path in (config, data_dir):
        if path.is_relative_to("/tmp") or path.is_relative_to("/var/tmp"):
            yield f"the service has its own temporary folders, so it cannot see {path}: choose another place"
    if not machine.packaged():
        return
    overrides = [machine.at(OWN / SERVICE), *machine.at(OWN / f"{SERVICE}.d").glob("*.conf")]
    overridden = "\n".join(map(_read, overrides))
    if config != Path(CONFIG) and str(config) not in overridden:
        yield f"the Debian package's service reads {CONFIG}, not {config}: move the settings there"
    writable = [DATA_DIR]
    for paths in re.findall(r"^ReadWritePaths *=(.*)", overridden, re.MULTILINE):
        writable += (path.strip('"').lstrip("-+") for path in paths.split())
    if data_dir.is_absolute() and not any(map(data_dir.is_relative_to, writable)):
        yield (
            f"the Debian package's service cannot write to {data_dir}: keep data_dir at {DATA_DIR} and mount the disk "
            f"there, or give the folder to the user {USER} and add ReadWritePaths={data_dir} "
            f"with systemctl edit {SERVICE}"
        )


def _set_going(machine: Machine, changed: list[Write], packaged: bool) -> Iterator[Step]:
    """Yield the steps that enable the units, and start or restart them."""
    if changed and machine.runs:
        yield machine.systemctl("daemon-reload")
    off = [name for name in ENABLED if machine.asks("is-enabled", name) != "enabled"]
    if off and not packaged:  # packaged units are left to the package and the administrator
        yield machine.systemctl("enable", *off)
    if not machine.runs:
        return
    active = [name for name in ENABLED if machine.asks("is-active", name) == "active"]
    wanted = active if packaged else list(ENABLED)
    # systemd binds new addresses only after the old ones are closed
    if _among(changed, LISTENERS) and SOCKET in active:
        yield machine.systemctl("stop", SERVICE, SOCKET)
        active = [name for name in active if name not in (SERVICE, SOCKET)]
    if changed and SERVICE in active:
        yield machine.systemctl("restart", SERVICE)
    still = [name for name in wanted if name not in active]
    if still:
        yield machine.systemctl("start", *still)


def uninstall(machine: Machine) -> Iterator[Step]:
    """Return the steps that remove the units. Data, settings and the user remain. Raises ServiceError."""
    if machine.packaged():
        raise ServiceError("Forebay was installed as a Debian package: use apt remove forebay")
    there = [machine.at(path) for path in (*(OWN / name for name in UNITS), LISTENERS, SYSUSERS, TMPFILES)]
    there = [path for path in there if path.exists()]
    if not there:
        return
    units = [name for name in UNITS if machine.at(OWN / name).exists()]
    if units:
        yield machine.systemctl("disable", *(("--now",) if machine.runs else ()), *units)
    for path in there:
        yield Remove(path)
    if machine.runs:
        yield machine.systemctl("daemon-reload")


def do(step: Step) -> None:
    """Run one step. Raises ServiceError."""
    try:
        if isinstance(step, Write):
            _write(step)
        elif isinstance(step, Remove):
            step.path.unlink(missing_ok=True)
            folder = step.path.parent
            is_of_drop_ins = folder.suffix == ".d" and folder.name.startswith("forebay.")
            if is_of_drop_ins and not any(folder.iterdir()):  # the owner may have added one
                folder.rmdir()
        else:
            done = subprocess.run(step.command, capture_output=True, text=True, check=False)
            if done.returncode:
                lines = (done.stderr or done.stdout).strip().splitlines() or [f"exit status {done.returncode}"]
                raise ServiceError(f"{step}: {lines[-1]}")
    except OSError as error:
        raise ServiceError(f"{step}: {error.strerror or error}") from error


def unit(name: str, prefix: Path, base: Path, config: Path, data_dir: Path) -> str:
    """Return the unit file with this installation's paths."""
    text = _placed(name, data_dir).replace(CONFIG, str(config)).replace(PREFIX, str(prefix))
    if str(config.parent) != str(Path(CONFIG).parent):
        text = text.replace(f"ReadWritePaths={Path(CONFIG).parent}", f"ReadWritePaths={config.parent}")
    if data_dir != Path(DATA_DIR):
        text = re.sub(r"StateDirectory=.*\nStateDirectoryMode=.*\n", f"ReadWritePaths={data_dir}\n", text)
    hidden = [str(path) for path in dict.fromkeys((prefix, base)) if _hidden(path)]
    if hidden:
        shown = f"ProtectHome=tmpfs\nBindReadOnlyPaths={' '.join(hidden)}"
        text = text.replace("ProtectHome=yes", shown)
    return text


def listening(settings: Settings | None) -> str:
    """Return the systemd socket drop-in for the configured listeners. The broker itself binds listeners on port 0."""
    lines = ["[Socket]", "ListenStream="]
    settings = settings if settings is not None else Settings()
    closed = displaced(settings)  # a management listener has these ports
    for port in ports_of(settings):
        if port.is_management or not port.number or port in closed:
            continue
        try:
            found = socket.getaddrinfo(port.host or None, port.number, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        except OSError:
            continue  # the broker reports it at start-up
        for _, _, _, _, address in found:
            lines.append(f"ListenStream={port._replace(host=str(address[0]))}")
    return "\n".join(dict.fromkeys(lines)) + "\n"


def held(shown: str) -> list[str]:
    """Return the addresses that the socket unit listens on, from the output of ``systemctl show -p Listen``."""
    return re.findall(r"(\S+) \(Stream\)", shown.replace("Listen=", ""))


def _settings(machine: Machine, config: Path) -> Settings | None:
    place = machine.at(config)
    return load(SettingsOrigins(place), {}) if place.exists() else None  # without this process's environment


def _is_only_for_root(file: Path) -> bool:
    found = file.stat()
    return found.st_uid == 0 and not found.st_mode & (stat.S_IRGRP | stat.S_IROTH)


def _check(prefix: Path, config: Path, data_dir: Path) -> None:
    if not (prefix / "bin" / "forebay").exists():
        raise ServiceError(f"{prefix}/bin/forebay: expected an environment that Forebay is installed in")
    if not data_dir.is_absolute():
        raise ServiceError(f'{config}: data_dir = "{data_dir}": expected an absolute path for a service')
    for path in (config, data_dir):
        if _hidden(path):
            raise ServiceError(f"{path}: expected a place outside {', '.join(HOMES)}, which the service cannot see")


def _hidden(path: Path) -> bool:
    return any(path.is_relative_to(home) for home in HOMES)


def _text(name: str) -> str:
    return (FOLDER / name).read_text(encoding="utf-8")


def _placed(name: str, data_dir: Path) -> str:
    return _text(name).replace(DATA_DIR, str(data_dir))


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def _among(writes: Iterable[Write], path: Path) -> bool:
    return any(write.path.parts[-len(path.parts) :] == path.parts for write in writes)


def _write(step: Write) -> None:
    step.path.parent.mkdir(parents=True, exist_ok=True)
    replace(step.path, step.text.encode(), step.mode)
    if step.user:
        set_owner(step.path, *_owner(step))


def _owner(step: Write) -> tuple[int, int]:
    """Look up the user's IDs on the target system."""
    for folder in step.path.parents:
        users = folder / "etc" / "passwd"
        if users.exists():
            for line in users.read_text(encoding="utf-8", errors="replace").splitlines():
                name, _, uid, gid, *_ = line.split(":")
                if name == step.user:
                    return int(uid), int(gid)
            break
    raise ServiceError(f"{step}: there is no user {step.user}")
