"""Compare the CPU time of Forebay and mosquitto under the loads of a general broker.

Each load gets a new broker with its defaults. mosquitto has persistence and no queue limit, and acknowledges from RAM.
"""

import asyncio
import os
import tempfile
import time
from pathlib import Path

from tests.bench.comparison import PEER, Benchmark, Figure, in_turns
from tests.bench.crowd import Client, cost_of, each, reading, tag_topic
from tests.support.process.harness import Broker, Mosquitto

STALL_MS_MAX = 100


async def send(server, messages, qos=1, retain=False):
    """``messages`` are pairs of a topic and a payload."""
    publisher = await Client.connect(server.port, "publisher")
    for topic, payload in messages:
        await publisher.publish(topic, payload, qos, retain)
    await publisher.settled()


async def leave_sessions(server, count, filter_of):
    async def subscribe_and_leave(number):
        client = await Client.connect(server.port, f"device{number}", clean=False)
        await client.subscribe(filter_of(number))
        await client.leave()

    await each(count, subscribe_and_leave)


async def fetch_backlogs(server, sessions, messages):
    async def fetch(number):
        client = await Client.connect(server.port, f"device{number}", clean=False)
        await client.has_received(messages)

    await each(sessions, fetch, at_once=200)


async def own_backlogs(server):
    await leave_sessions(server, 1000, lambda number: f"command/device{number}")
    await send(server, ((f"command/device{number % 1000}", reading(number)) for number in range(100_000)))
    await asyncio.sleep(5)
    return await cost_of(server, fetch_backlogs(server, 1000, 100))


async def broadcast_backlogs(server):
    await leave_sessions(server, 5000, lambda _: "command/all")
    await send(server, (("command/all", reading(number)) for number in range(50)))
    await asyncio.sleep(2)
    return await cost_of(server, fetch_backlogs(server, 5000, 50))


async def offline_sessions(server):
    await leave_sessions(server, 300, lambda _: "site/#")
    collector = await (await Client.connect(server.port, "collector")).subscribe("site/#", qos=0)
    publisher = await Client.connect(server.port, "publisher")

    async def thousand_a_second():
        began = time.monotonic()
        for number in range(10_000):
            await asyncio.sleep(began + number / 1000 - time.monotonic())
            await publisher.publish(tag_topic(number % 200), reading(number), qos=0)
        await collector.has_received(10_000)

    return await cost_of(server, thousand_a_second())


def retain_topics(server, count=100_000):
    return send(server, ((tag_topic(number), reading(number)) for number in range(count)), retain=True)


async def storing_retained(server):
    return await cost_of(server, retain_topics(server))


async def retained_filters(server):
    await retain_topics(server)
    await asyncio.sleep(5)

    async def dashboard():
        client = await Client.connect(server.port, "dashboard")
        await client.subscribe(*(f"site/line{line}/#" for line in range(20)), qos=0)
        await client.has_received(20_000)

    return await cost_of(server, dashboard())


async def fan_out(server, subscribers, payloads, clean):
    """Each message is sent once all subscribers have the one before."""

    async def subscriber(number):
        return await (await Client.connect(server.port, f"panel{number}", clean)).subscribe("plant/picture")

    clients, publisher = await each(subscribers, subscriber), await Client.connect(server.port, "publisher")

    async def in_lock_step():
        for count, payload in enumerate(payloads, 1):
            await publisher.publish("plant/picture", payload)
            for client in clients:
                await client.has_received(count)
        await publisher.settled()

    return await cost_of(server, in_lock_step())


async def many_subscribers(server):
    return await fan_out(server, 1000, [reading(number) for number in range(50)], clean=True)


async def large_messages(server):
    return await fan_out(server, 5, [os.urandom(10_000_000) for _ in range(10)], clean=False)


async def connecting(server):
    async def join(number):
        return await (await Client.connect(server.port, f"device{number}")).subscribe(f"command/device{number}/#")

    return await cost_of(server, each(5000, join))


def measure(load, make_server):
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder, make_server(Path(folder, "data")) as server:
        time.sleep(1.5)
        return {**asyncio.run(load(server))._asdict(), "rss_mb": server.rss_bytes() / 1e6}


def benchmark_of(name, load, cpu_over_peer=None, settings=None):
    def gateway(build):
        return measure(load, lambda data: Broker(data, settings, root=build, cli=True))

    def peer():
        return measure(load, lambda data: Mosquitto(data, {"persistence": True, "max_queued_messages": 0}))

    figures = [
        Figure("cpu_s", "CPU s", cpu_over_peer, PEER, noise=0.1),
        Figure("stall_ms", "Longest wait, CPU ms", STALL_MS_MAX, noise=50),
        Figure("rss_mb", "Memory, MB"),
    ]
    return Benchmark(name, in_turns(gateway, peer), figures, "mosquitto", rounds=1)


BENCHMARKS = [
    benchmark_of("connect", connecting),
    benchmark_of("fan-out", many_subscribers),
    benchmark_of("broadcasts", broadcast_backlogs),
    benchmark_of("own-backlogs", own_backlogs, 1.2),
    benchmark_of("offline", offline_sessions, 2),
    benchmark_of("retain", storing_retained, 1.5),
    benchmark_of("filters", retained_filters, 1.2),
    # Most of its time is the kernel's, which varies by a quarter between the rounds of one build.
    benchmark_of("large", large_messages, 1.5, {"mqtt.max_packet_size": "16MiB"})._replace(rounds=8),
]
