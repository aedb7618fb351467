"""Run one upstream connection of one edge node, with its own will and bdSeq.

``Upstream`` creates it, and calls ``serve`` and ``tick``. It subscribes to commands before the NBIRTH, and starts only
when this connection has seen the host online. If the host does not retain its STATE, the view of the control
connection counts instead.

Data is sent at QoS 0 and confirmed by a ping, one at a time, since the node remembers only one offset for it. Unless
the final ping was answered, the end of the connection rewinds the node, so that its next session repeats what may be
lost.
"""

import asyncio
from typing import Final, Protocol, final

from gateway.broker.services.base import Context
from gateway.broker.services.replay.host_watch import HostWatch, view_of
from gateway.broker.services.replay.link import Link, LinkError
from gateway.broker.services.replay.pump import Pump
from gateway.broker.services.uplink.connect import DialError
from gateway.common.settings.groups.replay import SparkplugRow
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.mqtt.packets import Will
from sparkplug._replay.live_feed import LIVE_MS
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.outbound_session import node_death
from sparkplug._republish.device_names import own_device
from sparkplug.topic import topic_of

CONFIRM_MS: Final = 1000  # interval between confirmations of live data
BUFFER_BYTES_MAX: Final = 262_144  # unsent; beyond it, live data becomes backlog
STATE_WAIT_MS: Final = 3000  # after subscribing, for a retained STATE
STORE_WAIT_S: Final = 2.0  # longest wait for the bdSeq to be stored


class SessionOwner(Protocol):
    """The interface that a session needs from its uplink. ``upstream.Upstream`` implements it."""

    pump: Pump
    context: Context
    row: UplinkRow
    sparkplug: SparkplugRow
    connect_slots: asyncio.Semaphore

    @property
    def watch(self) -> HostWatch: ...

    def ping_ms(self, link: Link) -> int: ...

    def confirmed(self, round_trip_ms: int) -> None: ...

    def command(self, node: NodeReplay, topic: str, payload: bytes, age_ms: int | None) -> None: ...

    def ended(self, session: EdgeSession, error: str) -> None: ...


