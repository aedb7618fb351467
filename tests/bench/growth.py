"""Find the costs that grow with somebody else's data. Exits with 1 on a miss.

A gateway gets many of one thing, such as offline sessions, and another gateway ten times as many. Both then do the same
work for one press, which has nothing to do with that thing. Its CPU time, in the gateway and in the command, may at
most double. docs/design/guarantees.md names the exceptions.
"""

import argparse
import asyncio
import json
import multiprocessing
import resource
import statistics
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from gateway.common.auth.passwords import Passwords
from tests.bench.crowd import Client, allow_many_sockets, bystander, each, exact_cpu_s, reading, tag_topic
from tests.bench.general_broker import STALL_MS_MAX, leave_sessions, retain_topics, send
from tests.bench.goals import Goal, judge
from tests.bench.process_tree import family
from tests.support.aged import life
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import free_port
from tests.support.process.status_page import Page

RATIO_MAX = 2
ROUNDS = 3
NOISE_S = 0.02  # a smaller cost counts as this much
PRESS = '[[source]]\nname = "press{0}"\ntopic = "press/{0}"\nsilence = "never"\ntags = "name,address\\nForce,value"\n'
IDLE_SHARE = 0.05  # of a core


def source_rows(count, tags):
    table = "name,address,scale\\n" + "".join(f"Zone{at},ai{at},0.1\\n" for at in range(tags))
    row = '[[source]]\nname = "m{0}"\ntopic = "site/m{0}/#"\nsilence = "never"\ntags = "{1}"\n'
    return "".join(row.format(number, table) for number in range(count))


class Site(ConfiguredGateway):
    """Its web UI is on. It has a press for each round, since the web UI would reuse a page."""

    def start(self, rows=""):
        self.page = Page(free_port())
        self.broker.settings["http.listen"] = f"127.0.0.1:{self.page.port}"
        self.pages_loaded = 0
        self.config.write_text(self.config.read_text() + "".join(map(PRESS.format, range(ROUNDS))) + rows)
        self.start_with_child_processes()
        self.page.wait()

    def cpu_s(self):
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return commands.ru_utime + commands.ru_stime + sum(map(exact_cpu_s, family(self.broker.pid)))


# What grows


async def clients(site, count):
    site.start()

    async def join(number):
        client = await Client.connect(site.broker.port, f"device{number}")
        await client.subscribe(f"command/device{number}/#")
        await client.publish(f"site/device{number}/data", reading(number))

    await each(count, join)


async def offline_sessions(site, count):
    site.start()
    await leave_sessions(site.broker, count, lambda number: f"command/device{number}")
    await send(site.broker, ((f"command/device{number % count}", reading(number)) for number in range(10 * count)))


async def subscriptions(site, count):
    site.start()
    scada = await Client.connect(site.broker.port, "scada", clean=False)
    for first in range(0, count, 100):
        await scada.subscribe(*map(tag_topic, range(first, first + 100)))


async def topics(site, count):
    site.start()
    await (await Client.connect(site.broker.port, "logger", clean=False)).subscribe("site/#")
    await send(site.broker, ((tag_topic(number), reading(number)) for number in range(count)))


async def retained_messages(site, count):
    site.start()
    await retain_topics(site.broker, count)


async def queued_messages(site, count):
    """The machines have been sending before the outage. In it, the queue displaces the history."""

    def readings(count):
        return ((tag_topic(number % 200), reading(number)) for number in range(count))

    site.broker.settings["store.max_bytes"] = "11MiB"
    site.start(life.collector_settings("archive", "site/#"))
    Passwords(site.broker.data_dir / "passwd").add("archive", b"secret")
    await asyncio.to_thread(site.ask, "reload")
    archive = await Client.connect(site.broker.port, "archive", clean=False, username="archive", password=b"secret")
    await archive.subscribe("site/#")
    await send(site.broker, readings(10_000))
    await archive.has_received(10_000)
    await archive.leave()
    await send(site.broker, readings(count))
    assert (await asyncio.to_thread(site.ask, "status"))["queue"]["messages"] >= count


async def machines(site, count, tags=10):
    site.start(source_rows(count, tags))
    payload = json.dumps({f"ai{at}": at for at in range(tags)}).encode()
    await send(site.broker, ((f"site/m{number % count}/data", payload) for number in range(10 * count)))


