"""Views are rendered once for all viewers."""

import asyncio
import dataclasses
from pathlib import Path

import pytest

from gateway.doctor.snapshot import Gateway
from gateway.net.control import CommandError
from gateway.web.page_state import LOOKED_AT_MAX, VIEWS
from tests.unit.gateway.web.reports import session
from tests.unit.gateway.web.rig import Rig
from tests.unit.gateway.web.views.test_nodes import row

TOLD = {
    "gateway": {**dataclasses.asdict(Gateway(durability="os")), "collectors": []}, "clients": [], "keepers": [],
    "flows": [], "flows_left_out": 0, "nodes": [], "host_id": "", "uplinks": [],
}  # fmt: skip


def all_answers(rig: Rig) -> None:
    rig.answers |= {
        "session": session("s", subscriptions=[{"filter": "t", "qos": 1}]),
        "sparkplug_nodes": [row("g/e")],
        "sparkplug_values": {"fresh": True, "number": 1, "said": []},
        "doctor": TOLD,
    }


@pytest.mark.parametrize("name", sorted(VIEWS))
async def test_every_view_renders(tmp_path: Path, name: str) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        made = await rig.site.view(name, "g/e" * (name in ("node", "session")))
        assert "Nothing to show" not in made
        assert len(made) > 100


@pytest.mark.parametrize("name", ["flows", "session", "sparkplug", "node"])
async def test_broker_errors_are_shown(tmp_path: Path, name: str) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers |= dict.fromkeys(("session", "sparkplug_nodes", "doctor"), CommandError("not that one"))
        assert "not that one" in await rig.site.view(name, "x")


async def test_view_is_rendered_once_per_status_report(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        await rig.site.poll.ask()
        await asyncio.gather(*(rig.site.view("node", "g/e") for _ in range(10)))
        first = await rig.site.view("node", "g/e")
        values = [one for one in rig.asked if one["cmd"] == "sparkplug_values"]
        assert await rig.site.view("node", "g/e") is first
        assert len([one for one in rig.asked if one["cmd"] == "sparkplug_values"]) == len(values)
        await rig.site.poll.ask()
        await rig.site.view("node", "g/e")
        assert [one["after"] for one in rig.asked if one["cmd"] == "sparkplug_values"][-1] == 1


async def test_unknown_node_is_reported(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        assert "g/nobody is not a known node" in await rig.site.view("node", "g/nobody")


async def test_large_broker_responses_are_shared_between_pages(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        for _ in range(5):
            await rig.site.ask("sparkplug_nodes")
        assert len([one for one in rig.asked if one["cmd"] == "sparkplug_nodes"]) == 1


async def test_number_of_nodes_with_tracked_values_is_limited(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        for number in range(LOOKED_AT_MAX + 5):
            await rig.site.values_of(f"g/{number}")
        await rig.site.values_of("g/20")
        assert len(rig.site._values) == LOOKED_AT_MAX


async def test_doctor_runs_in_the_web_process(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        assert "durability" in await rig.site.view("flows")
        rig.site.poll.number += 1
        assert "durability" in await rig.site.view("flows")
    assert len([one for one in rig.asked if one["cmd"] == "doctor"]) == 1


@pytest.mark.parametrize("error", ["", "disk I/O error"])
async def test_page_header_shows_doctor_errors(tmp_path: Path, error: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["doctor"] = TOLD | {"gateway": TOLD["gateway"] | {"durability": "full", "store_error": error}}
        rig.answers["health"] = {"alarms": [], "restart_pending": []}
        monkeypatch.setattr("gateway.manage.operations.report.open_gaps", lambda gateway: [])
        await rig.site.poll.fresh()
        text = (await rig.get("/")).text
        assert ("failing: the store is failing: disk I/O error" if error else "ok: no alarm") in text
