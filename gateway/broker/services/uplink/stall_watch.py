"""Decide from an uplink's health whether its connection has stalled, and say why."""

import secrets
from typing import Final, final

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink import state_machine
from gateway.broker.services.uplink.health import Health
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.uplink_log import UplinkLog
from gateway.common.base.uplink_config import (
    Activity,
)
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.status import failures

# The first heartbeat follows its SUBSCRIBE at once, and some brokers, such as aedes, handle the heartbeat first.
REPEAT_MS: Final = 3000


@final
class StallWatch:
    """Samples ``health``, and sets ``stalled`` after too long without progress at the current address
    (``stuck_here_ms``). It also sends the heartbeats, which show a stall while no messages are ``waiting``.
    """

    def __init__(self, site: Site, log: UplinkLog, now: int) -> None:
        self.health = Health(now)
        self.stalled = False
        self._port = site.turn.router.port(UplinkPort)
        self._log = log
        self._place = ("", "")  # the address and IP address of the last connection
        self._nonce = secrets.token_hex(4)  # distinguishes our heartbeats from a previous process's
        self._beats = 0

    def connected(self, link: Link, now: int) -> None:
        place = (link.login.remote, link.ip)
        self.health.connected(place != self._place)
        self._place = place
        link.beat_at = now if link.login.beat_topic else state_machine.FAR
        link.repeat_at = now + REPEAT_MS

    def beat_if_due(self, row: UplinkRow, link: Link, now: int) -> None:
        if now >= link.repeat_at:
            link.repeat_at = state_machine.FAR
            if link.beat_missing and not link.forwards and now < link.beat_at:
                self._send_beat(row, now)
        if now < link.beat_at:
            return
        self._beats += 1
        link.beat_at = now + row.heartbeat_ms if row.heartbeat_ms else state_machine.FAR
        sent = self._send_beat(row, now)
        # mosquitto and Forebay never send a bridge its own messages
        link.beat_missing |= sent and (link.forwards or not link.login.bridge)

    def _send_beat(self, row: UplinkRow, now: int) -> bool:
        return self._port.beat(row.name, f"{self._nonce} {self._beats}".encode(), now)

    def on_beat(self, link: Link, payload: bytes) -> None:
        """Handle a message on the heartbeat topic."""
        if payload.decode("ascii", "replace").partition(" ")[0] != self._nonce:
            return
        if not link.forwards or (self.stalled and not self.health.waiting):
            self._log.info(f"forwarding, heartbeat OK from {link.remote}")
        link.forwards, link.beat_missing = True, False

    def observe(self, row: UplinkRow, link: Link | None, activity: Activity, paused: bool, now: int) -> None:
        """Take a sample, and log the beginning of a stall."""
        health = self.health
        traffic = link.held.traffic() if link is not None else None
        health.observe(now, activity, traffic, link is not None and link.beat_missing, paused)
        if health.moved_at == now:
            self._port.bytes_moved(row.name, now)
        was_stalled, self.stalled = self.stalled, health.stuck_here_ms >= self._patience_ms(row)
        if link is not None and self.stalled and not was_stalled:
            reason = self.describe(row, link)
            self._log.remember(reason, failures.UNKNOWN)
            idle = link.beat_missing and not health.waiting
            what = "accepts messages but does not forward them" if idle else "makes no progress"
            self._log.warn(f"{link.remote} {what}: {reason}")

    def describe(self, row: UplinkRow, link: Link) -> str:
        """Say what a stalled connection is waiting for."""
        if self.health.waiting:
            return f"no message was accepted for {self.health.stuck_here_ms // 1000} s"
        if link.beat_missing:
            return f"heartbeat {self._beats} did not come back within {row.heartbeat_ms / 1000:g} s"
        return "no answer since the CONNACK"

    def _patience_ms(self, row: UplinkRow) -> int:
        """Return the time without progress after which a connection has stalled."""
        patience_ms = row.heartbeat_ms or 1000 * row.keep_alive_s
        return max(patience_ms, row.ack_timeout_ms) if self.health.waiting else patience_ms
