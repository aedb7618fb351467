"""The README's query gives the output that the README shows."""

import re
import time

from tests.support.mqtt.wire import Wire
from tests.support.process.harness import REPO
from tests.system.manual.reader import Reader
from tests.system.outputs.site import OutputGateway

LOOKS_BACK_S = 30


def test_the_press_is_complete_and_the_disconnected_oven_is_not(postgresql, tmp_path):
    ((query, shown),) = re.findall(r"(?s)```sql\n(.*?)```\n\n```text\n(.*?)```", (REPO / "README.md").read_text())
    reader = Reader(postgresql, {})
    with OutputGateway(tmp_path) as site, Wire.connect(site.broker.port, "press", keepalive=60) as press:
        site.add_output(postgresql)
        site.run("source add press --topic plant/press")
        site.run("source add oven --topic plant/oven")
        press.publish("plant/press", b'{"force": 12.5, "pressure": 6.2}', qos=0)
        site.publish([("plant/oven", {"temperature": 181.5})])  # and then loses its connection
        time.sleep(LOOKS_BACK_S + 5)
        press.ping()
        site.until(lambda: reader.query(query) == shown, "the query gives the README's rows")
