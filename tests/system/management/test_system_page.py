"""A restart and a restore, made in the way in which the System page makes them."""

import contextlib
import http.client
import json
import re
import ssl
import threading
import urllib.parse

from tests.support.appliance.root_service import commands
from tests.support.mqtt.wire import Wire
from tests.support.process.managed_gateway import PASSWORD, Managed
from tests.support.process.waiting import wait_for
from tests.support.process.web_user import WebUser

LOGIN = {"username": "admin", "password": PASSWORD.encode()}


@contextlib.contextmanager
def systemd(gateway: Managed):
    """Stop and start the broker when the root service calls systemctl, which waits for the stop."""
    script, stopped = gateway.system.root / "fakes/systemctl", gateway.system.root / "fakes/stopped"
    script.write_text(f"{script.read_text()}until [ -e {stopped} ]; do sleep 0.1; done\n")

    def follow() -> None:
        wait_for(lambda: commands(gateway.system))
        gateway.broker.sigterm()
        stopped.touch()
        wait_for(lambda: "restart forebay" in commands(gateway.system)[-1])
        gateway.broker.start()

    thread = threading.Thread(target=follow)
    thread.start()
    try:
        yield
    finally:
        thread.join()
    gateway.page().wait()


def exchange(gateway: Managed, admin: WebUser, method: str, path: str, body: bytes, headers: dict[str, str]):
    """Send a request of the page whose body or answer is a file."""
    context = ssl.create_default_context(cafile=gateway.ca)
    with contextlib.closing(
        http.client.HTTPSConnection("127.0.0.1", gateway.https, timeout=120, context=context)
    ) as link:
        link.request(method, path, body, {"Cookie": admin.cookie, **headers})
        answer = link.getresponse()
        return answer.status, answer.read()


def test_the_button_restarts_the_service_and_a_setting_that_needed_it_applies(gateway: Managed) -> None:
    admin = WebUser(gateway.page(), "admin", PASSWORD)
    saved = admin.submit("/settings", {"set.durability": '"os"'})
    assert "/system#restart" in saved.links
    page = admin.get("/system")
    with systemd(gateway):
        answer = admin.post("/system", {"token": token_of(page), "action": page.buttons["Restart the service"]})
        assert "restarts now" in answer.text
    status, body = exchange(gateway, admin, "GET", "/api/v1/settings", b"", {"X-CSRF-Token": token_of(page)})
    assert status == 200 and json.loads(body)["result"]["durability"] == '"os"'
    assert "Restarted the service" in admin.get("/system").text


def token_of(page) -> str:
    return re.search(r'data-token="([^"]+)"', page.html)[1]


def test_a_downloaded_backup_is_restored_and_queued_messages_need_the_tick(gateway: Managed) -> None:
    admin = WebUser(gateway.page(), "admin", PASSWORD)
    page = admin.get("/system")
    form = urllib.parse.urlencode({"token": token_of(page), "action": page.buttons["Download a backup"]}).encode()
    with Wire.connect(gateway.broker.port, "reader", clean=False, **LOGIN) as wire:
        wire.subscribe("line/#", qos=1)
    with Wire.connect(gateway.broker.port, "plc", **LOGIN) as wire:
        wire.publish_done("line/1", b"before", qos=1)
        _, backup = exchange(gateway, admin, "POST", "/system", form, {})
        wire.publish_done("line/1", b"after", qos=1)
    admin.submit("/devices/add", {"name": "later"})
    assert "later" in admin.get("/users").text
    path, session = re.search(r'data-upload="([^"]*restore)"', page.html)[1], {"X-CSRF-Token": token_of(page)}
    status, body = exchange(gateway, admin, "PUT", path, backup, session)
    tick = re.search(r'tick "(.*)"', json.loads(body)["error"])[1]
    assert status == 409 and tick in page.text and b"--replace" not in body
    with systemd(gateway):
        assert exchange(gateway, admin, "PUT", f"{path}?replace=true", backup, session)[0] == 200
    admin = WebUser(gateway.page(), "admin", PASSWORD)
    assert "later" not in admin.get("/users").text
    queue = admin.get("/session/queue.csv?id=reader").html
    assert "before" in queue and "after" not in queue
