"""A machine's page and its table of tags."""

import json

import pytest

from gateway.broker.machines.known_sources import KnownClient, KnownSource, KnownTopic
from gateway.broker.services.alarms import foreign_senders
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.util.times import utc_ms
from gateway.manage.machines.source_directory import NO_FACTS
from tests.unit.gateway.web.rig import rig as rig

OVEN = """[[input]]
name = "oven"
address = "modbus://127.0.0.1:1"
working_hours = "mon-fri 06:00-22:00"
tags = "name,address\\nHeat,40001"
"""


def add_oven(rig):
    rig.config.write_text(OVEN)
    rig.answers |= {"source_facts": NO_FACTS, "traffic": {"rows": []}}


async def test_page_has_the_working_hours_with_their_zone(rig, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    add_oven(rig)
    assert "<dt>working hours</dt><dd>mon-fri 06:00-22:00 UTC</dd>" in (await rig.get("/source?name=oven")).text


async def test_table_marks_the_values_to_wait_for_and_its_refresh_leaves_a_saves_result(rig, monkeypatch):
    add_oven(rig)
    taken = []
    monkeypatch.setattr(rig.site.results, "take", taken.append)
    text = (await rig.get("/sources/tags?name=oven")).text
    assert 'data-tag="Heat" data-awaited><span class="soft">none yet' in text
    assert 'data-refresh="/sources/tags?name=oven&amp;refresh=1"' in text
    assert 'data-tag="Heat"' in (await rig.get("/sources/tags?name=oven&refresh=1")).text
    assert len(taken) == 1


async def test_page_tells_of_the_values_that_a_node_has_lost_in_its_probe(rig):
    rig.config.write_text('[[source]]\nname = "saw"\nnode = "shed/saw"\n')
    rig.answers |= {"traffic": {"rows": []}, "sparkplug_nodes": [{"measured": {"lost": 30, "dead_link_lost": 11}}]}
    text = (await rig.get("/source?name=saw")).text
    assert "lost 41 values" in text and "No gap in seven days" not in text


def add_devices(rig, *logins, **facts):
    with load(SettingsOrigins(None, (f"data_dir={rig.config.parent}",)), {}).access_file.open("a") as file:
        file.writelines(f'{login} = "device"\n' for login in logins)
    rig.answers |= {"source_facts": NO_FACTS | facts, "traffic": {"rows": []}}


@pytest.mark.parametrize("name", ["hub", "pump"])
async def test_pages_of_both_machines_show_a_refusal_and_offer_the_allowance(rig, name):
    sender = {"login": "hub", "messages": 1, "claims": {"plant/pump/#": "pump"}}
    add_devices(rig, "hub", "pump", "saw", alarms=[found.as_row() for found in foreign_senders.refused([sender])])
    text = (await rig.get(f"/source?name={name}")).text
    assert "hub publishes on the topics of pump" in text and "None in 24 hours" not in text
    assert 'href="/sources/allow?name=hub"' in text
    assert "hub publishes" not in (await rig.get("/source?name=saw")).text


async def test_login_that_machines_share_is_not_listed_as_a_machine(rig):
    now, known = utc_ms(), KnownSource()
    for number in (1, 2):
        known.topics[f"tele/plug{number}"] = KnownTopic(now - 60_000, now, client=number)
        known.clients[number] = KnownClient(f"plug{number}", "plugs", f"plug{number}", now - 60_000, now)
    add_devices(rig, "plugs", known=[("source plugs", known.pack())])
    [group] = json.loads((await rig.get("/machines.json")).text)
    assert [machine["name"] for machine in group["machines"]] == ["plug1", "plug2"]
    text = (await rig.get("/source?name=plugs")).text
    assert "plug1, plug2" in text and "Edit the tags" not in text
