"""Pages that show little, take pasted values, and notice a silent gateway."""

import asyncio

import pytest

from gateway.common.problems import catalogue
from gateway.common.settings.table import Settings
from gateway.manage.doctor.health import judge
from gateway.manage.wording.problem_lines import problem_lines
from gateway.web import live
from gateway.web.forms import settings
from gateway.web.views import advice, problems


@pytest.mark.parametrize(
    ("name", "pasted", "value"),
    [
        ("alarms.webhook", "https://chat.example/hooks/a1", "https://chat.example/hooks/a1"),
        ("store.max_bytes", "4GiB", "4GiB"),
        ("listen", "0.0.0.0:1883, [::1]:1883", ["0.0.0.0:1883", "[::1]:1883"]),
        ("primary_host.id", "4711", "4711"),
    ],
)
def test_setting_needs_no_quotes(name, pasted, value):
    assert settings.meant(name, pasted) == value


def test_settings_begin_with_the_everyday_ones_and_have_each_once():
    names = [[row["name"] for row in group["settings"]] for group in settings._groups(Settings())]
    assert names[0] == list(settings.EVERYDAY)
    assert sorted(name for group in names for name in group) == sorted(settings.TABLE)


def test_text_of_a_driver_stands_below_the_headline():
    cause = "connection failed: port 5432: Connection refused"
    health = judge([catalogue.OUTPUT_FAILING.found("plant", reason=cause, fix="start it", command="")], [])
    (line,) = problem_lines(health["reasons"], [])
    shown = problems.problem_of(line, True, 0)
    assert shown["cause"] == cause and "5432" not in shown["fault"] + advice.header([line], "")["title"]


async def test_stream_has_heartbeats_while_a_view_takes_long_and_ends_it_when_closed(monkeypatch):
    monkeypatch.setattr(live, "HEARTBEAT_S", 0.001)
    ended = asyncio.Event()

    async def events():
        try:
            yield await asyncio.Future()
        finally:
            ended.set()

    stream = live.with_heartbeat(events())
    assert [await anext(stream), await anext(stream)] == [live.event("heartbeat", "")] * 2
    await stream.aclose()
    await ended.wait()
