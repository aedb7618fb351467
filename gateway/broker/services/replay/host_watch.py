"""The control connection of a Sparkplug uplink: it finds a broker, and tracks the primary host's STATE on that broker.

The nodes connect only while the control connection is up, so an outage costs one connection attempt at a time.
"""

import asyncio
import random
import ssl
from collections.abc import Callable
from typing import Final, final

from gateway.broker.services.base import Context
from gateway.broker.services.replay.host_view import HostView
from gateway.broker.services.replay.link import Link, LinkError
from gateway.broker.services.uplink.connect import DialError, OpenConnection, TlsFileWatch, dial, tls_context
from gateway.broker.services.uplink.core_config import falls_back, password_of
from gateway.broker.services.uplink.state_machine import STEADY_MS, pause_ms
from gateway.common.settings.groups.replay import SparkplugRow
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.mqtt.packets import V5, V311, Connect, Properties, Will
from sparkplug import state
from sparkplug.topic import build_state

HOST_WAIT_MS: Final = 30_000  # wait for a STATE before the next address is tried
OFFLINE_WAIT_MS: Final = 5000  # the same after an offline STATE, once every address was tried; until then, no wait
REFUSAL_ROUNDS: Final = 10  # the backoff after a refusal: the longest one


def view_of(sparkplug: SparkplugRow) -> HostView:
    host = sparkplug.primary_host
    return HostView(build_state(host, legacy=sparkplug.legacy_state) if host else "")