async def tags(site, count):
    await machines(site, 20, count // 20)


async def days(site, count):
    with mock.patch.object(life, "DAYS", count):
        ageing = multiprocessing.get_context("fork").Process(target=life.make_aged, args=[site.folder])
        ageing.start()  # its virtual clock needs an event loop of its own
        ageing.join()
    assert ageing.exitcode == 0
    site.start()


class Size(NamedTuple):
    grow: Callable
    small: int
    large: int
    exceptions: tuple[str, ...] = ()  # the work that is about all of them
    ratio_max: float = RATIO_MAX


WHOLE_PLANT = ("idle", "status", "doctor", "page", "source show")  # they look at each client and machine
READ_THE_SETTINGS = ("preview",)
SIZES = [
    Size(clients, 500, 5000, WHOLE_PLANT),
    Size(offline_sessions, 500, 5000, WHOLE_PLANT),
    Size(subscriptions, 2000, 20_000),
    Size(topics, 10_000, 100_000),
    Size(retained_messages, 10_000, 100_000),
    Size(queued_messages, 0, 1_000_000, ("preview",), ratio_max=1.5),
    Size(machines, 200, 2000, WHOLE_PLANT + READ_THE_SETTINGS),
    Size(tags, 2000, 20_000, WHOLE_PLANT + READ_THE_SETTINGS),
    Size(days, 30, 300),
]

# The work for the press


async def messages(site):
    historian = await (await Client.connect(site.broker.port, "historian", clean=False)).subscribe("press/#")
    press = await Client.connect(site.broker.port, "press")
    for number in range(1000):
        await press.publish(f"press/{number % ROUNDS}", reading(number), retain=number == 0)
        await press.settled()
    await historian.has_received(1000)
    await historian.leave()
    await press.leave()


async def logins(site):
    for _ in range(200):
        panel = await (await Client.connect(site.broker.port, "panel")).subscribe("press/+")
        await panel.has_received(1)
        await panel.leave()


async def idle(site):
    await asyncio.sleep(2)


def command(line, code=0):
    return lambda site: asyncio.to_thread(site.run, line, code)


async def page(site):
    name = f"press{site.pages_loaded}"
    site.pages_loaded += 1
    for path in (f"/source?name={name}", f"/source/trends.json?series=press/{name[-1]}&tag=Force"):
        answer = await asyncio.to_thread(site.page.get, path)
        assert answer.status == 200, answer.text


WORK = {
    "messages": messages,
    "logins": logins,
    "idle": idle,
    "status": command("status", None),
    "doctor": command("doctor", None),
    "source show": command("source show press0"),
    "preview": command("source tags press0 --set Force,scale=2 --dry-run"),
    "page": page,
}


async def cpu_s_of(site, work):
    rounds = []
    for _ in range(ROUNDS):
        before = site.cpu_s()
        await work(site)
        rounds.append(site.cpu_s() - before)
    return statistics.median(rounds)


async def end_of_background_work(site):
    """The history and the store are still busy with the load for a while."""
    for _ in range(30):
        before = site.cpu_s()
        await asyncio.sleep(2)
        if site.cpu_s() - before < 2 * IDLE_SHARE:
            return


async def costs_at(site, grow, count):
    """Return the CPU seconds of each work, and a bystander's longest wait during it."""
    await grow(site, count)
    await asyncio.to_thread(site.ask, "history_flush")
    await end_of_background_work(site)
    costs, stalls_ms = {}, {}
    for name, work in WORK.items():
        async with bystander(site.broker) as waits:
            costs[name] = await cpu_s_of(site, work)
        stalls_ms[name] = max(waits)
    return costs, stalls_ms


def measured(grow, count):
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder, Site(Path(folder)) as site:
        return asyncio.run(costs_at(site, grow, count))


def goals_of(size):
    (small, _), (large, stalls_ms) = measured(size.grow, size.small), measured(size.grow, size.large)
    what = f"{size.large:,} {size.grow.__name__.replace('_', ' ')}"
    goals = [
        Goal(
            f"{what}: {name}, {large[name]:.2f} s over {small[name]:.2f} s",
            max(large[name], NOISE_S) / max(small[name], NOISE_S),
            most=None if name in size.exceptions else size.ratio_max,
        )
        for name in WORK
    ]
    worst = max(stalls_ms, key=stalls_ms.get)
    return [*goals, Goal(f"{what}: longest wait, CPU ms, during {worst}", stalls_ms[worst], most=STALL_MS_MAX)]


async def edit_of_many(site):
    await machines(site, 2000, 20)

    def edit(count):
        return command(f"source tags {' '.join(f'm{number}' for number in range(count))} --set ai2,scale=2 --dry-run")

    one, many = await cpu_s_of(site, edit(1)), await cpu_s_of(site, edit(200))
    return [Goal(f"A tag edit on 200 of 2,000 machines, {many:.2f} s over {one:.2f} s for one", many / one, most=2)]


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="growth", description=__doc__)
    parser.add_argument("--only", action="append", choices=[size.grow.__name__ for size in SIZES], help="repeatable")
    options = parser.parse_args(arguments)
    allow_many_sockets()
    chosen = [size for size in SIZES if not options.only or size.grow.__name__ in options.only]
    statuses = [judge(goals_of(size)) for size in chosen]
    if not options.only or "machines" in options.only:
        with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder, Site(Path(folder)) as site:
            statuses.append(judge(asyncio.run(edit_of_many(site))))
    return max(statuses)


if __name__ == "__main__":
    sys.exit(main())
