"""Every page stays small for a very large plant, and reports how many items it omits."""

import asyncio
import base64
import dataclasses
import math
import re
import urllib.parse
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.broker.server.snapshot import Gateway
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.status.diagnostics import Client, Session
from gateway.common.status.drop_reasons import DROP_REASONS
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.web.page_state import VIEWS
from gateway.web.render import HERE
from gateway.web.views.history import POINTS, RecentFigures
from gateway.web.views.nodes import DEVICES_MAX
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.web.node_rows import row
from tests.unit.gateway.web.reports import by_role, judged, report, session, uplink
from tests.unit.gateway.web.rig import Rig

pytestmark = pytest.mark.slow

BYTES_MAX: Final = 175_000  # with all that the page loads, as tests/browser weighs a real one
MANY: Final = 1200
ALARMS: Final = {problem.alarm for problem in PROBLEMS.values() if not problem.surveyed}


def name(number: int) -> str:
    """Return a name of 60 characters, some of which take several bytes in HTML."""
    return f"Presse {number:04} & Söhne <Halle 3>".ljust(60, "x")


def topic(number: int) -> str:
    """Return a topic of 200 characters."""
    return f"Werk/Halle 3 & 4/{number:04}/".ljust(200, "t")


def doctor() -> dict[str, Any]:
    """Return a doctor response with as many publishers as collectors; each collector loses messages while offline."""
    collectors = [name(number) for number in range(MANY)]
    publishers = [name(MANY + number) for number in range(MANY)]
    clients = [Client(client_id=one, peer="10.0.0.7:5123", clean=True) for one in collectors + publishers]
    keepers = [
        Session(client_id=one, persistent=False, subscriptions={topic(number): 0})
        for number, one in enumerate(collectors)
    ]
    flows = [
        {
            "publisher": publisher,
            "topic": topic(number),
            "qos": [0],
            "targets": [{"client_id": collectors[number], "qos": 0}],
            "sparkplug": False,
            "closed": False,
        }
        for number, publisher in enumerate(publishers)
    ]
    return {
        "gateway": {**dataclasses.asdict(Gateway()), "collectors": []},
        "clients": [dataclasses.asdict(client) for client in clients],
        "keepers": [dataclasses.asdict(keeper) for keeper in keepers],
        "flows": flows,
        "timestamped": [],
        "flows_left_out": 0,
        "nodes": [],
        "host_id": "",
        "uplinks": [],
    }


def values() -> dict[str, Any]:
    """Return the birth of a node with long names and long string values."""
    texts = [
        spb.chunk(1, name(number).encode()) + spb.number(4, 12) + spb.chunk(15, b'"' * 500) for number in range(MANY)
    ]
    said = ["NBIRTH", "", base64.b64encode(spb.nbirth(0, 0, 1_700_000_000_000, *texts)).decode()]
    return {"fresh": True, "number": 1, "said": [said]}


