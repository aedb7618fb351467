"""Forebay's edge node, host and broker over real connections, with the Sparkplug conformance checker observing the
traffic.
"""

from pathlib import Path

import pytest

from gateway.client import Client, Delivery, Subscription
from sparkplug import state
from sparkplug.actions import Action, Data, Disconnect, Offline
from sparkplug.check.checker import Checker
from sparkplug.check.observed import Marked
from sparkplug.check.verdicts import Outcome
from sparkplug.datatypes import DataType
from sparkplug.host import Host
from sparkplug.model import Metric, Template
from sparkplug.node import EdgeNode, Phase
from sparkplug.state import State
from sparkplug.topic import NodeId
from tests.support.process.harness import Broker
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import Relay, utc_ms
from tests.support.sparkplug.driver import Driver
from tests.support.sparkplug.messages import UNDECIDED, rich_metrics

N1, N2 = NodeId("g", "n1"), NodeId("g", "n2")
REORDER_MS = 1500

# The gateway's client speaks MQTT 5.0 alone; in memory these are exercised too.
OF_MQTT311 = {
    "tck-id-principles-persistence-clean-session-311",
    "tck-id-message-flow-phid-sparkplug-clean-session-311",
    "tck-id-payloads-ndeath-will-message-publisher-disconnect-mqtt311",
}


class RealParticipants:
    """A host application on two brokers, one node that uses it as its primary host, and one node that does not."""

    def __init__(self, checker: Checker, a: Relay, b: Relay) -> None:
        self.checker, self.a, self.b = checker, a, b
        self.node1 = EdgeNode(N1, rich_metrics(), primary_host="h", servers=2)
        self.node2 = EdgeNode(N2, [Metric("speed", datatype=DataType.Int32, value=1)], aliases=False)
        for node in (self.node1, self.node2):
            node.add_device("d", [Metric("temp", datatype=DataType.Int16, value=-1)], utc_ms())
        self.host, self.host_b = Host("h", reorder_ms=REORDER_MS), Host("h")
        self.data: list[Data] = []
        self.n1 = Driver("n1", self.node1, [a.port, b.port])
        self.n2 = Driver("n2", self.node2, [a.port])
        self.ha = Driver("host a", self.host, [a.port], self.told)
        self.hb = Driver("host b", self.host_b, [b.port])
        self.drivers = [self.n1, self.n2, self.ha, self.hb]

    def told(self, action: Action) -> None:
        if isinstance(action, Data):
            self.data.append(action)
        elif isinstance(action, Offline):
            self.checker.see(Marked("host a", utc_ms(), action.id, action.device, action.at, True))

    def value(self, id: NodeId, device: str | None, name: str) -> object:
        view = self.host.nodes.get(id)
        source = None if view is None else view.source(device)
        return source.metrics[name].value if source is not None and source.online else None

    async def births_and_data(self) -> None:
        await self.ha.open()
        await self.hb.open()
        await self.n1.open()
        await self.n2.open()
        await until(lambda: self.value(N1, "d", "temp") == self.value(N2, "d", "temp") == -1, "all are born")
        for value in range(2, 5):
            for node, driver in ((self.node1, self.n1), (self.node2, self.n2)):
                driver.do(node.write(None, {"speed": value}, utc_ms()))
                driver.do(node.write("d", {"temp": -value}, utc_ms()))
        part = Template("1", [Metric("x", datatype=DataType.Int32, value=7)], [], "Axis")
        self.n1.do(self.node1.write(None, {"axis 1": part}, utc_ms()))
        await until(lambda: self.value(N2, "d", "temp") == self.value(N1, "d", "temp") == -4, "data came")

    async def certificates(self) -> None:
        """A late subscriber reads the births and the STATE."""
        got: set[str] = set()

        def deliver(one: Delivery) -> None:
            got.add(one.topic)
            one.ack()

        watcher = Client("127.0.0.1", self.a.port, client_id="watcher", deliver=deliver)
        await watcher.open()
        await watcher.subscribe([Subscription("$sparkplug/certificates/#"), Subscription("spBv1.0/STATE/+")])
        await until(lambda: len(got) == 5, "two NBIRTHs, two DBIRTHs and STATE are retained")
        await watcher.close()

    async def commands(self) -> None:
        self.ha.do(self.host.command(N1, None, {"speed": 9}, utc_ms()))
        self.ha.do(self.host.command(N2, "d", {"temp": -9}, utc_ms()))
        before = self.host.nodes[N1].node
        self.host.rebirth(N1)
        await until(lambda: self.host.nodes[N1].node is not before, "a rebirth")
        await until(lambda: self.value(N1, "d", "temp") == -4, "with its device")

    async def disorder(self) -> None:
        """Swap one message with the next, and drop another."""
        fates = iter(["keep", "pass", "lose"])

        def fate(client: str, topic: str) -> str:
            return next(fates, "pass") if client == "host a" and topic.endswith("NDATA/n2") else "pass"

        self.a.fate = fate
        seen = len(self.data)
        for value in (50, 51):
            self.n2.do(self.node2.write(None, {"speed": value}, utc_ms()))
        await until(lambda: self.value(N2, None, "speed") == 51, "both")
        assert [one.metrics[0].value for one in self.data[seen:]] == [50, 51]
        before = self.host.nodes[N2].node
        for value in (52, 53):
            self.n2.do(self.node2.write(None, {"speed": value}, utc_ms()))
        await until(lambda: self.host.nodes[N2].node is not before, "a rebirth for what is missing")
        await until(lambda: self.value(N2, "d", "temp") == -4, "with its device")

    async def devices(self) -> None:
        for id, node, driver in ((N1, self.node1, self.n1), (N2, self.node2, self.n2)):
            driver.do(node.device_lost("d", utc_ms()))
            await until(lambda id=id: not self.host.nodes[id].devices["d"].online, "the device is gone")  # type: ignore[misc]
            node.write("d", {"temp": 5}, utc_ms())
            driver.do(node.device_back("d", utc_ms()))
            await until(lambda id=id: self.value(id, "d", "temp") == 5, "and is back")  # type: ignore[misc]
            await until(lambda node=node: node.backlog == 0, "with its history")  # type: ignore[misc]

    async def deaths(self) -> None:
        self.a.cut("n2")
        await until(lambda: not self.host.nodes[N2].online, "its will came")
        await self.n2.over.wait()
        await self.n2.open()
        await until(lambda: self.value(N2, "d", "temp") == 5, "it is back")
        self.n2.do(self.node2.leave(utc_ms()))
        await until(lambda: not self.host.nodes[N2].online, "it left")

    async def a_stale_state(self) -> None:
        """A false offline STATE is published. The host corrects it, and the node ignores it."""
        said: list[bytes] = []

        def deliver(one: Delivery) -> None:
            said.append(one.payload)
            one.ack()

        # not through the relay: it is no host that would be judged
        rogue = Client("127.0.0.1", self.a.broker_port, client_id="rogue", deliver=deliver)
        await rogue.open()
        await rogue.subscribe([Subscription("spBv1.0/STATE/h")])
        await rogue.send("spBv1.0/STATE/h", state.encode(State(False, utc_ms() - 10**6)), 1, True)
        await until(lambda: len(said) >= 3, "online, offline, online")
        await rogue.close()
        self.n1.do(self.node1.write(None, {"speed": 99}, utc_ms()))
        await until(lambda: self.value(N1, None, "speed") == 99, "the node stays")

    async def the_host_leaves(self) -> None:
        self.ha.do(self.host.leave(utc_ms()))
        await until(lambda: self.a.connections["host a"].over, "the relay has seen the host leave")
        await self.n1.over.wait()
        await self.n1.open()
        await until(lambda: self.node1.phase is Phase.BORN, "the node found its host on the other broker")
        await until(lambda: N1 in self.host_b.nodes and self.host_b.nodes[N1].online, "which knows it")
        self.hb.do([one for one in self.host_b.leave(utc_ms()) if not isinstance(one, Disconnect)])
        await self.n1.over.wait()
        self.b.cut("host b")


