"""The report's timeline, the collectors' state, the topic browser and the log filter in Chromium."""

import csv
import io
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import openpyxl
import pytest

from tests.browser import chromium
from tests.browser.conftest import visit
from tests.browser.pages import accessible, see
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.status_page import broker_with_page
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, control

CONFIG = """
[primary_host]
id = "scada"
[[collector]]
name = "scada"
product = "ignition"
topics = ["spBv1.0/#"]
[[collector]]
name = "away"
topics = ["line/#"]
"""


class ReportingGateway(NamedTuple):
    broker: Broker
    address: str
    source: Source


@pytest.fixture(scope="module")
def site(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReportingGateway]:
    """A gateway at which one collector has 30 messages, one has yet to get them, and one has lost them."""
    folder = tmp_path_factory.mktemp("report")
    (folder / "forebay.toml").write_text(CONFIG)
    broker, page = broker_with_page(folder / "data", {}, arguments=["--config", str(folder / "forebay.toml")])
    with broker, Wire.connect(broker.port, "plc", keepalive=0) as plc:
        page.wait()
        for name in ("away", "unlucky"):
            with Wire.connect(broker.port, name, clean=False) as wire:
                wire.subscribe("line/#", qos=1)
        with Wire.connect(broker.port, "historian", clean=False) as historian:
            historian.subscribe("line/#", qos=1)
            for number in range(30):
                plc.publish_done("line/a", b"%d" % number, qos=1)
                historian.take(1)
            historian.ping()
        plc.publish_done("yard/gate", b"open", qos=1)
        control(broker, "discard", client_id="unlucky")
        source = Source("n", plc.publish, utc_ms)
        source.births()
        plc.ping()
        yield ReportingGateway(broker, f"http://127.0.0.1:{page.port}", source)
        assert "Traceback" not in broker.log()


@pytest.fixture
def page(browser: Any) -> Iterator[Any]:
    yield from visit(browser, 360, None, bypass_csp=True)  # for axe


def states(page: Any, name: str) -> set[str]:
    bars = page.get_by_role("group", name=f"Timeline of {name}:").locator("rect")
    return {bar.get_attribute("class") for bar in bars.all()}


