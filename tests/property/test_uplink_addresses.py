"""Removing an address or client id from the settings removes its subscriptions, and its queued messages
still arrive.
"""

import asyncio
from pathlib import Path

import pytest

from gateway.broker.services.uplink.takeovers import UNEXPLAINED_MIN
from tests.property.uplinks.memory import MemoryWorld, VirtualLoop
from tests.property.uplinks.run import Run
from tests.property.uplinks.scenario import CLIENT_ID, Scenario


async def replace_address(folder: Path, topology: str, version: str, how: str) -> None:
    scenario = Scenario(0, (topology,))
    scenario.version, scenario.qos, scenario.clean, scenario.out, scenario.into = version, 2, False, True, True
    async with MemoryWorld(folder) as world:
        run = Run(scenario, world)
        await run._set_up()
        old, new = run.uplink["addresses"]
        await run.gateway.edit(run.uplink | {"addresses": [old]})
        await asyncio.sleep(2)
        if how != "rule change":
            run.routes[0].faults.append("down")
            run.routes[0].cut()
            await asyncio.sleep(1)
            run.centres[0].publish("order/a", b"queued", 1)
        rules = run.uplink["rules"] + [{"direction": "out", "filter": "more/#"}] * (how == "rule change")
        await run.gateway.edit(run.uplink | {"addresses": [new], "rules": rules})
        for step in range(240):
            if step == 40 and how == "restart":
                await run.gateway.restart()
                await run._connect_machine()
            if step == 41 and how != "rule change":
                assert "still subscribed" in run.row["warnings"][-1]
                run.routes[0].faults.clear()
            await run._step(step)
        await asyncio.sleep(2)
        assert not {one for one in run.acknowledged if not one.startswith(b"command") and not run.got.get(one)}
        assert (run.row["address"], run.row["warnings"], run.row["takeovers"]) == (new, [], None)
        assert "Traceback" not in run.gateway.log()
        if topology == "two brokers":
            run.centres[0].publish("order/a", b"left behind", 1)
            await asyncio.sleep(1)
            await run._client(run.brokers[0], CLIENT_ID, clean=False)
            await asyncio.sleep(1)
            assert not run.got.get(b"left behind")


@pytest.mark.slow
@pytest.mark.parametrize("how", ["unreachable", "rule change", "restart"])
@pytest.mark.parametrize("version", ["5", "3.1.1"])
@pytest.mark.parametrize("topology", ["two brokers", "two routes"])
def test_uplink_unsubscribes_at_an_address_removed_from_its_settings(
    tmp_path: Path, topology: str, version: str, how: str
) -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(replace_address(tmp_path, topology, version, how))


async def change_client_id(folder: Path, version: str, how: str) -> None:
    scenario = Scenario(0, ("one broker",))
    scenario.version, scenario.qos, scenario.clean, scenario.out, scenario.into = version, 1, False, True, True
    async with MemoryWorld(folder) as world:
        run = Run(scenario, world)
        await run._set_up()
        gateway, (centre,), (route,) = run.gateway, run.centres, run.routes
        if "shared" in how:
            for _ in range(UNEXPLAINED_MIN + 1):
                await asyncio.sleep(11)  # long enough for no backoff
                route.cut()
            await asyncio.sleep(5)
        if how != "connected":
            route.faults.append("down")
            route.cut()
            await asyncio.sleep(1)
        centre.publish("order/a", b"queued", 1)
        restarts = how.startswith("stopped")
        if restarts:
            gateway.process.kill()
        login = {"user": "other", "password": "new"} if how.endswith("new password") else {}
        await gateway.edit(run.uplink | {"client_id": "renamed"} | login)
        if restarts:
            await gateway.restart()
            await run._connect_machine()
        route.faults.clear()
        await asyncio.sleep(60)
        row, _ = await gateway.look()
        assert (row["remote_client_id"], row["warnings"], row["takeovers"]) == ("renamed", [], None)
        assert "Traceback" not in gateway.log()
        if how.startswith("stopped, "):
            assert f"former client id {CLIENT_ID} at 127.0.0.1:1 may still queue" in gateway.log()
            assert not run.got.get(b"queued")
            return
        centre.publish("order/a", b"later", 1)
        await asyncio.sleep(1)
        await run._client(run.brokers[0], CLIENT_ID, clean=False)
        await asyncio.sleep(1)
        assert run.got[b"queued"] and len(run.got[b"later"]) == 1


@pytest.mark.parametrize(
    "how", ["connected", "offline", "offline, new password", "stopped", "stopped, new password", "stopped, shared"]
)
@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_uplink_unsubscribes_the_session_of_its_previous_client_id(tmp_path: Path, version: str, how: str) -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(change_client_id(tmp_path, version, how))
