"""The Overview of a central gateway with 50 lines: one is dead, three have problems, and one sends no summary."""

import contextlib
import json

import pytest

from gateway import __version__
from gateway.broker.services.uplink.summary_format import encoded
from gateway.common.auth.passwords import Passwords, generate
from gateway.common.auth.policy import ADMIN, Access, stored_role
from gateway.common.base.loop_prevention import ORIGIN
from gateway.common.base.uplink_config import HEARTBEAT_PREFIX, SUMMARY
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, Stand, sign_in, visit
from tests.browser.pages import accessible, see
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.required import require
from tests.support.process.status_page import broker_with_page

pytestmark = pytest.mark.slow

HEIGHT = 800
NAMES = [f"{site}/line-{number}" for site in ("brno", "gdansk", "lyon", "porto", "turin") for number in range(1, 11)]
DEAD, WITHOUT_SUMMARY, BEHIND = "lyon/line-4", "porto/line-2", "brno/line-7"
MARKUP = "the PLC <b>oven</b> is offline"
PROBLEMS = {
    "turin/line-9": ("failing", ["the gateway cannot write to its disk", "the PLC press is offline"]),
    "gdansk/line-3": ("attention", [MARKUP]),
    "lyon/line-10": ("attention", ["the source robot has sent nothing for more than 5 min"]),
}
SETTINGS = f"""
timestamp.trusted_users = {json.dumps(NAMES)}
[[collector]]
name = "historian"
topics = ["plant/#"]
"""


def connect_line(port, name, password):
    props = [(mqtt.USER_PROPERTY, (ORIGIN, name))]
    line = Wire.connect(port, name, 5, keepalive=3600, props=props, username=name, password=password)
    health, problems = PROBLEMS.get(name, ("ok", []))
    summary = {"name": name, "version": __version__, "health": health, "problems": problems}
    summary |= {"problem_count": len(problems), "queued": 12_400 if name == BEHIND else 0}
    if name != WITHOUT_SUMMARY:
        line.publish(HEARTBEAT_PREFIX + name, props=[(mqtt.USER_PROPERTY, (SUMMARY, encoded(summary)))])
    line.publish_done("plant/press", b'{"strokes": 1}')
    return line


@pytest.fixture(scope="module")
def central(tmp_path_factory):
    folder, password = tmp_path_factory.mktemp("central"), generate()
    (config := folder / "forebay.toml").write_text(SETTINGS)
    broker, site = broker_with_page(folder / "data", {"http.login": "always"}, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    passwords = Passwords(broker.data_dir / "passwd")
    passwords.add(USER, PASSWORD.encode())
    for name in [*NAMES, "historian"]:
        passwords.add(name, password)
    with (access := Access(broker.data_dir / "access.toml")).change():
        access.set_role(USER, stored_role(ADMIN, set()))
    with broker, contextlib.ExitStack() as stack:
        site.wait()
        historian = Wire.connect(broker.port, "historian", 4, False, 3600, username="historian", password=password)
        stack.enter_context(historian).subscribe("plant/#", qos=1)
        lines = {name: stack.enter_context(connect_line(broker.port, name, password)) for name in NAMES}
        for _ in NAMES:
            historian.settle(historian.expect(mqtt.PUBLISH))
        lines[DEAD].close()
        yield Stand(broker, site, None, config, 0)
        assert "Traceback" not in broker.log()


@pytest.mark.parametrize("width", [1280, 390])
def test_fifty_lines_fit_one_screen(browser, central, width):
    axe = chromium.axe()
    require(missing=axe if isinstance(axe, str) else "")
    for page in visit(browser, width, None, bypass_csp=True):
        sign_in(page, central)
        see(page, f"line gateway {DEAD} is silent")
        see(page, "3 lines report problems of their own.")
        rows = page.locator(".line-gateways li")
        assert sorted(rows.locator(".tag").all_inner_texts()) == sorted(NAMES)
        texts = dict(zip(rows.locator(".tag").all_inner_texts(), rows.all_inner_texts(), strict=True))
        assert next(iter(texts)) == "turin/line-9" and MARKUP in texts["gdansk/line-3"]
        assert "silent for" in texts[DEAD] and "12,400 queued" in texts[BEHIND] and __version__ in texts["lyon/line-1"]
        box = page.locator(".line-gateways").bounding_box()
        assert width < 1280 or box["y"] + box["height"] <= HEIGHT
        accessible(page, axe, "/")
