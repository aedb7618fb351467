"""The systemd units that run only on the active box."""

from pathlib import Path
from typing import Final

from gateway.appliance.service_install import SERVICE, SOCKET
from gateway.appliance.systemd import run
from gateway.common.installation.pair import ROOT, RUNTIME, SERVING

FAILURE: Final = ROOT / RUNTIME / "failure"  # why the broker has failed
_TARGET: Final = "forebay-active.target"
_DROP_INS: Final = Path("/run/systemd/system")
_ON_VOLUME: Final = (
    SOCKET,
    SERVICE,
    "forebay-backup.service",
    "forebay-firewall.path",
    "forebay-smart.service",
    "forebay-syslog.service",
    "forebay-syslog-restart.path",
    "forebay-trim.service",
)
_ONLY_WHILE_SERVING: Final = f"[Unit]\nConditionPathExists=/{SERVING}\n"
_OF_BROKER: Final = f"""
[Service]
CPUWeight=500
ExecStopPost=+/bin/sh -c '[ $$SERVICE_RESULT = success ] || echo "the broker ended ($$SERVICE_RESULT)" >{FAILURE}'
"""


def hold_back() -> None:
    """Keep them from starting at boot. This takes effect with systemd's next reload."""
    for unit in _ON_VOLUME:
        drop_in = _DROP_INS / f"{unit}.d" / "pair.conf"
        drop_in.parent.mkdir(parents=True, exist_ok=True)
        drop_in.write_text(_ONLY_WHILE_SERVING + (_OF_BROKER if unit == SERVICE else ""))


def start() -> None:
    FAILURE.unlink(missing_ok=True)
    (ROOT / SERVING).touch()
    run("systemctl", "start", "--no-block", _TARGET)


def stop() -> None:
    (ROOT / SERVING).unlink(missing_ok=True)
    run("systemctl", "stop", _TARGET, *_ON_VOLUME, "forebay-root.service")


def take_failure() -> str:
    """Return why the broker has failed since the last call, or ""."""
    try:
        reason = FAILURE.read_text().strip()
    except FileNotFoundError:
        return ""
    if reason:  # or it is being written
        FAILURE.unlink()
    return reason
