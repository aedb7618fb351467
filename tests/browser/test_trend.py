"""The Trend and Notifications pages in Chromium."""

import json
import math
from pathlib import Path

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.browser.conftest import PASSWORD, USER, Stand, sign_in, visit
from tests.browser.pages import see
from tests.support.aged import life
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers import mail_server
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.checking_relay import utc_ms

NAME = "<img src=x>"


@pytest.fixture
def page(browser):
    yield from visit(browser, 1280, None)


def send_last_night(port):
    evening = utc_ms() - 12 * 3_600_000
    with Wire.connect(port, "plc", keepalive=0, username=USER, password=PASSWORD) as plc:
        for minute in range(0, 600, 3):
            at, force = evening + 60_000 * minute, round(50 + 10 * math.sin(minute / 30), 1)
            tags = [{"id": "force", "v": force, "q": not 300 < minute < 330, "t": at}]
            tags.append({"id": NAME, "v": minute / 10, "q": True, "t": at})
            plc.publish("works/press", json.dumps({"values": tags}).encode(), qos=1)
        for _ in range(200):
            plc.expect(mqtt.PUBACK)


def test_last_night_is_drawn_and_a_test_is_mailed(page, gateway_folder):
    with mail_server.MailServer(gateway_folder) as server:
        life.write_settings(gateway_folder, f'alarms.smtp_ca = "{server.ca}"')
        settings = {"board": life.BOARD, "http.login": "always", "allow_anonymous": "true"}
        config = gateway_folder / "forebay.toml"
        broker, web = broker_with_page(gateway_folder / "data", settings, arguments=["--config", str(config)])
        for user in (USER, life.ARCHIVE):
            Passwords(broker.data_dir / "passwd").add(user, PASSWORD.encode())
        access, stand = Access(broker.data_dir / "access.toml"), Stand(broker, web, None, config, 0)
        with access.change():
            access.set_role(USER, "admin")
        with broker:
            web.wait()
            send_last_night(broker.port)
            sign_in(page, stand)
            see(page, "First steps")

            page.goto(f"{stand.address}/trend?source=works/press&tag=force")
            see(page, "200 values in this period")
            asked = []
            page.on("request", lambda request: asked.append(request.url))
            page.route("**/history/trend?*", lambda route: route.fulfill(status=429, json={"error": "busy"}), times=1)
            page.get_by_label("Tag", exact=True).fill(NAME)
            page.get_by_role("button", name="Add the tag").click()
            see(page, f"{NAME} of plc")
            assert ["tag=force" in url for url in asked if "history/trend" in url] == [False, False]
            assert page.locator("main img").count() == 0
            with page.expect_download() as download:
                page.get_by_role("button", name="Download CSV").first.click()
            assert Path(download.value.path()).read_text().count(",force,") == 200
            page.get_by_label("Machine or topic").fill("nobody")
            page.get_by_label("Tag", exact=True).fill("force")
            page.get_by_role("button", name="Add the tag").click()
            see(page, 'There is no machine "nobody"')
            page.get_by_label("From", exact=True).fill("2020-01-01T06:00")
            page.get_by_label("To", exact=True).fill("2020-01-01T07:00")
            with page.expect_download() as download:
                page.get_by_role("button", name="Download CSV").first.click()
            assert ",force," not in Path(download.value.path()).read_text()
            area = page.locator(".pointer-area")
            area.drag_to(area, source_position={"x": 20, "y": 50}, target_position={"x": 100, "y": 50})
            page.get_by_text("0 values in this period", exact=True).first.wait_for()

            page.goto(f"{stand.address}/notifications")
            page.get_by_label("Send e-mail to").fill("Shift lead <lead@plant.example>; it@plant.example")
            page.locator('[name="alarms.smtp_server"]').fill(server.address)
            page.get_by_label("User on the mail server").fill(mail_server.USER)
            page.get_by_label("Its password").fill(mail_server.PASSWORD)
            page.get_by_role("button", name="Save and test").click()
            see(page, "The notifications are changed.")
            wait_for(lambda: server.received)
            assert server.received[0]["To"] == "lead@plant.example, it@plant.example"
            page.goto(f"{stand.address}/notifications")
            assert mail_server.PASSWORD not in page.content()
            page.get_by_role("button", name="Send a test").click()
            wait_for(lambda: sum("test notice" in message.get_content() for message in server.received) == 2)
            page.goto("about:blank")