@final
class HostWatch:
    """Tracks the primary host for ``Upstream``, which calls ``tick`` periodically. Times are monotonic ms.

    It calls ``on_lost(host_lost)`` when all sessions must end; the argument is False if only the link has failed. It
    calls ``on_found(away_ms)`` when the host is available after a period in which its state was unknown. It calls
    ``on_seen(time)`` only with a time at which the host is proven to have been online, since that lets messages be
    deleted.
    """

    def __init__(
        self,
        context: Context,
        row: UplinkRow,
        sparkplug: SparkplugRow,
        client_id: str,
        on_lost: Callable[[bool], None],
        on_found: Callable[[int], None],
        on_seen: Callable[[int], None],
    ) -> None:
        self.host = view_of(sparkplug)
        self.link: Link | None = None
        self.error = ""
        self.client_id = client_id
        self._context, self._row, self._sparkplug = context, row, sparkplug
        self._on_lost, self._on_found, self._on_seen = on_lost, on_found, on_seen
        self._address_index = 0  # the index of the uplink's address that is in use
        self._without_mqtt_5: set[int] = set()  # the indexes of the addresses that have refused it
        self._tls: ssl.SSLContext | None = None
        self._files = TlsFileWatch((row.ca, row.cert, row.key))
        self._host_session: tuple[int, state.State | None] | None = (
            None  # the address index and STATE of the host's session
        )
        self._seen_at = self._waiting_since = context.turn.now()
        self._is_available = False  # ``on_found`` was called, and ``on_lost`` not since
        self._moving = False  # the connection was closed to try the next address
        self._moves = 0  # address changes since the host was last online
        self._task = asyncio.get_running_loop().create_task(self._run())

    @property
    def available(self) -> bool:
        return self._is_available

    @property
    def address(self) -> str:
        return str(self._row.addresses[self._address_index])

    @property
    def version(self) -> int:
        """The MQTT version of all connections to the current address."""
        return V311 if self._address_index in self._without_mqtt_5 else self._row.version

    async def dial(self) -> OpenConnection:
        """Connect to the current broker. All connections share one TLS context, to save RAM. Raises DialError."""
        remote = self._row.addresses[self._address_index]
        if remote.tls and (self._files.changed() or self._tls is None):
            self._tls = None
            self._tls = tls_context(self._row, remote)
        return await dial(self._row, remote, shared=self._tls)

    def connect_packet(self, suffix: str, will: Will | None) -> Connect:
        """Build the CONNECT packet with this client id suffix and will. Raises DialError."""
        row = self._row
        user, password = (row.user, password_of(row)) if row.user else (None, None)
        properties = Properties() if self.version == V5 else None
        return Connect(
            self.version,
            f"{self.client_id}:{suffix}",
            clean_start=True,
            keep_alive=row.keep_alive_s,
            username=user,
            password=password,
            will=will,
            properties=properties,
        )

    def tick(self) -> None:
        """Ping the broker, and try the next address if the host does not come online at this one."""
        link, now = self.link, self._context.turn.now()
        if link is None:
            return
        if now - link.pinged_at >= min(link.keep_alive_ms // 2, max(self._sparkplug.replay_window_ms // 4, 250)):
            link.ping(self._on_pong)
        link.check()
        wait_ms = OFFLINE_WAIT_MS if self._moves >= len(self._row.addresses) else 0
        if not self.host.online and now - self._waiting_since >= (wait_ms if self.host.offline else HOST_WAIT_MS):
            self.try_next_address(f"the primary host {self._sparkplug.primary_host} is not online there")

    def try_next_address(self, why: str) -> bool:
        """Go to the next address; return False if there is no other.

        [tck-id-operational-behavior-primary-application-state-with-multiple-servers-walk]
        """
        if len(self._row.addresses) < 2:
            return False
        if self.link is not None and not self._moving:
            self._moving = True
            self._moves += 1
            self.link.abort(why)
        return True

    def close(self) -> None:
        self._task.cancel()
        self._is_available = False
        if self.link is not None:
            self.link.disconnect()
            self.link = None

    async def _run(self) -> None:
        """Connect again and again, going through the addresses with a growing pause."""
        failures = 0
        while True:
            began, lasting = self._context.turn.now(), False
            try:
                error = await self._watch()
                failures = 0 if self.host.online and self._context.turn.now() - began >= STEADY_MS else failures + 1
            except (DialError, LinkError) as e:
                if isinstance(e, LinkError) and falls_back(self._row, e.code):
                    self._without_mqtt_5.add(self._address_index)
                    continue
                error, failures = str(e), failures + 1
                lasting = e.refused if isinstance(e, DialError) else e.lasting
            except Exception as e:  # a bug must not stop the retries
                self._context.log.defect(f"uplink {self._row.name}", e)
                error, failures = type(e).__name__, failures + 1
            self._end(host_lost=False)
            if (text := f"{self.address}: {error}") != self.error:
                self._context.log.noise(f"sparkplug {self._row.name}", f"uplink {self._row.name}: Sparkplug: {text}")
            self.error, count = text, len(self._row.addresses)
            moving, self._moving = self._moving, False
            if failures or moving:
                self._address_index, self._tls = (self._address_index + 1) % count, None
            if moving:
                failures = 0
                continue
            if failures % count:  # the pause grows only once every address was tried
                rounds = 1
            elif lasting:
                rounds = REFUSAL_ROUNDS
            else:
                rounds = failures // count
            await asyncio.sleep(pause_ms(rounds, random.random()) / 1000)

    async def _watch(self) -> str:
        """Run one connection, and return why it ended."""
        connect = self.connect_packet("state", None)
        self.host = view_of(self._sparkplug)
        connection = await self.dial()
        link = Link(self.version, self._context.turn.now, self._on_message)
        try:
            if await link.open(connection, connect, [self.host.topic] if self.host.topic else []):
                raise LinkError(f"the subscription to {self.host.topic} is refused", lasting=True)
            self.link, self.error, self._waiting_since = link, "", self._context.turn.now()
            self._report_if_available()
            return await asyncio.shield(link.closed)
        finally:
            self.link = None
            link.abort("closed by this gateway")

    def _on_message(self, topic: str, payload: bytes, retained: bool) -> None:
        if topic not in (self.host.topic, self.host.topic.replace(".", "/")):
            return
        if topic != self.host.topic:
            self.host.ignore_renamed(topic)
        elif self.host.update(payload):
            self._context.log.info(f"uplink {self._row.name}: the primary host's session has ended")
            self._waiting_since = self._context.turn.now()
            self._end(host_lost=True)
        if self.host.ignored:
            self._context.log.noise(
                f"state {self._row.name}", f"uplink {self._row.name}: {self.host.ignored}", "warning"
            )
        self._report_if_available()

    def _report_if_available(self) -> None:
        """Report that the host is available, if it has just become so. If its session is another, end ours first."""
        if self._is_available or self.link is None or not self.host.online:
            return
        now, session = self._context.turn.now(), (self._address_index, self.host.state)
        anonymous = self._sparkplug.legacy_state or (self.host.state and self.host.state.timestamp) is None
        if session != self._host_session or anonymous:  # a 2.2 STATE does not identify a session
            self._on_lost(True)
        self._host_session, self._is_available, self._moves = session, True, 0
        self._context.log.info(f"uplink {self._row.name}: forwarding Sparkplug nodes to {self.address}")
        self._on_found(now - self._seen_at)
        self._seen_at = now

    def _end(self, host_lost: bool) -> None:
        if self._is_available:
            self._is_available = False
            self._on_lost(host_lost)

    def _on_pong(self, sent_at: int) -> None:
        """An offline STATE would have arrived before this PINGRESP, so the host was online when the ping was sent."""
        if self._is_available and not self.host.in_doubt and sent_at >= self._seen_at:
            self._seen_at = sent_at
            self._on_seen(sent_at)
