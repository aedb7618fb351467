"""A change is asked about, ends on its thing's page, and is undone, in Chromium."""

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access, stored_role
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, visit
from tests.browser.pages import accessible, see
from tests.support.process.status_page import broker_with_page

TAGS = "name,address,type,scale\n" + "".join(f"Zone{number},{40001 + number},int16,0.1\n" for number in range(30))
SETTINGS = f'''
[[input]]
name = "oven"
address = "modbus://127.0.0.1:1"
tags = """
{TAGS}"""
'''


def test_change_is_asked_about_shown_and_undone(browser, width, tmp_path):
    file = tmp_path / "forebay.toml"
    file.write_text(SETTINGS)
    broker, site = broker_with_page(tmp_path / "data", {"http.login": "always"}, arguments=["--config", str(file)])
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

    def look():
        if not isinstance(axe, str):
            accessible(page, axe, page.url)

    with broker:
        site.wait()
        address = f"http://127.0.0.1:{site.port}"
        page.goto(f"{address}/inputs/edit?name=oven")
        page.get_by_label("User").fill(USER)
        page.get_by_label("Password").fill(PASSWORD)
        press("Log in", "Change the source oven")
        (tmp_path / "tags.csv").write_text("name,address,type,scale\nZone0,40001,int16,0.01\n")
        page.get_by_label("Load a file").set_input_files(tmp_path / "tags.csv")
        see(page, "A file is loaded")
        page.get_by_label("Replace all tags").check()
        press("Save the changes", "29 tags removed")
        look()
        assert file.read_text() == SETTINGS
        press("Yes, apply it", "Source oven is changed")
        see(page, "scale of Zone0 from 0.1 to 0.01")
        assert page.url == f"{address}/source?name=oven"
        look()

        page.goto(f"{address}/inputs/edit?name=oven")
        page.get_by_label("Interval").fill("5s")
        press("Save the changes", "interval from 1s (default) to 5s")  # without a question
        page.goto(f"{address}/changes")
        press("Undo change 1", "29 tags added")
        look()
        press("Yes, apply it", "Change 1 is undone")
        assert TAGS in file.read_text() and 'interval = "5s"' in file.read_text()

        page.goto(f"{address}/inputs/remove?name=oven")
        press("Remove", "input removed")
        page.goto(f"{address}/changes")
        look()
        press("Undo change 2", "has changed since, in change 4")
        look()
        page.goto(f"{address}/changes")
        press("Undo change 4", "Change 4 is undone")
        assert page.url == f"{address}/source?name=oven"
        page.goto("about:blank")
    next(pages, None)