@pytest.mark.timeout(400)
async def test_real_traffic_meets_the_sparkplug_requirements(tmp_path: Path) -> None:
    checker = Checker(servers=2)
    with Broker(tmp_path / "a") as broker_a, Broker(tmp_path / "b") as broker_b:
        async with Relay("a", broker_a.port, checker.see) as a, Relay("b", broker_b.port, checker.see) as b:
            plant = RealParticipants(checker, a, b)
            await plant.births_and_data()
            await plant.certificates()
            await plant.commands()
            await plant.disorder()
            await plant.devices()
            await plant.deaths()
            await plant.a_stale_state()
            await plant.the_host_leaves()
            for driver in plant.drivers:
                await driver.stop()
    findings = checker.findings()
    (failed,) = [one for one in findings if one.outcome is Outcome.FAIL]
    assert failed.id == "tck-id-payloads-metric-datatype-not-req"  # a SHOULD; real nodes need a command's datatype
    assert all("CMD for" in line for line in failed.evidence)
    must = [one for one in findings if one.level == "MUST"]
    open_ids = {one.id for one in must if one.outcome is Outcome.NOT_EXERCISED}
    assert len(must) - len(open_ids) >= 0.9 * len(must), sorted(open_ids)
    assert open_ids <= UNDECIDED | OF_MQTT311, sorted(open_ids - UNDECIDED - OF_MQTT311)
