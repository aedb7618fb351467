"""Two ovens take turns on a topic. The machine's page asks about them, and takes the answer."""

import json
import tomllib

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.mqtt.wire import Wire
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.support.process.web_user import WebUser

PASSWORD = "correct horse"
QUESTION = "/sources/devices?topic=hall%2Fovens"
CONFIG = """\
[[collector]]
name = "mes"
topics = ["hall/#"]
values = true

[[source]]
name = "ovens"
topic = "hall/ovens"
also = [{ topic = "hall/doors" }]
silence = "never"
"""


def test_the_page_shows_both_answers_and_stores_one_for_just_that_topic(tmp_path):
    config = tmp_path / "forebay.toml"
    config.write_text(CONFIG)
    broker, page = broker_with_page(tmp_path / "data", {"http.login": "always"}, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    for login in ("boss", "mes"):
        Passwords(broker.data_dir / "passwd").add(login, PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.set_role("boss", "admin")
    with broker:
        admin = WebUser(page.wait(), "boss", PASSWORD)
        with Wire.connect(broker.port, "mes", username="mes", password=PASSWORD, clean=False) as collector:
            collector.subscribe("hall/#", qos=1)
        with Wire.connect(broker.port, "plc", username="boss", password=PASSWORD) as wire:
            for number in range(30):
                reading = {"id": ("left", "right")[number % 2], "temp": (20.5, 180.5)[number % 2] + number % 3}
                wire.publish_done("hall/ovens", json.dumps(reading).encode())
        wait_for(lambda: QUESTION in admin.get("/source?name=ovens").links, "the machine's page asks")
        shown = admin.get(QUESTION).text
        assert "right/temp" in shown and "This is one device" in shown and "already got is not corrected" in shown

        assert "id tells the devices on hall/ovens apart" in admin.submit(QUESTION, {"devices": "several"}).text
        options = {row["topic"]: row.get("values") for row in tomllib.loads(config.read_text())["source"][1:]}
        assert options == {"hall/ovens": {"device_field": "id"}}
        wait_for(lambda: QUESTION not in admin.get("/source?name=ovens").links, "the question is closed")
        assert "hall/doors" in admin.get("/source?name=ovens").text
        assert "Traceback" not in broker.log()
