"""The pages of an empty, a healthy and a failing gateway, at phone and desktop sizes, checked by axe.

With FOREBAY_PICTURES set, all pages are visited, and their screenshots are saved below that folder.
"""

import contextlib
import re
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.broker.services.backlog import backlog_log
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, WIDTHS, visit
from tests.browser.pages import PAGES, WHERE, accessible, save_for_docs, see
from tests.browser.plant import SimulatedTraffic
from tests.support.process.harness import Broker
from tests.support.process.status_page import broker_with_page, status_of
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.replay_rig import control

CHANGING: Final = ("/", "/sources", "/destinations", "/backlog", "/report")  # these differ most between the states
FORMS: Final = (  # they look the same in every state
    *(f"/{kind}/add" for kind in ("devices", "inputs", "sources", "collectors", "outputs", "uplinks", "mappings")),
    "/resend",
    "/report/acknowledge",
    "/settings/storage",
)
IN_DOCS: Final = ("healthy-overview-1280", "empty-overview-1280", "failing-overview-390", "failing-report-1280")
DECLARED: Final = """
[[collector]]
name = "historian"
topics = ["plant/#", "spBv1.0/#"]
[[source]]
name = "press-7"
label = "Press 7"
group = "Press shop"
topic = "plant/press-7/#"
[[source]]
name = "oven"
label = "Oven"
group = "Line 4"
topic = "plant/oven/#"
[[uplink]]
name = "head-office"
addresses = ["mqtt://127.0.0.1:{port}"]
rules = [{{ direction = "out", filter = "plant/#" }}]
"""


def save(page: Any, name: str) -> None:
    for width in sorted(WIDTHS, reverse=True):
        page.set_viewport_size({"width": width, "height": 844})
        page.screenshot(path=str(Path(WHERE) / "screenshots" / f"{name}-{width}.png"), full_page=True)
        if f"{name}-{width}" in IN_DOCS:
            save_for_docs(page, f"{name}-{width}")


def look(page: Any, address: str, state: str) -> None:
    axe = chromium.axe()
    paths = [path for path in PAGES if "?" not in path or state != "empty"] if WHERE else CHANGING
    for path in (*paths, *(FORMS if WHERE and state == "failing" else ())):
        if page.url != (url := address + path.replace("historian-away", "historian")):
            page.goto(url)
        if WHERE:
            if path in ("/", "/values", "/topics", "/sources", "/destinations"):
                page.wait_for_timeout(2500)  # for rates and values
            save(page, f"{state}-{path[1:].partition('?')[0].replace('/', '-') or 'overview'}")
        if path in CHANGING and not isinstance(axe, str):
            accessible(page, axe, f"{path} ({state})")


@pytest.mark.timeout(900)
def test_pages_of_an_empty_a_healthy_and_a_failing_gateway(browser: Any, tmp_path: Path) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text("")
    settings = {"http.login": "always", "allow_anonymous": "true"}
    broker, site = broker_with_page(tmp_path / "data", settings, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add(USER, PASSWORD.encode())
    with (access := Access(broker.data_dir / "access.toml")).change():
        access.set_role(USER, ADMIN)
    pages = visit(browser, min(WIDTHS), None, bypass_csp=True, timezone_id="Europe/Berlin")
    page, address = next(pages), f"http://127.0.0.1:{site.port}"
    with broker, Broker(tmp_path / "central") as central:
        site.wait()
        page.goto(address)
        page.get_by_label("User").fill(USER)
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        see(page, "0 of 5 done")
        page.get_by_role("button", name="Menu").click()
        for link in page.get_by_role("navigation").get_by_role("link").all():
            box = link.bounding_box()
            assert 0 <= box["x"] <= min(WIDTHS) - box["width"]
        page.set_viewport_size({"width": max(WIDTHS), "height": 844})
        page.locator("#pages:not(:popover-open)").wait_for()
        page.set_viewport_size({"width": min(WIDTHS), "height": 844})
        look(page, address, "empty")

        config.write_text(DECLARED.format(port=central.port))
        control(broker, "reload")
        with contextlib.closing(SimulatedTraffic(broker.port).start(away=False)) as plant:
            page.goto(address)
            see(page, "3 of 5 done")
            see(page, "Nothing needs your attention")
            look(page, address, "healthy")

            central.kill9()
            plant.collecting.clear()
            wait_for(lambda: status_of(broker)["queue"]["messages"] > 20, "nothing is queued")
            plotted = broker.data_dir / backlog_log.FILE
            wait_for(lambda: len(backlog_log.read(plotted).queues.get("historian", [])) > 2, "no backlog is recorded")
            control(broker, "discard", client_id="historian")
            page.goto(address)
            see(page, re.compile("Data is missing|earlier values are missing"))
            look(page, address, "failing")
            page.goto(address)
            page.locator(".problem summary", has_text="missing").first.click()
            page.get_by_role("link", name="Show the gaps").click()
            assert "CE" in page.locator(".gap summary").first.inner_text().split()[-1], "CET or CEST"
            page.goto("about:blank")
        assert "Traceback" not in broker.log()
    next(pages, None)
