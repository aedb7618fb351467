"""A plant of 120 machines on a bad morning: the database is down, a line is silent, and so is one meter."""

import io
import json
import math
import re
import tomllib
from typing import NamedTuple

import openpyxl
import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access, stored_role
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, Stand, sign_in, visit
from tests.browser.pages import WHERE, accessible, follow, save_for_docs, see
from tests.support.mqtt.wire import Wire
from tests.support.named_plant import Machine, Traffic, machines, source_tables
from tests.support.peers.required import require
from tests.support.process.harness import free_port
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.checking_relay import utc_ms

pytestmark = pytest.mark.slow

HEIGHT = 800
MARKUP_LABEL, MARKUP_GROUP = '<img src=x> "Press"', "<b>Hall</b> & co"
DESTINATIONS = """
[[collector]]
name = "historian"
topics = ["plant/#"]
[[output]]
name = "plantdb"
type = "postgresql"
url = "postgresql://127.0.0.1:{port}"
database = "plant"
user = "forebay"
topics = ["plant/#"]
"""
OVEN_TAGS = "name,address,type,scale,unit\nTemperature,30008,int16,0.1,°C\nHeating,00004,,,"
PROBLEMS = ["plantdb cannot store values", "Line 2 is silent: all 18 machines", "Compressor meter 1 is silent"]


class Morning(NamedTuple):
    stand: Stand
    login: object
    marked_up: Machine


def with_markup(machine):
    label = MARKUP_LABEL if machine.label == "Press 4" else machine.label
    return machine._replace(label=label, group=MARKUP_GROUP if machine.group == "Press shop" else machine.group)


def is_silent(machine):
    return machine.group == "Line 2" or machine.label == "Compressor meter 1"


