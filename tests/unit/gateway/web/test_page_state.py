"""Views are rendered once for all viewers."""

import asyncio
import base64
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from gateway.broker.net.control import CommandError
from gateway.common.control import commands
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.web import page_state
from gateway.web.page_state import LOOKED_AT_MAX, VIEWS
from gateway.web.views import times
from tests.unit.gateway.web.node_rows import row
from tests.unit.gateway.web.reports import judged, session
from tests.unit.gateway.web.rig import Rig


def all_answers(rig: Rig) -> None:
    rig.answers |= {
        "session": session("s", subscriptions=[{"filter": "t", "qos": 1}]),
        "sparkplug_nodes": [row("g/e")],
        "source_facts": NO_FACTS | {"nodes": {"g/e": True}},
        "sparkplug_online": {"g/e": True},
        "sparkplug_values": {"fresh": True, "number": 1, "said": []},
        **judged(durability="os"),
    }


@pytest.mark.parametrize("name", sorted(VIEWS))
async def test_every_view_renders(tmp_path: Path, name: str) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        made = await rig.site.view(
            name, "uplink/cloud" if name == "destination" else "g/e" * (name in ("node", "session", "source"))
        )
        assert "Nothing to show" not in made.view
        assert len(made.view) > 100


@pytest.mark.parametrize("name", ["flows", "session", "sparkplug", "node"])
async def test_broker_errors_are_shown(tmp_path: Path, name: str) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers |= dict.fromkeys(("session", "sparkplug_nodes", "health"), CommandError("not that one"))
        assert "not that one" in (await rig.site.view(name, "x")).view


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
        rig.answers["sparkplug_nodes"] = []
        assert "g/nobody is not a known node" in (await rig.site.view("node", "g/nobody")).view


async def test_large_broker_responses_are_shared_between_pages(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        for _ in range(5):
            await rig.site.ask(commands.sparkplug_nodes.call())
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
        assert "durability" in (await rig.site.view("flows")).view
        rig.site.poll.number += 1
        assert "durability" in (await rig.site.view("flows")).view
    assert len([one for one in rig.asked if one["cmd"] == "doctor"]) == 1


@pytest.mark.parametrize("error", ["", "disk I/O error"])
async def test_page_header_shows_doctor_errors(tmp_path: Path, error: str) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers |= judged(store_error=error)
        await rig.site.poll.fresh()
        text = (await rig.get("/")).text
        assert ("failing: </span>1 problem" if error else "setting up: </span>") in text
        assert error in text


async def test_form_makes_the_next_page_ask_the_broker_again(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["report"]["sessions"] = [session("leaver")]
        assert "leaver" in (await rig.get("/sessions")).text
        rig.answers["report"]["sessions"] = []
        rig.site.forget()
        assert "leaver" not in (await rig.get("/sessions")).text


async def test_page_waits_only_once_for_a_frozen_broker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.web.control.ANSWER_S", 0.2)
    monkeypatch.setattr("gateway.web.poll.TIMED_OUT_S", 0.1)
    monkeypatch.setattr("gateway.web.poll.IDLE_S", 3600)
    async with Rig(tmp_path) as rig:
        rig.answers["report"] = frozen = asyncio.get_running_loop().create_future()
        for path in ("/", "/sources", "/flows"):
            assert "No broker: the broker is not responding" in (await rig.get(path)).text
        assert [one["cmd"] for one in rig.asked] == ["report"]
        frozen.set_result(None)


async def test_doctor_page_shows_the_doubts_about_live_sources(tmp_path: Path) -> None:
    sample = {"topic": "line/silo", "options": "true", "arrived": 1_772_445_600_000, "synchronised": True}
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        rig.answers["value_samples"] = [sample | {"payload": base64.b64encode(b'{"level":"19.5 m"}').decode()}]
        page = (await rig.site.view("flows")).view
        assert "on line/silo, a number in quotes has a unit" in page
        assert "apply the fix" in page


async def test_cached_answer_is_for_its_arguments_and_ends_in_time(tmp_path, virtual_clock):
    site = Rig(tmp_path).site
    site.control = AsyncMock(ask=AsyncMock(side_effect=range(9)))
    assert [await site.ask(commands.session.call(client_id=name)) for name in "aba"] == [0, 1, 0]
    await asyncio.sleep(1)
    assert await site.ask(commands.session.call(client_id="a")) == 2


async def test_view_is_shared_only_within_a_subject_role_and_zone_until_a_form_is_sent(tmp_path, monkeypatch):
    site, render = Rig(tmp_path).site, AsyncMock(return_value=("none", {"why": ""}))
    monkeypatch.setitem(VIEWS, "log", render)
    for subject, is_admin, zone in [("a", False, ":60"), ("a", True, ""), ("b", False, ""), ("a", False, "")] * 2:
        times.use_zone(zone)
        await site.view("log", subject, is_admin)
    assert render.call_count == 4
    site.forget()
    await site.view("log", "a")
    assert render.call_count == 5


@pytest.mark.parametrize(("sessions", "renewals"), [(3, 20), (150, 4), (3000, 2)])
async def test_a_larger_plant_renews_its_health_and_sources_less_often(tmp_path, monkeypatch, sessions, renewals):
    async with Rig(tmp_path) as rig:
        all_answers(rig)
        (await rig.site.poll.fresh())["status"]["sessions"]["total"] = sessions
        rig.asked.clear()
        for second in range(20):
            monkeypatch.setattr(page_state, "time", SimpleNamespace(monotonic=lambda second=second: second))
            await rig.site.health()
            await rig.site.ask(commands.source_facts.call())
            await rig.site.ask(commands.sparkplug_online.call())
        asked = [request["cmd"] for request in rig.asked]
        assert [asked.count(name) for name in ("health", "source_facts", "sparkplug_online")] == [renewals] * 2 + [20]
