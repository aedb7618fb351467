"""A meter with several topics is scaled and replaced in Chromium, and the page shows its rows before each change."""

import json
import tomllib

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access, stored_role
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, visit
from tests.browser.pages import accessible, follow, see
from tests.support.mqtt.wire import Wire
from tests.support.process.status_page import broker_with_page


def test_meter_is_scaled_and_replaced_with_a_preview_of_its_rows(browser, width, tmp_path):
    file = tmp_path / "forebay.toml"
    file.write_text('[[collector]]\nname = "all"\ntopics = ["#"]\nkeep_queue = true\n')
    broker, site = broker_with_page(tmp_path / "data", {"http.login": "always"}, arguments=["--config", str(file)])
    broker.data_dir.mkdir()
    access = Access(broker.data_dir / "access.toml")
    for user, role in ((USER, stored_role(ADMIN, set())), ("meter", "device"), ("oven", "device")):
        Passwords(broker.data_dir / "passwd").add(user, PASSWORD.encode())
        with access.change():
            access.set_role(user, role)
    pages = visit(browser, width, None, bypass_csp=True)
    page, axe = next(pages), chromium.axe()

    series = " tele/tasmota_5C0001/SENSOR" if width > 640 else ""  # a phone has no room for it

    def press(button, expected, role="button"):
        page.get_by_role(role, name=button).first.click()
        see(page, expected)

    def send(login, serial, total):
        with Wire.connect(broker.port, f"DVES_{serial}", username=login, password=PASSWORD) as device:
            fields = {"Power": 1500, "Total": total}
            device.publish_done(f"tele/tasmota_{serial}/SENSOR", json.dumps(fields).encode(), qos=1)
            device.publish_done(f"stat/tasmota_{serial}/RESULT", b'{"Relay": 1}', qos=1)
            device.disconnect()

    def changed_rows():
        return [" ".join(row.split()) for row in page.locator(".row-changes tr:has(ins)").all_inner_texts()]

    with broker:
        site.wait()
        send("meter", "5C0001", 5000)
        send("oven", "5C0003", 7)
        page.goto(f"http://127.0.0.1:{site.port}/source?name=meter")
        page.get_by_label("User").fill(USER)
        page.get_by_label("Password").fill(PASSWORD)
        press("Log in", "Edit the tags")
        press("Edit the tags", "3 tags", "link")
        page.get_by_label("Scale of Power", exact=True).fill("0.001")
        page.get_by_label("Unit of Power", exact=True).fill("kW")
        press("Save the changes", "Nothing is saved yet")
        assert changed_rows() == ["Power 1500 continues Power 1.5 kW rescaled" + series]
        if not isinstance(axe, str):
            accessible(page, axe, page.url)
        press("Yes, apply it", "The tags are saved")

        send("meter", "5C0002", 1)
        page.goto(f"http://127.0.0.1:{site.port}/source?name=meter")
        follow(page, "Replace the device")
        see(page, "If that is the new device, enter")
        page.get_by_label("Its topic filter").fill("tele/tasmota_5C0003/#")
        press("Continue the series", "belongs to the source oven")
        page.get_by_label("Its topic filter").fill("tele/tasmota_5C0002/#")
        press("Continue the series", "Former device of meter")
        press("Yes, apply it", "Total has counted to 5000")
        press("Continue the count of Total", "Counters to continue", "link")
        press("Continue the series", "Nothing is saved yet")
        assert changed_rows() == ["Total 1 continues Total 5001 rescaled" + series]
        press("Yes, apply it", "continues the series")

        send("meter", "5C0002", 900)
        send("meter", "5C0002", 2)  # another meter on the same topics
        page.goto(f"http://127.0.0.1:{site.port}/sources/replace?name=meter")
        see(page, "Total (5900 on")
        press("Continue the series", "Nothing is saved yet")
        assert changed_rows() == ["Total 5002 continues Total 5902 rescaled" + series]
        press("Yes, apply it", "continues the series")
        follow(page, "Change its topics")
        see(page, "Its tags now apply to")
        page.goto(f"http://127.0.0.1:{site.port}/source?name=meter")
        follow(page, "Alarm when silent")  # also for a machine that has settings, as after a rename
        see(page, "Longest silence")
        page.goto("about:blank")
    [row] = tomllib.loads(file.read_text())["source"]
    assert (row["topic"], row["also"][0]["topic"]) == ("tele/tasmota_5C0002/#", "stat/tasmota_5C0002/#")
    next(pages, None)