@pytest.fixture(scope="module")
def morning(browser, tmp_path_factory):
    folder = tmp_path_factory.mktemp("morning")
    plant = machines() if WHERE else list(map(with_markup, machines()))
    silent = [one for one in plant if is_silent(one)]
    tables = source_tables(silent, "5s") + source_tables([one for one in plant if one not in silent], "1h")
    (config := folder / "forebay.toml").write_text(DESTINATIONS.format(port=free_port()) + tables)
    settings = {"http.login": "always", "allow_anonymous": "true"}
    broker, site = broker_with_page(folder / "data", settings, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add(USER, PASSWORD.encode())
    with (access := Access(broker.data_dir / "access.toml")).change():
        access.set_role(USER, stored_role(ADMIN, set()))
    stand = Stand(broker, site, None, config, 0)
    with broker, Traffic(broker.port, plant, 4).start() as traffic:
        site.wait()
        pages = visit(browser, 1280, None)
        sign_in(page := next(pages), stand)
        see(page, "120 of 120 sources sending")
        traffic.off = {one.name for one in silent}
        wait_for(
            lambda: len(lines := problems_of(page)) == 3 and all(map(str.endswith, lines, PROBLEMS, strict=True)),
            page.content,
        )
        see(page, "101 of 120 sources sending")
        login = page.context.storage_state()
        next(pages, None)
        yield Morning(stand, login, next(one for one in plant if one.label in (MARKUP_LABEL, "Press 4")))
        assert "Traceback" not in broker.log()


def problems_of(page):
    return page.locator(".problem summary > :nth-child(2)").all_inner_texts()


def opened(browser, morning, width=1280, **options):
    for page in visit(browser, width, morning.login, **options):
        page.goto(morning.stand.address)
        see(page, "All received data is safe")
        yield page


@pytest.fixture
def page(browser, morning):
    yield from opened(browser, morning)


def bottom_of(locator):
    return max(box["y"] + box["height"] for box in (one.bounding_box() for one in locator.all()))


def names_in(page):
    return page.locator(".machines [scope=row]").all_inner_texts()


def test_the_first_screen_has_the_whole_morning(browser, morning, width):
    for page in opened(browser, morning, width):
        see(page, "Values for plantdb wait in the queue. Nothing arrives from 19 machines.")
        assert [line.removeprefix("The database ") for line in problems_of(page)] == PROBLEMS
        assert page.locator(".tiles a").count() == 120 and page.locator(".tiles .warn").count() == 19
        assert bottom_of(page.locator(".headline, .flow, .problem")) <= HEIGHT
        assert width < 1280 or bottom_of(page.locator(".plant > section")) <= HEIGHT
        assert page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize(("width", "scheme"), [(390, "light"), (1280, "dark"), (1280, "light")])
def test_axe_finds_no_violation_and_markup_stays_text(browser, morning, width, scheme):
    axe = chromium.axe()
    require(missing=axe if isinstance(axe, str) else "")
    name = morning.marked_up.name
    for page in opened(browser, morning, width, color_scheme=scheme, bypass_csp=True):
        for path, text in (
            ("/", MARKUP_GROUP),
            ("/sources?find=press", MARKUP_LABEL),
            (f"/source?name={name}", "Oil temperature"),
            ("/source?name=m026", "has sent nothing"),
            (f"/values?filter=plant/{name}/%23", "Oil temperature"),
            ("/report", MARKUP_GROUP),
            (f"/sources/tags?name={name}", f"Tags of {MARKUP_LABEL}"),
            (f"/sources/rename?name={name}", f"{MARKUP_LABEL} ({name})"),
            ("/flows?find=img", f"{MARKUP_LABEL} has no"),
            (f"/trend?source={name}&tag=Force&since=1h", f"Force of {MARKUP_LABEL}"),
            (f'/sources/group?selection={{"names":["{name}"],"groups":[]}}', MARKUP_LABEL),
        ):
            page.goto(morning.stand.address + path)
            see(page.locator("main"), text)
            accessible(page, axe, path)
            assert page.locator("main img, main b:text-is('Hall')").count() == 0, path


def test_each_state_has_a_shape_of_its_own(page):
    shapes = page.evaluate(
        """() => ["good", "idle", "off", "past", "warn", "bad"].map((mark) => {
          const tag = document.body.appendChild(document.createElement("span"));
          tag.className = `tag ${mark}`;
          return getComputedStyle(tag, "::before").clipPath;
        })"""
    )
    assert len(set(shapes) - {"none"}) == 6
    assert page.locator(".tiles .warn").first.evaluate("one => getComputedStyle(one, '::before').clipPath") == shapes[4]


def test_a_problem_leads_to_its_group_by_keyboard(page):
    page.locator(".problem summary").first.focus()
    for key in ("Tab", "Enter", "Tab"):
        page.keyboard.press(key)
    assert page.evaluate("document.activeElement.textContent") == "Show Line 2"
    page.keyboard.press("Enter")
    see(page, "Show all groups")
    assert len(names_in(page)) == 18
    page.get_by_role("img", name=re.compile("is interrupted since")).nth(17).wait_for()


def test_machines_are_found_sorted_selected_and_moved_by_keyboard(page, morning):
    def press(role, name, key="Enter"):
        page.get_by_role(role, name=re.compile(f"^{name}")).focus()
        page.keyboard.press(key)

    def groups_in_settings():
        return [row.get("group") for row in tomllib.loads(morning.stand.config.read_text())["source"]]

    follow(page, "Sources")
    assert names_in(page)[0] == "Compressor meter 1" and len(names_in(page)) == 12, "only the mixed group is unfolded"
    press("link", "Packaging")
    wait_for(lambda: len(names_in(page)) == 32)
    assert page.evaluate("document.activeElement.ariaExpanded") == "true", "the focus stays"
    press("checkbox", "All of Line 1", "Space")
    see(page, "26 selected")

    page.get_by_label("Find a machine").focus()
    page.keyboard.type("dryer")
    wait_for(lambda: len(names_in(page)) == 10)
    assert page.locator("#selected").is_hidden(), "a search deselects"
    press("link", "Machine")
    page.locator("[aria-sort=ascending]", has_text="Machine").wait_for()
    page.keyboard.press("Enter")
    wait_for(lambda: names_in(page)[:2] == ["Dryer 10", "Dryer 9"])

    press("checkbox", "All of Moulding", "Space")
    press("checkbox", "Dryer 10", "Space")
    see(page, "9 selected")
    press("button", "Move to a group")
    see(page, "9 machines: Dryer 1, Dryer 2")
    page.get_by_label("Group", exact=True).fill("Drying")
    page.keyboard.press("Enter")
    see(page, "The group is changed")
    assert (groups_in_settings().count("Drying"), groups_in_settings().count("Moulding")) == (9, 21)
    page.get_by_role("checkbox", name="All of Drying").wait_for()
    press("button", "Undo")
    see(page, "is undone")
    assert "Drying" not in groups_in_settings()


def test_a_folded_group_is_paused_and_resumed(page, morning):
    def paused():
        rows = tomllib.loads(morning.stand.config.read_text())["source"]
        return [row["group"] for row in rows if "paused_until" in row]

    def act(button):
        page.get_by_role("checkbox", name="All of Packaging").check()
        page.locator("#selected").get_by_role("button", name=button, exact=True).click()
        see(page, "20 machines: Filler 1")

    follow(page, "Sources")
    act("Pause")
    page.get_by_label("Until").fill(page.evaluate("new Date(Date.now() + 2e8).toISOString().slice(0, 16)"))
    page.get_by_role("button", name="Pause").click()
    see(page, "The pause has begun")
    assert paused() == ["Packaging"] * 20
    act("End the pause")
    page.get_by_role("button", name="End the pause").click()
    see(page, "The pause has ended")
    assert paused() == []


def test_a_machines_page_begins_with_its_values_and_their_past(page, morning):
    with page.expect_response("**/source/trends.json?*") as trends:
        page.goto(f"{morning.stand.address}/source?name={morning.marked_up.name}")
    force = trends.value.json()[0]
    assert force["tag"] == "Force" and force["points"] and all(0 <= value <= 1860 for _, value in force["points"])
    see(page, "with their last hour")
    see(page, "Its values wait in the queue of plantdb")
    assert page.get_by_role("heading", level=1).inner_text() == MARKUP_LABEL
    assert page.locator(".readouts h3").all_inner_texts()[:3] == ["Force", "Stroke rate", "Parts"]
    assert bottom_of(page.locator(".readouts > a")) <= page.locator(".split").bounding_box()["y"] < HEIGHT
    page.locator(".menu summary").press("Enter")
    page.keyboard.press("Tab")
    assert page.evaluate("document.activeElement.textContent") == "Pause"
    page.keyboard.press("Escape")
    assert page.get_by_role("link", name="Pause").is_hidden()


def test_the_tree_follows_only_unfolded_machines_and_searches_all(page):
    watches = []
    page.on("request", lambda request: request.method == "POST" and watches.append(request.post_data_json))
    follow(page, "Live values")
    page.locator("summary", has_text="Utilities").press("Enter")
    page.locator("summary", has_text="Boiler 1").press("Space")
    page.get_by_role("row", name=re.compile(r"^Oil temperature 4\d(\.\d)? °C good")).wait_for()
    assert watches == [{"sources": ["m109"]}]
    page.get_by_label("Find a machine, a tag or a topic").fill("m110/data/oil")
    wait_for(lambda: page.locator("#tree .fold").all_inner_texts() == ["Utilities 12", "Chiller 1", "plant/m110/data"])
    page.get_by_label("Find a machine, a tag or a topic").fill("Gas meter 2")
    see(page, "6 values")


def test_the_report_has_a_band_and_offers_a_sheet_for_each_machine(page):
    follow(page, "Report")
    assert page.locator("#machines .bands .band").count() == 120
    assert page.locator("#machines .bands .band:has(.open)").count() == 19
    with page.expect_download() as download:
        page.get_by_role("button", name="Excel, a sheet for each machine").click()
    sheets = openpyxl.load_workbook(io.BytesIO(download.value.path().read_bytes()), read_only=True).sheetnames
    assert len(sheets) >= 120 and {"Boiler 1", "Oven 2.1"} <= set(sheets)


def send_a_shift(port):
    """An oven heats up, holds its temperature for 16 hours, and cools down."""
    temperature = 20.0
    with Wire.connect(port, "oven") as oven:
        for minutes_ago in range(24 * 60, 0, -2):
            target = 180 if 3 * 60 < minutes_ago < 19 * 60 else 20
            power = min(max(target - temperature, 0) + 8 * (target > 20), 45)
            temperature += (target - temperature) / 20 + math.sin(minutes_ago / 7) / 2
            tags = (("Temperature", temperature, "°C"), ("Power", power, "kW"))
            at = utc_ms() - 60_000 * minutes_ago
            values = [
                {"tag": tag, "value": round(value, 1), "unit": unit, "timestamp": at} for tag, value, unit in tags
            ]
            oven.publish_done("plant/oven", json.dumps(values).encode(), qos=1)


@pytest.mark.skipif(not WHERE, reason="it only takes the pictures of the manual")
def test_pictures(page, morning):
    for name, path in (
        ("overview", "/"),
        ("sources", "/sources"),
        ("machine", f"/source?name={morning.marked_up.name}"),
    ):
        page.goto(morning.stand.address + path)
        page.wait_for_timeout(2500)  # for values and their trends
        save_for_docs(page, f"morning-{name}-1280")

    page.goto(f"{morning.stand.address}/sources/tags?name={morning.marked_up.name}")
    page.get_by_label("Name of Force", exact=True).fill("Ram force")
    page.get_by_label("Scale of Motor current", exact=True).fill("0.1")
    save_for_docs(page, "tags-1280")
    page.get_by_role("button", name="Save the changes").first.click()
    see(page, "Nothing is saved yet")
    save_for_docs(page, "preview-1280")

    page.goto(f"{morning.stand.address}/inputs/add")
    page.get_by_label("Protocol", exact=True).select_option("modbus")
    page.get_by_label("Name", exact=True).fill("oven")
    page.get_by_label("Address", exact=True).fill("modbus://10.0.0.6")
    page.get_by_label("Tags", exact=True).fill(OVEN_TAGS)
    save_for_docs(page, "plc-form-1280")

    send_a_shift(morning.stand.broker.port)
    page.goto(
        f"{morning.stand.address}/trend?" + "&".join(f"source=plant/oven&tag={tag}" for tag in ("Temperature", "Power"))
    )
    see(page, "values in this period")
    page.wait_for_timeout(1000)  # for the second line
    save_for_docs(page, "trend-1280")