@final
class EdgeSession:
    """One edge node's upstream session. It runs from its creation until ``SessionOwner.ended`` is called."""

    def __init__(self, upstream: SessionOwner, node: NodeReplay, bd_seq: int) -> None:
        self.node = node
        self.bd_seq = bd_seq
        self.link = Link(upstream.watch.version, upstream.context.turn.now, self._on_message)
        self.began_at = upstream.context.turn.now()
        self.history_bytes = 0  # sent and not confirmed
        self._upstream = upstream
        self._host = view_of(upstream.sparkplug)  # the STATE as this connection has seen it
        self._subscribed = False
        self._subscribed_at = 0
        self._started = False  # the node's Sparkplug session has begun on this connection
        self._is_finishing = False  # the session has ended in order, and waits for the last confirmation
        self._awaits_confirmation = False  # a ping for a confirmation is unanswered
        self._confirm_at = 0
        self._sent_history = node.sender.sent_history  # as of the last write
        self._bytes_being_confirmed = 0  # the part of ``history_bytes`` whose confirmation is awaited
        self._task = asyncio.get_running_loop().create_task(self._run())

    def serve(self, cache_is_current: bool) -> None:
        """Send the node's output, and start or finish its session when that is due."""
        node, link, context = self.node, self.link, self._upstream.context
        if self._is_finishing or not self._subscribed or link.closed.done():
            return
        if not self._started:
            if not (cache_is_current and self._host.online):
                return
            self._started = True
            size_limits = [limit for limit in (link.max_bytes, self._upstream.row.max_payload) if limit]
            node.start(self.bd_seq, context.utc(), max_bytes=min(size_limits, default=0))
        if link.buffered > BUFFER_BYTES_MAX or (link.waiting_ms or 0) > LIVE_MS:
            node.suspend()
        elif cache_is_current:
            node.advance(context.utc())
        if out := node.drain():
            size = link.publish(out)
            if node.sender.sent_history != self._sent_history:
                self._sent_history = node.sender.sent_history
                self.history_bytes += size
        if node.finished:
            self._finish()
        elif not self._awaits_confirmation and (
            self.history_bytes or (node.unconfirmed and context.turn.now() >= self._confirm_at)
        ):
            self._request_confirmation()

    def tick(self) -> None:
        link = self.link
        if self._subscribed:
            if self._upstream.context.turn.now() - link.pinged_at >= self._upstream.ping_ms(link):
                link.ping()
            link.check()
            if self._host.state is None and self._upstream.context.turn.now() - self._subscribed_at >= STATE_WAIT_MS:
                self._host.state = self._upstream.watch.host.state

    def close(self, host_lost: bool) -> None:
        """Publish the node's death and disconnect.

        The next session resends any messages that the host may have missed.
        """
        born = self.node.end() if self._started and not self._is_finishing else False
        if born:
            self.link.publish_death(*node_death(self.node.id, self.bd_seq, self._upstream.context.utc()))
        self.link.disconnect(born or self._is_finishing)
        self._task.cancel()
        self.node.rewind(host_lost)
        self._upstream.ended(self, "")

    async def _run(self) -> None:
        upstream = self._upstream
        try:
            async with upstream.connect_slots:
                await self._open()
            upstream.pump.wake(self.node)
            error = await asyncio.shield(self.link.closed)
        except (DialError, LinkError) as e:
            error = str(e)
        except Exception as e:  # a bug must not stop the retries
            upstream.context.log.defect(f"uplink {upstream.row.name}: {self.node.id}", e)
            error = type(e).__name__
        self.link.abort(error)
        if self._is_finishing and not self._awaits_confirmation:
            error = ""
        else:
            self.node.rewind(host_lost=False)
        upstream.ended(self, error)

    async def _open(self) -> None:
        """Wait briefly for the bdSeq to be on disk, connect with the NDEATH as will, and subscribe."""
        upstream, id = self._upstream, self.node.id
        for _ in range(int(STORE_WAIT_S / 0.005)):
            if upstream.pump.checkpoints.stored(id):
                break
            await asyncio.sleep(0.005)
        topic, payload = node_death(id, self.bd_seq, upstream.context.utc())
        connect = upstream.watch.connect_packet(
            own_device(id, None), Will(topic.encode(), payload, qos=1, retain=False)
        )
        filters = [topic_of(id, "CMD", None), topic_of(id, "CMD", "#"), *filter(None, [self._host.topic])]
        refused = await self.link.open(await upstream.watch.dial(), connect, filters)
        if self._host.topic in refused:
            raise LinkError(f"the subscription to {self._host.topic} is refused")
        for name in refused:
            text = f"uplink {upstream.row.name}: the subscription to {name} is refused, so its commands cannot arrive"
            upstream.context.log.noise(f"commands {upstream.row.name}", text, "warning")
        self._subscribed, self._subscribed_at = True, upstream.context.turn.now()

    def _request_confirmation(self) -> None:
        """Ping the broker. A prompt answer confirms all that was sent before."""
        self._awaits_confirmation, self._bytes_being_confirmed = True, self.history_bytes
        self._confirm_at = self._upstream.context.turn.now() + CONFIRM_MS
        self.node.ask()
        self.link.ping(self._on_confirmed)

    def _on_confirmed(self, sent_at: int) -> None:
        now = self._upstream.context.turn.now()
        if not self.link.is_proof(now - sent_at):
            self._upstream.confirmed(now - sent_at)  # which narrows the window
            self.link.ping(self._on_confirmed)
            return
        self._awaits_confirmation = False
        self.history_bytes -= self._bytes_being_confirmed
        self.node.confirmed(now)
        self._upstream.confirmed(now - sent_at)
        if self._is_finishing:
            self.link.disconnect(with_will=True)
        elif self.history_bytes or self.node.finished:
            self._upstream.pump.wake(self.node)

    def _finish(self) -> None:
        """Publish the node's death, and disconnect when the broker has confirmed all earlier messages."""
        if self._awaits_confirmation:
            return
        self._is_finishing = True
        if self.node.end():
            self.link.publish_death(*node_death(self.node.id, self.bd_seq, self._upstream.context.utc()))
        self._request_confirmation()

    def _on_message(self, topic: str, payload: bytes, retained: bool) -> None:
        if topic != self._host.topic:
            age_ms = self._upstream.context.turn.now() - self.link.fresh_at
            self._upstream.command(self.node, topic, payload, None if retained else age_ms)
        elif self._host.update(payload) and self._started:
            self.close(host_lost=True)
        self._upstream.pump.wake(self.node)
