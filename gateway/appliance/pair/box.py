"""This box, as the supervisor observes and changes it. The actions block, and raise OSError."""

import contextlib
import os
import socket
import sys
import time
from functools import partial
from pathlib import Path
from typing import Final

from gateway.appliance import systemd
from gateway.appliance.fat_mount import writable
from gateway.appliance.pair import channel, drbd, memory, partition, rescue, stores, trial, units, updating, volume
from gateway.appliance.pair.heartbeat import Heartbeat
from gateway.appliance.pair.link import ends_of
from gateway.appliance.pair.rules import Disk, Mirror
from gateway.appliance.provisioning import applying, boot_steps, firewall, pair_section
from gateway.appliance.provisioning.boot_steps import PLACES
from gateway.appliance.provisioning.effects import hold_listeners
from gateway.appliance.provisioning.pair_section import PairSection
from gateway.appliance.root_service import network, power
from gateway.appliance.root_service.call import System
from gateway.common.auth.renewal import machine_names
from gateway.common.installation import broker_state
from gateway.common.installation.facts import Facts
from gateway.common.installation.pair import ROOT
from gateway.common.settings.file import stamp
from gateway.common.settings.table import SettingsError
from gateway.common.system import clock
from gateway.common.system.addresses import has_cable, ipv4_of
from gateway.common.system.impersonate import as_owner_of
from gateway.common.util.files import remove_durably

_HUNG_S: Final = 60.0  # without a completed request; an SD card can pause for many seconds
_SKEW_MS: Final = 2000


def say(line: str) -> None:
    print(f"forebay: pair: {line}", file=sys.stderr, flush=True)


