"""The trend's chart in Chromium, drawn from given results without a gateway."""

import itertools
from datetime import datetime

import pytest

from tests.support.process.harness import REPO

STATIC = REPO / "gateway/web/static"
HOUR = 3_600_000
SINCE = int(datetime.fromisoformat("2026-03-28T00:00+01:00").timestamp() * 1000)  # summer time begins 26 hours later
DRAW = """([lines, since, until]) => {
  trendChart.draw(document.getElementById("chart"), lines, since, until, (...period) => (window.zoomed = period));
}"""


@pytest.fixture
def page(browser):
    with browser.new_context(locale="en-GB", timezone_id="Europe/Warsaw") as context:
        page = context.new_page()
        page.set_content('<main><div class="card"><div id="chart"></div></div></main>')
        page.add_style_tag(path=STATIC / "app.css")
        for name in ("trend_scales.js", "trend_chart.js"):
            page.add_script_tag(path=STATIC / name)
        yield page


def at(hour):
    return SINCE + hour * HOUR


def line(tag, value_by_hour, unit="", bad_hours=(), **others):
    points = [[at(hour), value, hour not in bad_hours] for hour, value in value_by_hour.items()]
    result = {"since": SINCE, "holds_until": at(10), "holes": [], "offline": [], "last": {"unit": unit}}
    return {"tag": tag, "result": {**result, "points": points, **others}}


def draw(page, *lines, hours=10):
    page.evaluate(DRAW, [lines, SINCE, at(hours)])


def point_at(page, hour):
    area = page.locator(".pointer-area").bounding_box()
    page.mouse.move(area["x"] + area["width"] * hour / 10, area["y"] + 50)
    return page.locator(".readings label").all_text_contents()


def hours_of(page, selector):
    area, box = page.locator(".pointer-area").bounding_box(), page.locator(selector).bounding_box()
    return [round(10 * (x - area["x"]) / area["width"], 1) for x in (box["x"], box["x"] + box["width"])]


def test_line_ends_at_bad_quality_a_hole_and_an_offline_source(page):
    breaks = {"bad_hours": [2], "holes": [[at(4), at(6), "evicted"]], "offline": [[at(8), at(10)]]}
    draw(page, line("force", {1: 5, 2: 999, 3: 0, 7: 8}, before=[SINCE, 4, True], **breaks))
    readings = [point_at(page, hour + 0.5)[0].removeprefix("force: ") for hour in range(9)]
    assert readings == ["4", "5", "-", "0", "-", "-", "-", "8", "-"]
    assert page.locator(".trace").get_attribute("d").count("M") == 3
    assert hours_of(page, ".trace") == [0, 8]
    assert hours_of(page, ".bad-quality") == [2, 3]
    assert hours_of(page, ".hole") == [4, 6]


def test_each_unit_has_its_axis_and_a_hidden_tag_frees_it(page):
    draw(page, line("force", {1: 0, 2: 3000}, "N"), line("oil", {1: 20, 5: 24}, "°C"))
    labels = page.locator(".value-axes text")
    assert {"N", "3,000", "°C", "24"} <= set(labels.all_text_contents())
    assert point_at(page, 3) == ["force: 3000", "oil: 20"]
    page.get_by_role("checkbox", name="force").uncheck()
    assert labels.all_text_contents() == ["°C", "20", "21", "22", "23", "24"]
    assert page.locator(".trace").count() == 1


@pytest.mark.parametrize(("start", "end", "period"), [(2, 5, (2, 5)), (5, -0.2, (0, 5)), (5, 5, None)])
def test_drag_zooms_within_the_period_and_a_click_does_not(page, start, end, period):
    draw(page, line("force", {1: 5}))
    point_at(page, start)
    page.mouse.down()
    point_at(page, end)
    page.mouse.up()
    assert page.evaluate("window.zoomed") == (period and pytest.approx([at(hour) for hour in period], abs=60_000))


def test_any_values_fit_a_phone_with_different_labels(page):
    page.set_viewport_size({"width": 360, "height": 700})
    for values in ([0], [-7, -7], [0.3, 0.1 + 0.2], [1e-9, 3e-9], [2**32, 2**32 + 1], [-1.7e308, 1.7e308], [0, 5e-324]):
        draw(page, line("x", dict(enumerate(values))))
        labels, chart = page.locator(".value-axes text"), page.locator("svg").bounding_box()
        assert 2 <= labels.count() == len(set(labels.all_text_contents())), values
        for shape in itertools.chain(labels.all(), page.locator("circle").all()):
            box = shape.bounding_box()
            assert box["x"] >= chart["x"] - 2 and chart["y"] < box["y"] < chart["y"] + chart["height"], values


def test_ticks_stay_at_round_local_times_when_summer_time_begins(page):
    page.set_viewport_size({"width": 800, "height": 700})
    draw(page, line("x", {}), hours=47)
    clocks = page.locator(".time-axis text").all_text_contents()[::2]
    assert clocks == ["00:00", "06:00", "12:00", "18:00"] * 2 + ["00:00"]


def test_tags_are_told_apart_by_source_quality_bar_and_scale(page):
    counter = line("x", {1: 0, 2: 10**6, 8: 0}, bad_hours=[8], series="press")
    switch = line("x", {1: 0, 2: 1, 8: 0}, bad_hours=[8], series="saw", last={"unit": "", "value": False})
    draw(page, counter, switch)
    assert point_at(page, 3) == ["x of press: 1000000", "x of saw: 1"]
    bars, traces = page.locator(".bad-quality").all(), page.locator(".trace").all()
    assert [bar.get_attribute("fill") for bar in bars] == [trace.get_attribute("stroke") for trace in traces]
    assert bars[0].get_attribute("y") != bars[1].get_attribute("y")
    assert all(trace.bounding_box()["height"] > 200 for trace in traces)
