"""The tag table in Chromium: keyboard, paste, a marked cell, several PLCs with one undo, and a sensor's names."""

import tomllib

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access, stored_role
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, visit
from tests.browser.pages import accessible, see
from tests.support.mqtt.wire import Wire
from tests.support.process.status_page import broker_with_page

TAGS = "name,address,type,scale\n" + "".join(f"Zone{number},{40001 + number},int16,0.1\n" for number in range(120))
SETTINGS = "".join(
    f'[[input]]\nname = "oven{number}"\naddress = "modbus://127.0.0.1:1"\ntags = """\n{TAGS}"""\n'
    for number in range(3)
)
PASTE = """text => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", text);
    document.activeElement.dispatchEvent(new ClipboardEvent("paste", {clipboardData, bubbles: true, cancelable: true}));
}"""


def test_tags_are_edited_as_a_table(browser, width, tmp_path):
    file = tmp_path / "forebay.toml"
    file.write_text(SETTINGS)
    settings = {"http.login": "always", "allow_anonymous": "true"}
    broker, site = broker_with_page(tmp_path / "data", settings, arguments=["--config", str(file)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add(USER, PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.set_role(USER, stored_role(ADMIN, set()))
    pages = visit(browser, width, None, bypass_csp=True)
    page, axe = next(pages), chromium.axe()

    def press(button, expected):
        page.get_by_role("button", name=button).first.click()
        see(page, expected)

    def cell(label):
        return page.get_by_label(label, exact=True).first

    def paste(label, text):
        cell(label).focus()
        page.evaluate(PASTE, text)

    def tables(kind="input"):
        return [row["tags"] for row in tomllib.loads(file.read_text())[kind]]

    with broker:
        site.wait()
        address = f"http://127.0.0.1:{site.port}"
        page.goto(f"{address}/source?name=oven0")
        page.get_by_label("User").fill(USER)
        page.get_by_label("Password").fill(PASSWORD)
        press("Log in", "Edit the tags")
        page.get_by_role("link", name="Edit the tags").click()
        see(page, "1 to 100 of 120 tags")

        paste("Scale of Zone0", '0,5\t\t"3"" pipe"\r\n0,25\t-1\t"A" side\r\n')
        paste("Scale of Zone99", "1\n2\n")
        see(page, "Nothing was pasted")
        paste("Name of a new tag", "Fan\t40201\nPump\t40202\n")
        cell("Name of Zone1").focus()
        for key in ("End", "ArrowRight", "ArrowRight", "ArrowDown", "Enter"):
            page.keyboard.press(key)
        page.keyboard.type("int17")
        page.get_by_label("with the same tags").check()
        press("Save the changes", "Your edits are kept")
        assert page.locator("[aria-invalid]").get_attribute("aria-label") == "Type of Zone3"
        assert file.read_text() == SETTINGS
        page.keyboard.press("Escape")
        press("Save the changes", "oven2: scale of Zone0 from 0.1 to 0.5")
        press("Yes, apply it", "The tags are saved")
        first, *others = tables()
        assert 'Zone0,40001,int16,0.5,,"3"" pipe"\nZone1,40002,int16,0.25,-1,"""A"" side"\n' in first
        assert first.endswith("Fan,40201,,,,\nPump,40202,,,,\n") and others == [first, first]
        press("Undo", "Nothing is saved yet")
        assert page.get_by_role("button", name="Undo the change").count() == 0
        press("Yes, apply it", "is undone")
        assert tables() == [TAGS] * 3

        page.goto(f"{address}/sources/tags?name=oven0&search=zone")
        page.get_by_label("What to do").select_option("unit")
        page.get_by_label("The value for these rows").fill("°C")
        page.get_by_label("All 120 tags of this search").check()
        press("Save the changes", "The tags are saved")
        paste("Name of Zone0", "Name\tEinheit\nZone119\tK\n")
        press("Save the changes", "unit of Zone119 from °C to K")
        assert tables()[0].count("°C") == 119

        with Wire.connect(broker.port, "sensor") as sensor:
            sensor.publish_done("hall/sensor", b'{"ai1": 412, "rssi": -70}', qos=1, retain=True)
            page.goto(f"{address}/sources/tags?name=sensor")
            page.locator(".sheet").evaluate("sheet => sheet.scrollLeft = sheet.scrollWidth")
            assert cell("Name of ai1").bounding_box()["x"] >= page.locator(".sheet").bounding_box()["x"]
            paste("Name of ai1", "Pressure\t0,01\t\tbar\n")
            cell("Store of rssi").fill("no")
            press("Save the changes", "Nothing is saved yet")
            press("Yes, apply it", "sent as 412")
        assert tables("source") == ["name,address,scale,unit,store\nPressure,ai1,0.01,bar,\nrssi,rssi,,,no\n"]
        if not isinstance(axe, str):
            accessible(page, axe, page.url)
        page.goto("about:blank")
    next(pages, None)
