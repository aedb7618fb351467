"""A PLC's page and its table of tags."""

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
