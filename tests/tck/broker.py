"""The two MQTT Server profiles, for the gateway's listener."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

from tests.support.process.harness import Broker
from tests.support.sparkplug.checking_relay import utc_ms
from tests.tck.edge import GROUP, rich_node
from tests.tck.kit import Kit, Result, within

TESTS = ("CompliantBroker", "AwareBroker")


async def run(kit: Kit, stack: AsyncExitStack, folder: Path, test: str) -> Result:
    gateway = await asyncio.to_thread(stack.enter_context, Broker(folder / "gateway"))
    await kit.begin("broker", test, "127.0.0.1", gateway.port, GROUP, folder.name)
    if test == "CompliantBroker":
        return await kit.finish(90)
    await within(40, lambda: "subscribed to topic: $sparkplug" in kit.log())
    node = await rich_node(stack, gateway.port, folder.name)
    await asyncio.sleep(2)
    node.do(node.machine.leave(utc_ms())[1:])  # no NDEATH but the will, which the broker may stamp
    return await kit.finish(8)
