"""The systemd units that run only on the active box."""

from pathlib import Path
from typing import Final

from gateway.appliance.service_install import SERVICE, SOCKET
from gateway.appliance.systemd import run
from gateway.common.installation.pair import FAILURE, ROOT, RUNTIME, SERVING
from gateway.common.system.sd_daemon import EXIT_RESTART
from gateway.common.util.files import text_or_empty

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
)
# DRBD would overwrite all free space on a disk that cannot discard, and copy it to one that was absent.
_NEVER: Final = ("forebay-trim.service", "fstrim.service")
_ENDED_ON_PURPOSE: Final = f'[ $$SERVICE_RESULT = success ] || [ "$$EXIT_STATUS" = {EXIT_RESTART} ]'
_OF_BROKER: Final = f"""
[Service]
CPUWeight=500
ExecStopPost=+/bin/sh -c '{_ENDED_ON_PURPOSE} || echo "the broker ended ($$SERVICE_RESULT)" >/{FAILURE}'
"""


def hold_back() -> None:
    """Keep them from starting at boot. This takes effect with systemd's next reload."""
    texts = dict.fromkeys(_ON_VOLUME, f"[Unit]\nConditionPathExists=/{SERVING}\n")
    texts |= dict.fromkeys(_NEVER, f"[Unit]\nConditionPathExists=!/{RUNTIME}\n")
    texts[SERVICE] += _OF_BROKER
    for unit, text in texts.items():
        drop_in = _DROP_INS / f"{unit}.d" / "pair.conf"
        drop_in.parent.mkdir(parents=True, exist_ok=True)
        drop_in.write_text(text)


def start() -> None:
    (ROOT / FAILURE).unlink(missing_ok=True)
    (ROOT / SERVING).touch()
    # The path unit starts early in a boot, and still watches the file that the volume now hides.
    run("systemctl", "restart", "--no-block", _TARGET, "forebay-firewall.path")


def stop() -> None:
    (ROOT / SERVING).unlink(missing_ok=True)
    # During a shutdown, the order of units would make the socket wait for the end of the caller.
    run("systemctl", "stop", "--job-mode=ignore-dependencies", _TARGET, *_ON_VOLUME, "forebay-root.service")


def take_failure() -> str:
    """Return why the broker has failed since the last call, or ""."""
    reason = text_or_empty(ROOT / FAILURE)
    if reason:  # or it is being written
        (ROOT / FAILURE).unlink()
    return reason
