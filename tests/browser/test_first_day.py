"""The first day and a bad day, in Chromium alone. Real clients count what arrives."""

import contextlib
import json
import re
import ssl
from pathlib import Path
from urllib.parse import urljoin

import pytest

from tests.browser.conftest import visit
from tests.browser.new_gateway import new_gateway
from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.support.process.harness import Broker
from tests.support.process.status_page import WAIT_S
from tests.support.process.waiting import wait_for

PASSWORD = "correct horse"
PADDING = "x" * 1000
QUEUE_KIB = 64


class Engineer:
    """Uses only what the pages offer."""

    def __init__(self, page):
        self.page = page

    def go(self, *links):
        for name in links:
            self.page.get_by_role("link", name=name, exact=True).first.click()
            self.page.wait_for_load_state()

    def fill(self, fields):
        for label, text in fields.items():
            field = self.page.get_by_label(label, exact=True)
            if field.evaluate("one => one.tagName") == "SELECT":
                field.select_option(label=text)
            else:
                field.fill(text)

    def submit(self, button, fields, expected):
        self.fill(fields)
        self.page.get_by_role("button", name=button, exact=True).click()
        self.sees(expected)

    def sees(self, text):
        self.page.get_by_text(text).locator("visible=true").first.wait_for()
        self.page.wait_for_load_state()

    def waits_for(self, text, *links):
        wait_for(lambda: (self.go(*links), self.page.get_by_text(text).count())[1], f"no page says {text}")

    def reads_destination(self, name):
        self.go("Destinations")
        return self.page.locator(f"li[data-key$=' {name}']").inner_text()

    def counts_lost_messages(self):
        self.waits_for(re.compile("^Acknowledge$"), "Report")
        self.go("Acknowledge")
        return sum(map(int, self.page.locator("td[data-label=Messages]").all_inner_texts()))

    @contextlib.contextmanager
    def leaving_at_the_end(self):
        """A page that is open when its gateway stops reports the broken connection as an error."""
        try:
            yield
        finally:
            self.page.goto("about:blank")

    def download(self, name):
        with self.page.expect_download() as download:
            self.page.get_by_role("link", name=name).click()
        return Path(download.value.path())


def counts(packets):
    documents = [json.loads(packet["payload"]) for packet in packets if packet["payload"]]
    metrics = (one for document in documents for one in document.get("metrics", [document]))  # a decoded one is alone
    return [one["value"] for one in metrics if one.get("name") == "count"]


def receive(wire, last):
    """Return the counts that arrive, up to this one."""
    found = []
    while last not in found:
        found += counts(wire.take(1, WAIT_S))
    return found


def is_trimmed(row, published):
    """Tell whether an uplink's row accounts for all messages, and shows a queue within its limit.

    A queue is trimmed once a second. A trim after the reconnect would spare the oldest messages, which are inflight.
    """
    shown = re.search(r"(\d+) queued.*queue size\s+([\d.]+) KiB\s+dropped\s+(\d+)", row, re.DOTALL)
    if shown is None:
        return False
    queued, size_kib, dropped = map(float, shown.groups())
    return queued + dropped == published and size_kib <= QUEUE_KIB


@pytest.fixture
def engineer(browser):
    pages = visit(browser, 1280, None, ignore_https_errors=True, timezone_id="Asia/Kolkata")
    yield Engineer(next(pages))
    next(pages, None)