class Box:
    def __init__(self, section: PairSection, facts: Facts) -> None:
        self.section = section
        self.ends = ends_of(section)
        self.root = ROOT
        self.folder = PLACES.own / pair_section.FOLDER
        self._facts = facts
        self._partition = partition.device_of(facts)
        self._partition_bytes = self._volume_bytes = 0
        self._progress: int | None = None
        self._progress_at = 0.0

    def open(self) -> None:
        drbd.load()
        try:
            partition.add(self._facts)
            self._partition_bytes = partition.size_of(self._partition)
            if self._facts.is_writable and (self.folder / memory.BLANK).exists():
                drbd.erase(self._partition)
                remove_durably(self.folder / memory.BLANK)
            drbd.up(self._partition)
        except OSError as error:  # the status shows a failed disk
            say(str(error))

    def close(self) -> None:
        self._release()
        with contextlib.suppress(OSError):  # a failure would turn a power-off into a reset
            drbd.down()

    # Observations

    def mirror(self) -> Mirror:
        return drbd.read()

    def copied_percent(self) -> int:
        return drbd.copied_percent()

    def volume_bytes(self) -> int:
        self._volume_bytes = self._volume_bytes or partition.size_of(drbd.DEVICE)
        return self._volume_bytes

    def partition_bytes(self) -> int:
        return self._partition_bytes

    def has_cable(self) -> bool:
        """keepalived also needs an address of the box's own on the port."""
        port = self.section.interface[0]
        return has_cable(port) and bool(ipv4_of(port))

    def has_volume_errors(self) -> bool:
        return volume.has_errors()

    def broker_answers(self) -> bool:
        return broker_state.read(self.root) == broker_state.READY

    def take_failure(self) -> str:
        return units.take_failure()

    def defect(self) -> str:
        """Return what makes this box the worse one to serve, or ""."""
        if not self._facts.is_writable:
            return f"its data partition is {self._facts.data_state}"
        return next((f"{port} has no cable" for port in self.section.interface[1:] if not has_cable(port)), "")

    def is_disk_hung(self, now: float) -> bool:
        progress = partition.progress_of(Path(self._facts.disk))
        if progress is None or progress != self._progress:
            self._progress, self._progress_at = progress, now
        return now - self._progress_at > _HUNG_S

    def has_valid_clock(self) -> bool:
        return clock.SYNCHRONISED.exists() or clock.was_set()

    # Actions

    def follow_clock(self, active: Heartbeat) -> bool:
        """Without a time server, take the active box's time, which is the only one that the owner can set.

        Return whether this box has just got a valid time.
        """
        if clock.SYNCHRONISED.exists() or (clock.was_set() and not active.clock_is_valid):
            return False
        differs = abs(active.clock_ms - time.time_ns() // 1_000_000) > _SKEW_MS
        with contextlib.suppress(OSError):
            if differs:
                time.clock_settime(time.CLOCK_REALTIME, active.clock_ms / 1000)
            if active.clock_is_valid and (differs or not clock.was_set()):
                (self.root / clock.SET_MARK).touch()
                return True
        return False

    def save_clock(self) -> None:
        power.save_time(self.root)

    def join(self) -> None:
        """The other box has the gateway already, so this card must not change it."""
        try:
            applying.skip_gateway(PLACES)
        except OSError as error:
            say(str(error))

    def create_volume(self) -> str:
        if drbd.read().disk == Disk.PARTIAL:
            drbd.declare_equal()
        try:
            drbd.promote(self.ends)
            return volume.create()
        finally:
            self._release()

    def connect(self, discard: bool = False) -> None:
        drbd.connect(self.ends, discard)

    def disconnect(self) -> None:
        drbd.disconnect(self.ends)

    def erase(self) -> None:
        drbd.down()
        drbd.reset_metadata(self._partition)
        drbd.up(self._partition)

    def start(self, in_doubt: bool, peer_hostname: str) -> None:
        drbd.promote(self.ends)
        volume.mount()
        volume.bind()
        boot_steps.give_all()  # another release may number its users differently
        with as_owner_of(PLACES.data):
            rescue.remove_copy(PLACES)
            if in_doubt:
                stores.note_doubt(PLACES.data)
        self._provision(peer_hostname)
        units.start()

    def _provision(self, peer_hostname: str) -> None:
        """Do the boot steps that need the gateway's settings. With both names, the certificate outlasts a switch."""
        hosts = machine_names(peer_hostname or socket.gethostname(), ())
        card = partial(writable, PLACES.fat)
        for error in applying.apply(PLACES, card, clock.read_clocks().wall_ms, stamp(), hosts=hosts).errors:
            say(error)
        firewall.refresh(ROOT)
        with contextlib.suppress(SettingsError):  # the broker reports them
            if hold_listeners(PLACES, boot_steps.HELD):
                systemd.run("systemctl", "daemon-reload")

    def stop(self) -> None:
        try:
            units.stop()
        except OSError as error:  # what counts is that the volume is free
            say(str(error))
        self._release()
        with contextlib.suppress(OSError):  # nobody can confirm a change of this box's network any more
            network.revert(System(ROOT, PLACES.settings, PLACES.data, PLACES.own))

    def rescue(self, equal_at_ms: int) -> None:
        try:
            with rescue.announcing_failure(self.ends, equal_at_ms):
                drbd.promote(self.ends)
                volume.mount()
            say(f"the active box has queued {rescue.send(self.ends, volume.DATA, equal_at_ms)} messages of this disk")
        finally:
            self._release()

    def answer(self, accepted: socket.socket, is_active: bool) -> None:
        os.nice(10)  # the gateway comes first
        as_active: dict[str, channel.Handler] = {rescue.VERB: partial(rescue.receive, PLACES), trial.VERB: trial.answer}
        channel.answer(accepted, self.ends, as_active if is_active else updating.STANDBY_HANDLERS)

    def reboot(self, reason: str) -> None:
        """Reset the box without a shutdown, which a failed disk would block."""
        say(f"rebooting: {reason}")
        trigger = Path("/proc/sysrq-trigger")
        time.sleep(1)  # for the log
        trigger.write_text("s")
        time.sleep(1)
        trigger.write_text("b")

    def _release(self) -> None:
        try:
            volume.unmount()
            drbd.demote()
        except OSError as error:
            self.reboot(f"the volume cannot be released: {error}")
