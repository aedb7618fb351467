"""A gateway process with its devices and destinations, and a mosquitto behind a link."""

import json
import random
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, Self, final
from unittest import mock

from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.migrations import create
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError
from gateway.common.settings.table import SettingsOrigins
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import users
from gateway.manage.operations.health import health
from gateway.manage.operations.report import acknowledge, report
from tests.campaigns.drill.plant.clock import Clock, Moment
from tests.campaigns.drill.plant.devices import GROUP, MAPPED_NODE, Device, EdgeNode, MappedSensor, Sensor
from tests.campaigns.drill.plant.engine import Engine
from tests.campaigns.drill.plant.facts import ENGINE, MAPPING, SPARKPLUG, Facts, Inbox, Value
from tests.campaigns.drill.plant.launcher import GatewayProcess
from tests.campaigns.drill.plant.network import Client, Link, Network
from tests.campaigns.drill.plant.oracle import Report
from tests.campaigns.drill.plant.receivers import HOST_ID, Host, Receiver
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.harness import Mosquitto, free_port

UPLINK: Final = "$uplink/cloud"
MAX_PAYLOAD: Final = 40_000  # of the uplink, at first
NODES: Final = f"{SPARKPLUG}{GROUP}/#"


@final
class Marker(Client):
    """Finds out when a broker has passed on, and stored, all that it got before."""

    _waiting = False

    @property
    def idle(self) -> bool:
        return super().idle and not self._waiting

    def accepted(self, present: bool) -> None:
        """Read the marks too, or the gateway would report a machine whose values nobody takes."""
        self.send(mqtt.subscribe([("marker", 0)], self.next_pid()))

    def mark(self) -> None:
        self._waiting = self.connected
        self.send(mqtt.publish("marker", b"now", 1, True, pid=self.next_pid()))

    def received(self, packet: mqtt.Packet) -> None:
        if packet.type == mqtt.PUBACK:
            self._waiting = False

    def closed(self) -> None:
        self._waiting = False


@final
class Witness(Client):
    """Counts the rebirth requests to the mapped node. It must not subscribe to the births themselves, since the mapping
    waits for the clock only while all their receivers are offline.
    """

    requests = 0

    def accepted(self, present: bool) -> None:
        self.send(mqtt.subscribe([(f"{SPARKPLUG}{GROUP}/NCMD/{MAPPED_NODE}", 0)], self.next_pid()))

    def received(self, packet: mqtt.Packet) -> None:
        if packet.type == mqtt.PUBLISH:
            self._network.note(self.name, "gets", packet["topic"])
            self.requests += 1


def _toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key} = {_toml(one)}" for key, one in value.items()) + "}"
    return "[" + ", ".join(map(_toml, value)) + "]" if isinstance(value, list) else json.dumps(value)


