"""Reboot, restart the gateway service, record why the service cannot start, and set the clock."""

import contextlib
import fcntl
import os
import socket
import struct
import time
from functools import partial
from pathlib import Path
from typing import Final

from gateway.appliance import systemd
from gateway.appliance.fat_mount import writable
from gateway.appliance.provisioning import applying
from gateway.appliance.provisioning.boot_steps import HELD
from gateway.appliance.provisioning.effects import hold_listeners
from gateway.appliance.root_service.call import Call, System
from gateway.appliance.service_install import SERVICE, SOCKET
from gateway.common.installation import pair
from gateway.common.installation.privileged import PrivilegedError
from gateway.common.settings.table import SettingsError
from gateway.common.system.clock import SET_MARK

_EARLIEST_MS: Final = 1_767_225_600_000  # 2026
_LATEST_MS: Final = 4_102_444_800_000  # 2100
_RTC_SET_TIME: Final = 0x4024700A
_SAVED_CLOCK: Final = "var/lib/systemd/timesync/clock"  # at boot, systemd advances the clock to its mtime
_WAS_SET: Final = (SET_MARK, "var/lib/forebay-root/time-set")  # the image's keep-time then serves NTP


def reboot(call: Call) -> None:
    call.system.require_appliance()
    call.afterwards = systemd.reboot


def restart(call: Call) -> None:
    call.afterwards = partial(restart_gateway, call.system)


def stop_gateway(system: System, held: contextlib.ExitStack) -> None:
    """Stop the service until ``restart_gateway`` was called and ``held`` is closed."""
    if system.supervisor is None:
        systemd.run("systemctl", "stop", SOCKET, SERVICE)  # the socket too, or a client would start the service
    else:
        sock = held.enter_context(socket.socket(socket.AF_UNIX))  # the supervisor waits until it is closed
        sock.connect(str(system.supervisor))
        if not sock.recv(1):
            raise OSError("the container is stopping")


def restart_gateway(system: System) -> None:
    """Restart the service. On a flashed gateway, also update systemd's socket unit if the listeners have changed."""
    if system.supervisor is not None:
        with contextlib.ExitStack() as stopped:
            return stop_gateway(system, stopped)
    held = system.root / HELD.relative_to("/")
    try:
        with contextlib.suppress(SettingsError):  # the broker reports them
            if system.is_appliance and hold_listeners(system.places, held):
                systemd.run("systemctl", "stop", SERVICE, SOCKET)
                systemd.run("systemctl", "daemon-reload")
    finally:
        systemd.run("systemctl", "restart", SERVICE)


def note_start_error(call: Call) -> None:
    call.system.require_appliance()
    card, cause = call.system.places.fat, call.value("cause", str)
    if cause and pair.is_member(call.system.root):
        pair.note_failure(f"the broker cannot start: {cause}", call.system.root)
    applying.note_start_error(card, partial(writable, card), cause)


def set_time(call: Call) -> None:
    call.system.require_appliance()
    try:
        seconds = call.number("time_ms", _EARLIEST_MS, _LATEST_MS) / 1000
    except PrivilegedError:
        raise PrivilegedError("expected a time between the years 2026 and 2100") from None
    time.clock_settime(time.CLOCK_REALTIME, seconds)
    save_time(call.system.root)


def save_time(root: Path) -> None:
    """Mark the clock as valid, and keep it for the next boot."""
    for name in (_SAVED_CLOCK, *_WAS_SET):
        with contextlib.suppress(OSError):
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).touch()
    with contextlib.suppress(OSError), (root / "dev/rtc0").open("rb") as rtc:  # many boards have none
        now = time.gmtime()
        fields = (now.tm_sec, now.tm_min, now.tm_hour, now.tm_mday, now.tm_mon - 1, now.tm_year - 1900, 0, 0, 0)
        fcntl.ioctl(rtc, _RTC_SET_TIME, struct.pack("9i", *fields))
    os.sync()
