"""From the overview to a Sparkplug node at QoS 1, with only what the pages offer."""

import contextlib
import subprocess
import sys
from types import SimpleNamespace

import pytest

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.broker_access.control_client import ask
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.base.acl import OPERATOR
from tests.browser.conftest import PASSWORD, USER, sign_in, visit
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.system.sparkplug.device_processes import SYSTEM_TESTS, environment

NODE = "plant/press"


@contextlib.contextmanager
def device(port):
    """A node on paho-mqtt, which has a QoS metric and starts at QoS 0."""
    line = [sys.executable, SYSTEM_TESTS / "clients/spb_device.py", "switchable", port, "plant", "press", 100, 2, ""]
    with subprocess.Popen(list(map(str, line)), stdout=subprocess.DEVNULL, env=environment()) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.fixture
def site(tmp_path):
    broker, served = broker_with_page(tmp_path / "data", {"allow_anonymous": "true", "http.login": "always"})
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add(USER, PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.roles[USER] = OPERATOR
    with broker:
        served.wait()
        yield SimpleNamespace(broker=broker, address=f"http://127.0.0.1:{served.port}")
        assert "Traceback" not in broker.log()


@pytest.fixture
def page(browser, site):
    for opened in visit(browser, 1280, None):
        sign_in(opened, site)
        yield opened


def follow(page, role, name):
    page.get_by_role(role, name=name).first.click()


def recent_qos(site):
    return NodeFacts.from_dict(ask(site.broker.data_dir / "control.sock", {"cmd": "sparkplug_nodes"})[0]).recent_qos()


def test_node_is_upgraded_in_four_steps_and_again_after_its_restart(site, page):
    with device(site.broker.port):
        follow(page, "link", NODE)  # on the overview
        page.locator("a[href^='/node?']").first.click()
        page.get_by_text("it may lose all data produced offline").wait_for()
        follow(page, "link", "Upgrade to QoS 1")
        assert recent_qos(site) == 0
        follow(page, "button", "Upgrade the node")
        follow(page, "link", "Show the node")
        page.get_by_text("it publishes at QoS 1, but no test has shown a buffer").wait_for()
    with device(site.broker.port):
        wait_for(lambda: recent_qos(site) == 0, "the restarted device publishes at QoS 0")
        wait_for(lambda: recent_qos(site) == 1, "it is upgraded again")

        follow(page, "link", "Choose its product")
        page.get_by_label("Product").select_option("eclipse-tahu-python")
        follow(page, "button", "Use this profile")
        follow(page, "link", "Show the node")
        page.get_by_text("client.publish(..., qos=1)").wait_for()

        follow(page, "link", "Test what it loses")
        page.get_by_text("loses up to 39 s of data").wait_for()
        follow(page, "button", "Start the probe")
        follow(page, "link", "Show the node")
        page.get_by_text("Result of the probe").wait_for(timeout=480_000)
        page.get_by_text("it loses only data that overflows the device's buffer").wait_for()

        follow(page, "link", "Withdraw the upgrade")
        follow(page, "button", "Accept QoS 0")
        page.get_by_text("no longer keeps plant/press at QoS 1").wait_for()