def test_timeline_shows_delivered_queued_and_missing_and_can_be_downloaded(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report")
    assert "delivered" in states(page, "historian")
    assert "queued" in states(page, "away")
    assert "missing" in states(page, "unlucky")
    assert "missing" not in states(page, "historian") | states(page, "away")
    page.get_by_role("heading", name="incomplete Messages are missing").wait_for()
    page.get_by_text("Messages by source and topic").click()
    assert re.search(r"line/a\s+Messages: 30\s+Last seen: \d", page.locator("#topics").inner_text())
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    if not isinstance(axe := chromium.axe(), str):
        accessible(page, axe, page.url)
    page.get_by_role("group", name="Timeline of unlucky").get_by_role("link").first.click()
    selected = page.locator(".gap:has(:target)")
    assert re.search(r"30 messages are missing for unlucky.*Cause: deleted by an", selected.inner_text(), re.DOTALL)
    assert selected.get_by_role("link").all_inner_texts() == ["Resend", "Acknowledge", "Zoom in"]
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    rows = csv.DictReader(Path(download.value.path()).read_text().splitlines())
    gaps = [row for row in rows if row["type"] == "gap" and row["cause"] == "discarded"]
    assert {row["destination"] for row in gaps} == {"unlucky"}
    assert sum(int(row["messages"]) for row in gaps) == 30

    for first, last, text in (
        ("2020-01-01", "2020-01-02", "There was no destination"),
        ("2020-01-03", "2020-01-02", "ends before it begins"),
    ):
        page.get_by_label("From", exact=True).fill(f"{first}T00:00")
        page.get_by_label("Until").fill(f"{last}T00:00")
        page.get_by_role("button", name="Show").click()
        see(page, text)


def test_shift_and_its_export_end_just_before_until(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report")
    page.get_by_label("From", exact=True).fill("2020-01-01T06:00")
    page.get_by_label("Until").fill("2020-01-01T14:00")
    page.get_by_role("button", name="Show").click()
    see(page, "06:00:00 to 13:59:59")
    assert page.get_by_label("Until").input_value() == "2020-01-01T14:00"
    with page.expect_request("**/history.csv?*") as export:
        page.get_by_role("button", name="Values as CSV").click()
    assert "until=2020-01-01T14%3A00" in export.value.url


def test_export_and_resend_take_the_period_as_it_is_typed_without_show(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report?last=15m")
    for button in ("Values as CSV", "Resend a period"):
        page.get_by_label("From", exact=True).fill("2020-01-01T06:00")
        page.get_by_label("Until").fill("2020-01-01T14:00")
        page.get_by_role("button", name=button).click()
        if button == "Values as CSV":
            see(page, "there is nothing to export")
            page.get_by_role("link", name="Back").click()
            assert page.get_by_label("Until").input_value() == "2020-01-01T14:00"
    see(page, "Send a period of the history again")
    assert [page.locator(f"#field-{name}").input_value() for name in ("since", "until")] == [
        "2020-01-01T06:00",
        "2020-01-01T13:59:59",
    ]


def test_csv_files_have_the_times_of_the_browsers_zone(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report?last=15m")
    page.context.add_cookies([{"name": "forebay_zone", "value": "Asia/Kolkata:330", "url": site.address}])
    page.get_by_label("From", exact=True).fill("2020-01-01T06:00")
    page.get_by_label("Until").fill("2099-01-01T06:00")
    for button, column in (("Values as CSV", "time"), ("Download CSV", "from")):
        with page.expect_download() as download:
            page.get_by_role("button", name=button).click()
        assert next(csv.DictReader(Path(download.value.path()).read_text().splitlines()))[column].endswith("+05:30")


def test_workbook_has_the_values_in_the_browsers_zone(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report?last=15m")
    page.context.add_cookies([{"name": "forebay_zone", "value": "Asia/Kolkata:330", "url": site.address}])
    page.get_by_label("Until").fill("2099-01-01T06:00")  # the fields were filled in for the former zone
    with page.expect_download() as download:
        page.get_by_role("button", name="Excel, one sheet").click()
    book = openpyxl.load_workbook(io.BytesIO(download.value.path().read_bytes()))
    headings, *rows = book["Values"].values
    assert download.value.suggested_filename == "history.xlsx"
    assert headings[0] == "Time (IST)" and rows


def test_selected_source_shows_when_nothing_collected_it(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/report?last=15m")
    page.get_by_text("Messages by source and topic").click()
    page.locator("#topics").get_by_role("link", name="yard/gate").click()
    assert "yard/gate" in page.locator("section", has_text="Sent while no destination").inner_text()
    page.get_by_label("Machine or topic").fill("line/a")
    page.get_by_role("button", name="Show").click()
    see(page, "Messages of line/a: 30")
    assert page.get_by_text("Sent while no destination").count() == 0


def test_collectors_show_state_and_backlog_and_link_to_their_queues(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/destinations")
    page.locator("li", has_text="ignition").filter(
        has_text=re.compile(r"offline.*\d+ queued", re.DOTALL)
    ).first.wait_for()
    state = re.compile(r"offline.*30 queued", re.DOTALL)
    away = page.locator("li", has_text="line/#").filter(has_text=state).first
    away.get_by_role("link", name="away").click()
    page.get_by_role("heading", name="away").wait_for()


def test_topic_browser_decodes_sparkplug_and_does_not_count_as_delivery(page: Any, site: ReportingGateway) -> None:
    before = control(site.broker, "status")["counters"]
    page.goto(f"{site.address}/topics")
    see(page, "Watching #")
    site.source.data()  # it has only an alias, and its birth was earlier
    page.get_by_role("row", name=f"spBv1.0/g/DDATA/n/plc a = {site.source.made[-1].value}").wait_for()
    assert page.get_by_text("certificates").count() == 0
    after = control(site.broker, "status")["counters"]
    assert [after[name] - before[name] for name in ("received_qos0", "sent_qos0", "sent_bytes_qos0")] == [1, 0, 0]
    flows = control(site.broker, "doctor")["flows"]
    assert [one for flow in flows for one in flow["targets"] if "browser" in one["client_id"]] == []


def test_log_is_filtered(page: Any, site: ReportingGateway) -> None:
    page.goto(f"{site.address}/log")
    word = page.locator(".log .text").last.inner_text()
    for text, expected in (("no such words", "No recent line matches"), (word.upper()[:100], word)):
        page.get_by_label("Only lines with").fill(text)
        page.get_by_role("button", name="Filter").click()
        page.wait_for_url(re.compile(f"text={text[:1]}"))
        see(page, expected)
