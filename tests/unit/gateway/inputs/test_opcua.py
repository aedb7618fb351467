"""The OPC UA reader against asyncua's server, which numbers its sessions and subscriptions from the same start."""

import json

import pytest
import pytest_asyncio
from asyncua import Server, ua
from asyncua.server.internal_session import InternalSession

from gateway.inputs.opcua.device import OpcUa
from gateway.inputs.opcua.items import Items
from gateway.inputs.opcua.nodes import datetime_of
from gateway.inputs.opcua.saved import Saved
from gateway.util.times import utc_ms
from tests.support.process.harness import free_port
from tests.unit.gateway.inputs.running import Running, row_of

HOUR = 3_600_000
pytestmark = pytest.mark.asyncio(loop_scope="module")


class Plc:
    async def start(self):
        self.server, self.address = Server(), f"opc.tcp://127.0.0.1:{free_port()}"
        await self.server.init()
        self.server.set_endpoint(self.address)
        self.server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
        for name in "ab":
            await self.server.nodes.objects.add_variable(f"ns=1;s={name}", name, 0)
        await self.server.start()

    async def set(self, name, value, status=ua.StatusCodes.Good):
        data = ua.DataValue(value, ua.StatusCode(status), SourceTimestamp=datetime_of(utc_ms() - 2 * HOUR))
        await self.server.write_attribute_value(ua.NodeId(name, 1), data)

    async def boot_anew(self, first_token):
        """Forget what a restart forgets. A real one takes seconds."""
        inner = self.server.iserver
        service = inner.subscription_service
        await service.delete_subscriptions(list(service.subscriptions))
        service._sub_id_counter, InternalSession._auth_counter = 77, first_token
        inner._external_sessions.clear()
        start = self.server.get_node(ua.ObjectIds.Server_ServerStatus_StartTime)
        await start.write_value(datetime_of(utc_ms()))

    def read(self, name, **tags):
        table = "name,address\n" + "".join(f"{tag},ns=1;s={node}\n" for tag, node in tags.items())
        return Running(OpcUa(row_of(name, self.address, table, security="none"), self.folder, True))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def started():
    made = Plc()
    await made.start()
    yield made
    await made.server.stop()


@pytest_asyncio.fixture(loop_scope="module")
async def plc(started, tmp_path):
    started.folder = tmp_path
    (tmp_path / "inputs").mkdir()
    await started.boot_anew(InternalSession._auth_counter + 100)
    await started.set("a", 1)
    await started.set("b", 2)
    return started


@pytest.mark.parametrize("same_tokens", [False, True])
async def test_after_a_restart_of_the_server_the_saved_ids_are_another_clients(plc, same_tokens):
    token = InternalSession._auth_counter
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    await plc.boot_anew(token if same_tokens else token + 100)
    async with plc.read("two", b="b") as two:
        await two.until(two.latest)
        async with plc.read("one", a="a") as one:
            await one.until(lambda: one.device.cover)
            await plc.set("b", 20)
            await one.until(one.latest)
            assert one.latest() == {"a": 1}
            assert [cause for cause, *_ in one.lapses] == ["input_gap"]
            if not same_tokens:
                await two.until(lambda: two.latest() == {"b": 20})


async def test_a_gap_keeps_its_times_when_the_servers_clock_is_set_back(plc):
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    path = plc.folder / "inputs/one.json"
    saved = json.loads(path.read_text())
    stopped = saved["complete_to"] - HOUR  # by the gateway's clock; the server's was a day ahead
    path.write_text(json.dumps(saved | {"complete_to": stopped + 24 * HOUR, "clock_offset": -24 * HOUR}))
    await plc.boot_anew(InternalSession._auth_counter)
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
        assert [round((first - stopped) / HOUR, 1) for _, first, _ in one.lapses] == [0]


async def test_the_cover_is_that_of_the_queue_that_fills_first():
    saved = Saved(items={"0 9 i=1": [0, 1, 10, 5000], "0 9 i=2": [1, 2, 20, 100]})
    assert Items(row_of("one", "opc.tcp://plc", ""), saved, lambda: None).granted() == (10, 2000)


async def test_a_constant_value_is_published_under_its_new_name(plc):
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    async with plc.read("one", renamed="a") as one:
        await one.until(lambda: one.latest() == {"renamed": 1})


@pytest.mark.parametrize("status", ["BadNodeIdUnknown", "BadNoCommunication"])
async def test_a_tag_fails_until_it_has_a_value_again_also_across_a_restart(plc, status):
    async with plc.read("one", a="a", b="b") as one:
        await one.until(one.latest)
        await plc.set("a", None, getattr(ua.StatusCodes, status))
        await one.until(lambda: one.device.failures == {"a": status})
        await plc.set("b", 3)
        await one.until(lambda: one.latest()["b"] == 3)
    async with plc.read("one", a="a", b="b") as one:
        await one.until(lambda: one.device.failures == {"a": status})
        await plc.set("a", 5)
        await one.until(lambda: not one.device.failures)
