"""Run the configured Sparkplug replays: one for each Sparkplug uplink, and one for a directly connected host.

The broker calls ``configure`` with each new version of the settings. A replay is a ``Pump``, which reads a queue on
disk (its stream), and a destination. Its name, "host" or "uplink/NAME", is part of stored keys. A replay that is no
longer configured keeps its stream and its checkpoints while messages are queued, so that it can continue if it returns.
An uplink to a central gateway may carry the nodes itself (``uplink/centrals.py``), and then takes over that stream.
"""

import asyncio
from typing import Final, final

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.host_port import HostPort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import Turn
from gateway.broker.services.base import Context, Service
from gateway.broker.services.replay.checkpoint import prefix_of, replay_name_in
from gateway.broker.services.replay.direct import Direct
from gateway.broker.services.replay.pump import Options, Pump
from gateway.broker.services.replay.upstream import Upstream
from gateway.broker.services.uplink.state_machine import PAUSED
from gateway.common.base.destinations import is_replay, replay_id, stream_id, stream_name
from gateway.common.settings.groups.bridge import state_topics
from gateway.common.settings.groups.collector import host_topics
from gateway.common.settings.groups.replay import AUTO, LIVE_FIRST
from gateway.common.settings.table import Settings
from gateway.common.status.sparkplug import ReplayRow
from gateway.common.status.uplinks import UplinkStatus
from sparkplug import state

POLL_S: Final = 0.25