@pytest.mark.timeout(600)
def test_plant_is_set_up_and_recovers_from_an_outage_in_the_browser(engineer, tmp_path, tmp_path_factory):
    require(missing=Libmodbus.missing())
    page, central, plc = engineer.page, Broker(tmp_path / "central"), Libmodbus(tmp_path / "plc")
    with new_gateway(tmp_path, tmp_path_factory.mktemp("run")) as gateway, central, plc, engineer.leaving_at_the_end():
        page.goto(gateway.url)
        engineer.go("Set it up with its setup code")
        admin = {"Admin's user name": "boss", "New password": PASSWORD, "Repeat the password": PASSWORD}
        engineer.submit("Create the admin", {"Setup code": gateway.code, **admin}, "First steps")

        engineer.go("Add a device")
        engineer.fill({"Name": "press"})
        page.get_by_role("button", name="Add the device").evaluate(
            "one => { one.click(); setTimeout(() => one.click()); }"
        )
        engineer.sees("shown only once")
        device = dict(line.split(maxsplit=1) for line in page.locator("pre").inner_text().splitlines())
        tls = ssl.create_default_context(cafile=engineer.download("Download ca.crt"))
        press = Wire.connect(
            int(device["port"]),
            "press",
            keepalive=0,
            host=device["address"],
            username="press",
            password=device["password"],
            tls=tls,
        )

        def publish(numbers, **more):
            for number in numbers:
                press.publish_done("line/press", json.dumps({"count": number, "note": PADDING}).encode(), **more)

        def add_collector(name, topics):
            engineer.go("Destinations", "Add a program")
            fields = {"Product": "Another MQTT client", "Name": name, **topics}
            engineer.submit("Add the program", fields, "shown only once")
            settings = engineer.download(f"Download {name}.txt").read_text()
            assert settings.strip() == page.locator("pre").inner_text().strip()
            password, port = re.search(r"password +(\S+)", settings)[1], int(re.search(r"port (\d+)", settings)[1])
            return lambda: Wire.connect(port, name, clean=False, keepalive=0, username=name, password=password, tls=tls)

        publish([0], retain=True)
        engineer.go("Destinations", "Add a mapping")
        mapping = {"Name": "line", "Topic filter": "line/+", "Group id": "Plant", "Edge node id": "{2}"}
        engineer.submit("Preview", mapping, "Metrics of Plant/press")
        press.publish_done("line/press", b"", retain=True)
        engineer.submit("Add the mapping", {}, "Mapping line is added")

        page.goto(urljoin(page.url, "/settings/storage"))
        engineer.submit("Save the changes", {"Keep delivered messages": "50MiB"}, "are changed")
        historian = add_collector("historian", {"Topic filters": "line/#"})
        page.get_by_role("button", name="Copy").click()
        engineer.sees("Copied")
        scada = add_collector("scada", {"Topic filters": "spBv1.0/Plant/#"})

        oven = add_collector("oven", {"Topic filters": "inputs/#"})
        engineer.go("Sources", "Add a PLC")
        (tmp_path / "tags.xlsx").write_bytes(b"PK\x03\x04\x14\0")
        page.get_by_label("Load a file").set_input_files(tmp_path / "tags.xlsx")
        page.get_by_label("Tags", exact=True).wait_for(state="hidden")
        page.get_by_role("button", name="Remove the file").click()
        assert page.get_by_label("Tags", exact=True).input_value() == ""
        (tmp_path / "tags.csv").write_bytes("Name;Address;Type;Unit\r\ncount;40001;int16;°C".encode("utf-8-sig"))
        page.get_by_label("Load a file").set_input_files(tmp_path / "tags.csv")
        wait_for(page.get_by_label("Tags", exact=True).input_value, "the file is not loaded")
        engineer.submit("Read the values", {"Name": "oven", "Address": plc.address}, "-1234")
        engineer.submit("Add the source", {}, "Source oven is added")
        with oven() as wire:
            wire.subscribe("inputs/#", qos=1)
            (metric,) = json.loads(wire.take(1, WAIT_S)[0]["payload"])["metrics"]
            assert (metric["value"], metric["unit"]) == (-1234, "°C")

        engineer.go("Destinations", "Add a broker")
        page.get_by_label("Payloads", exact=True).select_option("values")
        page.get_by_text("Connection and queue").click()
        uplink = {"Name": "central", "Addresses": f"127.0.0.1:{central.port}", "Topics to send": "line/#"}
        engineer.submit("Add the broker", uplink | {"Queue limit": f"{QUEUE_KIB}KiB"}, "Addresses: ")
        engineer.submit(
            "Add the broker", {"Addresses": f"mqtt://127.0.0.1:{central.port}"}, "Destination central is added"
        )
        engineer.go("Test the connection")
        engineer.submit("Test", {}, "steps passed")

        def far():
            return Wire.connect(central.port, "far", clean=False, keepalive=0)

        with far() as remote, historian() as local:
            for wire in (remote, local):
                wire.subscribe("line/#", qos=1)
            publish(range(1, 11))
            assert receive(remote, 10) == receive(local, 10) == list(range(1, 11))
            local.ping()

        # The outage is longer than the uplink's queue.
        wait_for(lambda: "nothing queued" in engineer.reads_destination("central"))
        central.sigterm()
        wait_for(lambda: "offline" in engineer.reads_destination("central"))
        publish(range(11, 211))
        wait_for(lambda: is_trimmed(engineer.reads_destination("central"), 200), page.locator("main").inner_text)
        central.start()
        with far() as remote, historian() as local, scada() as values:
            assert receive(local, 210) == list(range(11, 211))
            values.subscribe("uns/Plant/#", qos=1)
            missing = set(range(1, 211))  # a birth has the newest value, and the others follow as history
            while missing:
                missing -= set(counts(values.take(1, WAIT_S)))
            kept = [number for number in receive(remote, 210) if number > 10]
            assert kept == list(range(kept[0], 211)) and 11 < kept[0] < 210

            wait_for(lambda: engineer.counts_lost_messages() == kept[0] - 11, page.locator("main").inner_text)
            engineer.submit("Acknowledge", {"What happened": "WAN was down"}, "Gaps acknowledged")
            engineer.waits_for("WAN was down", "Report")

            page.get_by_role("button", name="Resend a period").click()
            engineer.submit("Resend", {"Destination": "historian"}, "messages are queued again")
            # The history also has the two messages that the device sent before it had a destination.
            assert re.search(r"\b212 messages are queued again", page.locator("main").inner_text())
            assert receive(local, 210) == list(range(211))
            page.reload()
            local.expect_nothing()
            remote.expect_nothing()
        press.close()