async def fill(rig: Rig) -> None:
    """Load the rig with the largest responses the broker may send and an hour of history."""
    given = report(
        sessions=[session(name(number), queue_messages=123_456_789) for number in range(100)],
        log=[[number, 1_700_000_000_000, "warning", '"' * 1000] for number in range(1, 501)],
    )
    given["status"]["sessions"]["total"] = MANY
    given["status"]["drops"] = dict.fromkeys(DROP_REASONS, 123_456_789)
    given["status"]["uplinks"] = [uplink(name=name(number), error=topic(number)) for number in range(MANY)]
    filters = [{"filter": topic(number), "qos": 1} for number in range(MANY)]
    devices = {name(number): {"DDATA": [0, 4, 0]} for number in range(10 * DEVICES_MAX)}
    alarms = [{"alarm": kind, "subject": name(n), "text": topic(n)} for kind in ALARMS for n in range(5)]
    client = {"user": "", "host": "10.0.0.7", "connected": True, "since": 0, "messages": 1, "rate": 1.0}
    clients = [client | {"client_id": name(number), "topics": [topic(number)][: number % 2]} for number in range(MANY)]
    clients[7]["topics"] = [topic(MANY + number) for number in range(200)]
    refusal = {"host": "10.0.0.7", "client_id": name(7), "user": "", "why": topic(7), "count": 1, "last": 0}
    rig.answers |= {
        "report": given,
        "source_facts": NO_FACTS | {"clients": clients, "refusals": [refusal] * 200},
        "session": session("collector", subscriptions=filters, drops=dict.fromkeys(DROP_REASONS, 123_456_789)),
        "sparkplug_nodes": [row(f"{name(number)}/{name(number)}", devices=devices) for number in range(100)],
        "sparkplug_online": {f"{name(number)}/{name(number)}": True for number in range(MANY)},
        "sparkplug_values": values(),
        **judged(),
        "doctor": doctor(),
        "health": {"alarms": alarms, "source_names": {}},
        "surveyed": None,
        "value_samples": [],
        "sessions_by_role": by_role(
            *(session(name(number), subscriptions=filters[:1]) for number in range(MANY)),
            senders=[session(name(MANY + number)) for number in range(MANY)],
        ),
    }
    history = RecentFigures()
    now = asyncio.get_running_loop().time()
    for second in range(POINTS):
        for one in given["sessions"]:
            one["queue_messages"] = 123_456_789 * (second % 7)
        given["status"]["queue"]["messages"] = 123_456_789 * (second % 7)
        history.take(given, now - POINTS + second)
    rig.site.poll.history = history


def loaded(page: str) -> int:
    """Return the resources that the browser loads with the page."""
    return sum(path.stat().st_size for path in (HERE / "static").iterdir() if f"/static/{path.name}" in page)


# The page of one destination does not list the plant's sessions or sources.
@pytest.mark.parametrize("view", [*(view for view in VIEWS if view != "destination"), "uplinks"])
async def test_full_page_stays_small_and_reports_omissions(tmp_path: Path, view: str) -> None:
    query = {"session": "?id=collector", "node": f"?id={urllib.parse.quote(name(7) + '/' + name(7))}"}
    query["source"] = f"?name={urllib.parse.quote(name(7))}"
    async with Rig(tmp_path) as rig:
        await fill(rig)
        if view in ("overview", "flows"):
            await rig.site.judged(with_doctor=True)  # a page of so large a gateway does not wait for it
            rig.site._health_until = math.inf
        if view == "source":
            await rig.site.view("source", name(7))  # nor for a source's details
        said = await rig.get(f"/{view}".removesuffix("overview") + query.get(view, ""))
    size = len(said.text.encode()) + loaded(said.text)
    assert size < BYTES_MAX
    assert size > BYTES_MAX // 3 or view in ("diagnostics", "source"), "this page is not full"
    omitted = {
        "overview": r"of 2,400 <span[^>]*>destinations",
        "diagnostics": list(DROP_REASONS)[-1],
    }  # the latter omits nothing
    omitted["source"] = "192 more topics"
    more = r"[1-9]\d* (more|earlier lines)([^<]*<code>(forebay|journalctl) |[ a-z]*: find them)"
    assert re.search(omitted.get(view, more), said.text)


async def test_large_shared_subscription_lists_only_some_members(tmp_path: Path) -> None:
    members = [name(number) for number in range(MANY)]
    async with Rig(tmp_path) as rig:
        group = session("$share/g/t", kind="group", subscriptions=[{"filter": "t", "qos": 2, "members": members}])
        rig.answers["session"] = group
        said = await rig.get("/session?id=$share/g/t")
    assert len(said.text.encode()) < BYTES_MAX // 2
    assert f"and {MANY - 100} more" in said.text


async def test_page_size_stays_bounded_with_large_settings_tables(tmp_path: Path) -> None:
    filters = ", ".join(f'"{topic(number)}"' for number in range(MANY))
    async with Rig(tmp_path, config=f"application_log.capture = [{filters}]\n") as rig:
        said = await rig.get("/settings")
    assert "forebay config get application_log.capture" in said.text
    assert len(said.text.encode()) + loaded(said.text) < BYTES_MAX