@final
class Replays(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._rows = context.take_rows("replay ")  # stored state of the replays that have no pump yet
        self._pumps: dict[str, Pump] = {}
        self._retired: dict[str, Pump] = {}  # no longer configured, but with queued messages
        self._handing_over: set[str] = set()  # the uplinks that have yet to take over the stream of their replay
        self._stand_ins: set[str] = set()  # the primary hosts of such uplinks, if the gateway stands in for them
        self._state = LocalState(context.turn)
        self._timer: asyncio.TimerHandle | None = None

    def configure(self, settings: Settings) -> None:
        """Apply the settings without interrupting unchanged replays."""
        if self.context.renamed_uplink is not None:
            self._rename(*(stream_name(replay_id(name)) for name in self.context.renamed_uplink))
        wanted = set()
        self._handing_over, self._stand_ins = set(self.context.uplinks_with_nodes), set()
        for row, sparkplug in settings.sparkplug_uplinks:
            if row.name in self._handing_over:
                if sparkplug.stand_in and sparkplug.primary_host:
                    self._stand_ins.add(sparkplug.primary_host)
                continue
            options = Options(
                live_first=sparkplug.history == LIVE_FIRST,
                window_ms=sparkplug.replay_window_ms,
                nodes=sparkplug.nodes,
                max_rate=row.max_rate,
                max_bytes_per_s=row.max_bytes_per_s,
                max_bytes=row.max_bytes,
                max_age_s=row.max_age_s,
                keep_dead_letters=bool(row.dead_letter),
                default_rate=not (row.max_rate or sparkplug.unlimited),
                keep_timestamps=sparkplug.keep_timestamps,
                relayed=True,
            )
            pump = self._pump(stream_name(replay_id(row.name)), options)
            upstream = pump.destination
            if not isinstance(upstream, Upstream) or upstream.row != row:
                if upstream is not None:
                    upstream.close()
                upstream = pump.destination = Upstream(pump, row, sparkplug, 0)
            upstream.command_expiry_ms = settings.bridge_command_expiry
            wanted.add(pump.stream.name)
        if settings.primary_host_id:
            live_first = settings.primary_host_history == LIVE_FIRST
            rate = settings.primary_host_max_rate
            options = Options(
                live_first,
                settings.primary_host_replay_window,
                max_rate=max(rate, 0),
                default_rate=rate == AUTO,
                keep_timestamps=settings.primary_host_keep_timestamps,
            )
            pump = self._pump("host", options)
            direct = pump.destination
            if not isinstance(direct, Direct):
                direct = pump.destination = Direct(pump, "", stand_in=False)
            direct.host_id, direct.stand_in = settings.primary_host_id, settings.primary_host_stand_in
            direct.topics = host_topics(settings.collector, direct.host_id)
            wanted.add(pump.stream.name)
        for name in self._pumps.keys() - wanted:
            self._retired[name] = self._pumps.pop(name)
            self._retired[name].stop()
        self._poll()
        self._retire(wanted | {stream_name(replay_id(name)) for name in self._handing_over})

    def _hand_over(self) -> None:
        router, now = self.context.turn.router, self.context.turn.now()
        for uplink in list(self._handing_over):
            name = stream_name(replay_id(uplink))
            if router.port(UplinkPort).take_over_replay(uplink, now) and router.port(StreamPort).retire(name, now):
                self._handing_over.remove(uplink)
                if name in self._retired:
                    self._retired.pop(name).delete()
            self.context.turn.touch()

    def _rename(self, old: str, new: str) -> None:
        """Continue a replay under a new name. Its queue and its stored state move in one commit."""
        router, now = self.context.turn.router, self.context.turn.now()
        if old not in self._pumps or not router.port(StreamPort).retire(new, now):
            return
        if new in self._retired:  # left by an earlier uplink of that name
            self._retired.pop(new).delete()
        self._delete_unused_rows()
        pump = self._pumps[new] = self._pumps.pop(old)
        pump.stream.rename(new)
        pump.checkpoints.rename(new)
        pump.configure(pump.options)

    def _retire(self, wanted: set[str]) -> None:
        """Remove each stream that is no longer configured, once it is empty, and delete its state."""
        router, now = self.context.turn.router, self.context.turn.now()
        for name in router.port(StreamPort).names():
            ours = is_replay(stream_id(name))
            if ours and name not in wanted and router.port(StreamPort).retire(name, now) and name in self._retired:
                self._retired.pop(name).delete()
        self._delete_unused_rows()

    def _delete_unused_rows(self) -> None:
        router = self.context.turn.router
        for key in list(self._rows):
            if not router.port(StreamPort).exists(replay_name_in(key)):
                del self._rows[key]
                self.context.keep(key, None)

    def wake(self) -> None:
        for pump in self._pumps.values():
            if isinstance(pump.destination, Direct):
                pump.destination.poll_host()
            pump.wake()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        for host in list(self._state.published):
            self._state.publish(host, online=False, timestamp=0)
        for pump in self._pumps.values():
            pump.stop()
        self._pumps.clear()

    def status(self) -> list[ReplayRow]:
        return [pump.view() for pump in self._pumps.values()]

    def _pump(self, name: str, options: Options) -> Pump:
        pump = self._pumps.get(name) or self._retired.pop(name, None)
        if pump is not None and name not in self._pumps and not self.context.turn.router.port(StreamPort).exists(name):
            pump.checkpoints.delete()  # its queue was removed, so its cache is outdated
            pump = None
        if pump is None:
            keys = [key for key in self._rows if key.startswith(prefix_of(name))]
            pump = Pump(self.context, name, options, {key: self._rows.pop(key) for key in keys})
        elif options != pump.options or name not in self._pumps:
            pump.configure(options)
        self._pumps[name] = pump
        return pump

    def _poll(self) -> None:
        """Track which uplinks are paused, and keep the locally published STATE current."""
        if self._timer is not None:
            self._timer.cancel()
        self._hand_over()
        has_work = self._pumps or self._handing_over or self._stand_ins
        self._timer = asyncio.get_running_loop().call_later(POLL_S, self._poll) if has_work else None
        uplinks: dict[str, UplinkStatus] = {row["name"]: row for row in self.context.service_status("uplinks")}
        for pump in self._pumps.values():
            destination = pump.destination
            if not self.context.held:
                pump.start()
            if isinstance(destination, Direct):
                destination.paused = self.context.held
                destination.poll_host()
            elif isinstance(destination, Upstream):
                row = uplinks.get(destination.row.name)
                if row is not None and row["state"] != PAUSED and not self.context.held:
                    destination.resume(row["remote_client_id"], is_uplink_connected=row["address"] is not None)
                elif destination.running:
                    destination.close()
        self._publish_states()

    def _publish_states(self) -> None:
        store_is_healthy = self.context.turn.router.port(BridgePort).healthy()
        states = dict.fromkeys(self._stand_ins, (store_is_healthy, self.context.utc()))
        direct: Direct | None = None
        for pump in self._pumps.values():
            destination = pump.destination
            if isinstance(destination, Upstream) and (host := destination.sparkplug.primary_host):
                standing_in = destination.sparkplug.stand_in and store_is_healthy
                availability = (
                    (True, self.context.utc()) if standing_in else (destination.available, destination.host_timestamp)
                )
                states[host] = max(availability, states.get(host, availability))  # one of several uplinks is enough
            elif isinstance(destination, Direct):
                direct = destination
                if destination.stand_in:
                    states[destination.host_id] = (store_is_healthy or destination.online, self.context.utc())
        for host in list(self._state.published):
            if host not in states:
                self._state.publish(host, direct is not None and direct.host_id == host and direct.online, 0)
                del self._state.published[host]
        for host, (online, timestamp) in states.items():
            self._state.publish(host, online, timestamp if online else 0)


@final
class LocalState:
    """Publishes a primary host's STATE for the local edge nodes, mirrored from an uplink or on the host's behalf."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self.published: dict[str, bool] = {}  # the last published state, by host id
        self._retained: dict[str, bytes] = {}  # what that left on each STATE topic

    def publish(self, host: str, online: bool, timestamp: int) -> None:
        """Publish a changed STATE for Sparkplug 3.0 and 2.2. Nodes ignore a timestamp older than the previous one.

        An online STATE is also repeated if a client has published anything else, retained or not
        [tck-id-message-flow-hid-sparkplug-state-message-delivered].
        """
        topic, legacy = state_topics(host)
        port, now = self._turn.router.port(HostPort), self._turn.now()
        others = [*self._published_by_others(topic), *self._published_by_others(legacy)]
        found = [state.decode_or_none(payload, legacy=True) for payload in others]
        if self.published.get(host) is online and (not online or all(other and other.online for other in found)):
            return
        self.published[host] = online
        found.append(state.decode_or_none(self._turn.router.port(BridgePort).retained(topic), legacy=True))
        timestamp = max([timestamp, *(other.timestamp or 0 for other in found if other)])
        port.publish_state(topic, state.encode(state.State(online, timestamp)), now)
        port.publish_state(legacy, state.encode(state.State(online, None)), now)
        self._retained |= {name: self._turn.router.port(BridgePort).retained(name) for name in (topic, legacy)}
        self._turn.touch()

    def _published_by_others(self, topic: str) -> list[bytes]:
        """Return the last message of a client since the previous call, and a retained one that is not the gateway's."""
        last, retained = (
            self._turn.router.port(HostPort).take_foreign_state(topic),
            self._turn.router.port(BridgePort).retained(topic),
        )
        return ([] if last is None else [last]) + ([] if retained == self._retained.get(topic) else [retained])