@final
class Site:
    """The Sparkplug host is at the gateway or, if ``central``, behind the uplink. ``reload`` applies ``settings``."""

    def __init__(self, folder: Path, clock: Clock, central: bool, chance: random.Random) -> None:
        self.clock, self.central, self.facts, self.network = clock, central, Facts(), Network(clock.gateway_ms)
        self.config = folder / "forebay.toml"
        self.port, self.data_dir = free_port(), folder / "data"
        self.gateway = GatewayProcess(self.config, clock.file, folder / "gateway.log")
        self.mosquitto = Mosquitto(folder / "mosquitto", {"max_queued_messages": 0})  # the uplink runs at full speed
        self.link = Link(self.network, self.mosquitto.port)
        self.engine: Engine | None = None
        self.may_exit = False  # to salvage its database
        self.manage = Gateway(SettingsOrigins(self.config), Caller("drill", "admin"), lambda warning: None)
        self.mapped = 0  # so many of the values are known to have passed the mapping
        self._settled = clock.moment()
        self._births: list[Value] = []  # that the gateway may still owe
        self._launched = 0, 0  # when, and with which database file
        self._add_clients(chance)
        self.uplink: dict[str, Any] = {
            "name": "cloud",
            "addresses": [f"mqtt://127.0.0.1:{self.link.port}"],
            "keep_alive": 65_535,
            "heartbeat": 0,
            "version": chance.choice(["3.1.1", "5"]),
            "max_payload": MAX_PAYLOAD,
            "rules": [{"direction": "out", "filter": "line/#", "live_first": chance.random() < 0.3}],
        }
        self.settings: dict[str, Any] = {
            "listen": [f"127.0.0.1:{self.port}"],
            "data_dir": str(self.data_dir),
            "board": "none",
            "safe_mode.crashes": "never",
            "sys_interval": 0,
            "durability": chance.choice(["fsync", "os", "os"]),
            "store.max_bytes": "1MiB",
            "store.push_back_s": 0,
            "uplink": [self.uplink],
            "acl": [{"allow": "readwrite", "topic": "#"}],
            "mapping": [
                {
                    "name": "cells",
                    "topic": "cell/+/data",
                    "group": GROUP,
                    "node": MAPPED_NODE,
                    "device": "{2}",
                    "silence": "never",
                    "types": {"count": "Int64"},
                },
            ],
        }
        history = chance.choice(["live_first", "in_order"])
        if central:
            self.uplink["sparkplug"] = {"primary_host": HOST_ID, "history": history}
        else:
            self.settings["primary_host"] = {"id": HOST_ID, "history": history}

    def _add_clients(self, chance: random.Random) -> None:
        network, near, far = self.network, self.port, self.mosquitto.port

        def device(name: str) -> tuple[Network, str, int, Facts, Clock]:
            return network, name, near, self.facts, self.clock

        self.historian = Receiver(network, "historian", near, Inbox("historian", ("line/#", "meter/#", NODES)), 5)
        self.mes = Receiver(network, "mes", near, Inbox("mes", ("line/#", "cell/#")), chance.choice([4, 5]))
        self.cloud = Receiver(network, "cloud", far, Inbox(UPLINK, ("line/#",)))
        inbox = Inbox("$sparkplug/uplink/cloud" if self.central else "$sparkplug/host", (NODES,), confirms=False)
        self.host = Host(network, far if self.central else near, inbox, self.clock)
        self.receivers = [self.historian, self.mes, self.cloud, self.host]
        self.facts.inboxes = [one.inbox for one in self.receivers]
        self.oven = Sensor(*device("oven"), topic="line/1/oven")
        self.camera = Sensor(*device("camera"), topic="line/2/camera", version=5)
        self.meter = Sensor(*device("meter"), topic="meter/power", qos=0)
        self.presses = [MappedSensor(*device(name), topic=f"cell/{name}/data") for name in ("press1", "press2")]
        self.nodes = [EdgeNode(*device(name)) for name in ("n1", "n2")]
        self.devices: list[Device] = [self.oven, self.camera, self.meter, *self.presses, *self.nodes]
        self._witness = Witness(network, "witness", near)
        self._markers = [Marker(network, "marker", port) for port in (near, far)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.network.close()
        self.gateway.close()
        self.mosquitto.kill9()
        if self.engine is not None:
            self.engine.server.kill9()

    # The gateway

    def open(self) -> None:
        """Start everything, the receivers before the devices."""
        create(self.data_dir / DATABASE)
        self.mosquitto.start()
        if self.engine is not None:
            self.engine.server.start()
        if any(rule.get("keep_queue") for rule in self.settings.get("collector", ())):
            self.settings["allow_anonymous"] = True
            self.write_settings()
            self.historian.password = users.add.function(self.manage, "historian", role="none", generate=True)[
                "password"
            ]
        self.start_receivers_first()

    def start_receivers_first(self) -> None:
        for device in self.devices:
            device.wanted = False
        self.start()
        self.settle()
        for device in self.devices:
            device.wanted = True
        self.settle()

    def write_settings(self) -> None:
        self.config.write_text("".join(f"{key} = {_toml(value)}\n" for key, value in self.settings.items()))

    def reload(self) -> None:
        self.write_settings()
        self.ask(lambda: self.manage.ask(commands.reload))

    def start(self) -> None:
        self.write_settings()
        self.network.supervise = self._supervise
        self._launch()
        self.network.down.discard(self.port)
        self.barrier()

    def _launch(self) -> None:
        self._launched = self.clock.true_ms(), self._inode()
        self.facts.starts.append(self.clock.moment())
        self.expect_births()
        self.gateway.start()

    def _inode(self) -> int:
        return path.stat().st_ino if (path := self.data_dir / DATABASE).exists() else 0

    def _supervise(self) -> None:
        if not self.gateway.running():
            assert self.may_exit, "the gateway has ended"
            self._launch()

    def note_births(self, first: Moment, last: Moment | None = None) -> list[Value]:
        """Since ``first``, the gateway may have published the deaths of the nodes, and the births of the mapped one."""
        nodes = [node.name for node in self.nodes] + [MAPPED_NODE] * (2 + len(self.presses))
        last = last or self.clock.moment()
        births = [Value(0, f"{SPARKPLUG}{GROUP}/NBIRTH/{node}", first, last, self.facts.phase) for node in nodes]
        self.facts.values += births
        return births

    def expect_births(self) -> None:
        """Note the births and deaths that the gateway may publish from now until it has settled or stopped."""
        self._births += self.note_births(self.clock.moment())

    def _end_births(self) -> Moment:
        now = self.clock.moment()
        for value in self._births:
            value.last = now
        self._births = []
        return now

    def _note_rebirths(self) -> None:
        """The mapped node answers each request with its births, some time before the gateway has settled again."""
        now = self._end_births()
        count, self._witness.requests = self._witness.requests * (1 + len(self.presses)), 0
        topic = f"{SPARKPLUG}{GROUP}/NBIRTH/{MAPPED_NODE}"
        self._births = [Value(0, topic, self._settled, now, self.facts.phase) for _ in range(count)]
        self.facts.values += self._births
        self._settled = now

    def oldest_unmapped(self) -> Moment | None:
        """Return the arrival of the first value that may still wait for the mapping."""
        return next((value.first for value in self.facts.values[self.mapped :] if value.origin), None)

    def stop(self, kill: bool, since: Moment) -> None:
        """Messages from ``since`` on may not be mapped yet. The first of them then begins the next session."""
        self.network.supervise = lambda: None
        self.network.down.add(self.port)
        self.gateway.signal(signal.SIGKILL if kill else signal.SIGTERM)
        self.network.until(lambda: not self.gateway.running(), "the gateway's end")
        self.note_births(since, self._end_births())
        local = [one for one in self.network.clients if one.port == self.port]
        self.network.until(lambda: not any(one.connected for one in local), "the end of the connections")
        self._barrier([one for one in self.network.clients if one not in local])

    def ask(self, question: Callable[[], Any]) -> Any:
        """Use the control socket of a gateway that may be starting."""
        answer = []

        def answered() -> bool:
            try:
                answer.append(question())
            except NoBrokerError:
                return False
            return True

        self.network.until(answered, "the control socket")
        return answer[0]

    def report(self, since: int | str = 0, until: int | None = None, **selection: str) -> Report:
        with mock.patch.object(time, "time_ns", return_value=self.clock.gateway_ms() * 10**6):  # if it is not running
            return self.ask(lambda: report.function(self.manage, str(since), str(until or ""), **selection))

    def health(self) -> dict[str, Any]:
        return self.ask(lambda: health.function(self.manage))

    def acknowledge(self) -> int:
        return self.ask(lambda: acknowledge.function(self.manage, "drill"))

    # Waiting

    def barrier(self) -> None:
        """Wait until the clients are connected, and both brokers have handled all that they got."""
        self._barrier(self.network.clients)

    def _barrier(self, clients: list[Client]) -> None:
        def wait() -> None:
            self.network.until(lambda: all(one.idle for one in clients), clients)

        wait()
        for marker in self._markers:
            marker.mark()
        wait()
        for one in (*self.receivers, self._witness):
            one.ping()
        wait()

    def skip(self, ms: int) -> None:
        """Let time pass, and wait until the gateway has done what became due."""
        self.clock.skip(ms)
        self.barrier()

    def _reachable(self) -> set[str]:
        behind_link = [self.cloud, *[self.host] * self.central] if self.link.cut or self.link.silent else []
        ready = [one for one in self.receivers if one.wanted and not (one.slow or one.deaf or one in behind_link)]
        return {one.inbox.destination for one in ready if not self._waits_for_permission(one)}

    def _waits_for_permission(self, receiver: Client) -> bool:
        """A collector gets nothing from an engine while the ACL denies one of its filters."""
        denied = {rule["topic"] for rule in self.settings["acl"] if rule.get("client_id") == receiver.name}
        inbox = self.historian.inbox
        return receiver is self.historian and inbox.reads_engine and not denied.isdisjoint(inbox.filters)

    def _mapping_awaits_clock(self) -> bool:
        """Tell whether the mapping waits, and will go on waiting. It notices a receiver only after a moment."""
        denied = {rule["client_id"] for rule in self.settings["acl"] if rule["topic"] == NODES}
        receivers = {one.inbox.destination for one in (self.historian, self.host) if one.name not in denied}
        if self.clock.synchronised or receivers & self._reachable():
            return False
        return self.ask(lambda: self.manage.ask(commands.status))["mapping"].get("awaits_clock", False)

    def settle(self) -> None:
        """Wait until every receiver that can has emptied its queue."""
        self.barrier()
        names, rows = {*self._reachable(), MAPPING, ENGINE}, []

        def drained() -> bool:
            # Until the gateway has noticed a lost stream, it reports the engine as connected.
            lacks_stream = self.engine is not None and not self.engine.streams()
            found = self.report()
            rows[:] = [row for row in found["destinations"] if row["name"] in names]
            busy = [row["name"] for row in rows if not row["connected"] or row["queued"] or row["backlog"]]
            busy += self.engine.behind(names) if self.engine is not None else []
            busy += [ENGINE] if lacks_stream else []
            if found["running"] and (not busy or (busy == [MAPPING] and self._mapping_awaits_clock())):
                self.mapped = self.mapped if busy else len(self.facts.values)
                return True
            self.network.run_for(0.05)
            if lacks_stream or not all(row["connected"] for row in rows):
                self.clock.skip(2000)  # shortens the pause before the next attempt
            return False

        self.network.until(drained, rows)
        if self._launched[1] != self._inode():  # salvaged
            self.clock.freeze(self._launched[0])
        self.barrier()
        self._note_rebirths()

    def pass_replay_window(self) -> None:
        """Let time pass until the services have released what they have passed on.

        That takes several round trips, for which a single skip leaves no time.
        """
        names, held = {MAPPING} | ({self.host.inbox.destination} & self._reachable()), []

        def released() -> bool:
            rows = self.ask(lambda: self.manage.ask(commands.sessions))
            held[:] = [row["client_id"] for row in rows if row["client_id"] in names and row["queue_messages"]]
            if not held or (held == [MAPPING] and self._mapping_awaits_clock()):
                return True
            self.skip(20_000)
            self.network.run_for(0.02)
            return False

        self.network.until(released, held)
