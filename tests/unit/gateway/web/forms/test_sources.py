import pytest

from gateway.manage.operations import sources
from gateway.web.views import times
from tests.unit.gateway.web.forms.scripted import Site


@pytest.mark.parametrize(
    ("typed", "values"),
    [({"values.decimal_comma": ""}, {}), ({"values.time_field": "t"}, {"decimal_comma": True, "time_field": "t"})],
)
async def test_options_for_reading_are_saved_as_a_whole(typed, values):
    row = {"name": "oven", "topic": "a", "node": None, "silence_s": 60, "settings": {"values": {"decimal_comma": True}}}
    site = Site((sources.list_, {"sources": [row | {"working_hours": "always"}]}))
    await site.open("/sources/edit", typed, name="oven")
    assert site.calls(sources.set_) == [{"name": "oven", "values": values}]


@pytest.mark.parametrize(
    ("typed", "changes"),
    [
        ({"working_hours": "mon-fri 06:00-22:00"}, {"working_hours": "mon-fri 06:00-22:00 Europe/Berlin"}),
        ({"working_hours": "mon-fri 06:00-22:00 UTC"}, {"working_hours": "mon-fri 06:00-22:00 UTC"}),
        ({"working_hours": "irregular"}, {"working_hours": "irregular"}),
        ({"working_hours": "sat 06:00-14:00 Asia/Tokyo", "silence": "2m"}, {"silence": "2m"}),
    ],
)
async def test_typed_hours_get_the_browsers_zone_and_stored_hours_keep_the_gateways(monkeypatch, typed, changes):
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    row = {"name": "oven", "topic": "a", "node": None, "silence_s": 60, "settings": {}}
    site = Site((sources.list_, {"sources": [row | {"working_hours": "sat 06:00-14:00"}]}))
    times.use_zone("Europe/Berlin:60")
    try:
        assert (await site.open("/sources/edit", name="oven")).texts["working_hours"] == "sat 06:00-14:00 Asia/Tokyo"
        await site.open("/sources/edit", typed, name="oven")
    finally:
        times.use_zone("")
    assert site.calls(sources.set_) == [{"name": "oven"} | changes]
