"""A new gateway is set up and managed in Chromium alone."""

import re
import tarfile
from pathlib import Path
from typing import Any

import pytest

from gateway.appliance.image.keys import create_signing, fingerprint
from gateway.appliance.updates.update_history import Version
from gateway.broker.store.db.migrations import MIGRATIONS, SCHEMA
from tests.browser import chromium
from tests.browser.conftest import visit
from tests.browser.pages import accessible, see
from tests.support.appliance.signed_bundles import bundle, needs_rauc
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.managed_gateway import PASSWORD, managed
from tests.support.process.status_page import status_of
from tests.support.process.waiting import wait_for


@needs_rauc
@pytest.mark.timeout(900)
def test_new_gateway_is_set_up_and_updated_in_the_browser(browser: Any, tmp_path: Path) -> None:
    pages = visit(browser, 360, None, bypass_csp=True)  # for axe; the pages' own scripts are checked in test_page.py
    page, axe = next(pages), chromium.axe()
    page.on("dialog", lambda dialog: dialog.accept())

    def submit(button: str, fields: dict[str, str], expected: str) -> None:
        for label, text in fields.items():
            page.get_by_label(label, exact=True).fill(text)
        page.get_by_role("button", name=button, exact=True).click()
        see(page, expected)

    def leave_for(path: str) -> None:
        if not isinstance(axe, str):
            accessible(page, axe, page.url)
        page.goto(f"http://127.0.0.1:{gateway.http}{path}")

    def uplinks() -> list[dict]:
        return status_of(gateway.broker)["uplinks"]

    def downloaded(control: Any) -> Path:
        with page.expect_download() as download:
            control.click()
        return Path(download.value.path())

    with managed("lock_publishers = false") as gateway, Broker(tmp_path / "central") as central:
        page.goto(f"http://127.0.0.1:{gateway.http}/")
        page.get_by_role("link", name="Set it up").click()
        admin = {"Admin's user name": "boss", "New password": PASSWORD, "Repeat the password": PASSWORD}
        submit("Create the admin", {"Setup code": "AAAA-AAAA-AAAA", **admin}, "Wrong setup code")
        submit("Create the admin", {"Setup code": gateway.code, **admin}, "First steps")
        leave_for("/users")
        submit("Add the user", {"Name": "plc", "Password": "device password"}, "User plc is added")

        leave_for("/collectors/add")
        page.get_by_label("Product").select_option("telegraf")
        page.get_by_label("Payloads", exact=True).select_option("off")
        submit("Add the program", {"Name": "historian", "Topic filters": "line/#"}, "shown only once")
        password = re.search(r'password = "(.+)"', page.locator("pre").inner_text())[1]

        leave_for("/uplinks/add")
        fields = {"Name": "central", "Addresses": f"mqtt://127.0.0.1:{central.port}", "Topics to send": "line/#"}
        page.get_by_label("Payloads", exact=True).select_option("off")
        submit("Add the broker", fields, "Destination central is added")
        leave_for("/destinations")
        submit("Test central", {}, "steps passed")

        leave_for("/topics")
        port = gateway.broker.port
        with (
            Wire.connect(central.port, "far", keepalive=0) as far,
            Wire.connect(port, "historian", keepalive=0, username="historian", password=password.encode()) as historian,
            Wire.connect(port, "plc", keepalive=0, username="plc", password=b"device password") as plc,
        ):
            for wire in (far, historian):
                wire.subscribe("line/#", qos=0)
            page.get_by_label("Retain").check()
            submit("Publish", {"Topic to publish": "line/test", "Payload": "<b>hello</b>"}, "Published to line/test")
            assert [wire.take(1)[0]["payload"] for wire in (far, historian)] == [b"<b>hello</b>"] * 2
            submit("Watch", {"Topic filter": "line/#"}, "Watching line/#")
            page.get_by_role("row", name="line/test retained <b>hello</b>").wait_for()
            plc.publish_done("line/speed", b"1200", qos=1)
            page.get_by_role("row", name="line/speed 1200").wait_for()

        leave_for("/uplinks/remove?name=central")
        wait_for(lambda: not any(row["queue_messages"] + row["inflight"] for row in uplinks()), "it does not drain")
        submit("Remove the destination", {}, "Destination central is removed")

        leave_for("/system")
        assert downloaded(page.get_by_role("link", name="Download ca.crt")).read_bytes() == gateway.ca.read_bytes()
        with tarfile.open(downloaded(page.get_by_role("button", name="Download a backup"))) as backup:
            assert "manifest.json" in backup.getnames()
        page.get_by_label("PEM file").set_input_files(gateway.ca)
        submit("Upload the file", {}, "certs/ca.crt")
        new = Version("1.3.0", SCHEMA, MIGRATIONS[-1][1])
        theirs = create_signing(tmp_path / "theirs")
        file = bundle(tmp_path / "theirs.raucb", theirs.folder, new, root=b"new root")
        page.get_by_label("Signed bundle").set_input_files(file)
        submit("Install the update", {}, "does not trust the CA")
        for certificate, expected in ((theirs.certificate, "root CA"), (theirs.authority, "now trusts")):
            page.get_by_label("Another signer's CA").set_input_files(certificate)
            submit("Trust this CA", {}, expected)
        submit("Install the update", {}, "1.3.0 is installed")
        assert (gateway.system.root / "dev/sdx3").read_bytes().startswith(b"new root")
        leave_for("/system")
        submit(f"Stop trusting {fingerprint(theirs.authority)}", {}, "no longer installs updates")
        assert page.get_by_role("button", name="Stop trusting").count() == 0

        leave_for("/users/remove?name=plc")
        submit("Remove the account", {}, "plc is removed")
        leave_for("/")
        page.goto("about:blank")
    next(pages, None)
