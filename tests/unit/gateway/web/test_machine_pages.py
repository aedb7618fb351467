"""A PLC's page and its table of tags."""

from gateway.manage.source_directory import NO_FACTS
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
