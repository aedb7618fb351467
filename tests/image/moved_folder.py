"""Make the data folder that test_core.py opens in a container: ``python -m tests.image.moved_folder FOLDER``.

It is that of an aged gateway, which was killed while its last messages were only in the journal.
"""

import json
import platform
import sys
from pathlib import Path

from tests.compat.aged import open_with, what_it_holds
from tests.support.aged import life
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import gateway_root

RECORD = "record.json"
PANEL, PANEL_TOPIC = "panel", "line/1"  # an offline session
# C's char is signed on x86-64 and unsigned on arm64, so these have every byte, and lengths around the limits of one.
LAST_PAYLOADS = [bytes(number % 256 for number in range(size)) for size in (1, 127, 128, 255, 256, 40_000)]
RETAINED_TOPIC, RETAINED_PAYLOAD = "Kühlung/Größe", b"\xff\x80 retained"


def make(folder):
    folder.mkdir()
    life.make_aged(folder)
    with open_with(gateway_root(), folder) as gateway:
        record = {"machine": platform.machine(), "holds": what_it_holds(gateway)}
        with Wire.connect(gateway.broker.port, PANEL, clean=False) as panel:
            panel.subscribe(PANEL_TOPIC, qos=1)
        with Wire.connect(gateway.broker.port, "plc") as plc:
            plc.publish_done(RETAINED_TOPIC, RETAINED_PAYLOAD, qos=1, retain=True)
            for payload in LAST_PAYLOADS:
                plc.publish_done(PANEL_TOPIC, payload, qos=1)
            gateway.broker.kill9()
    for path in folder.glob("data/*.sock"):
        path.unlink()  # a socket cannot be copied
    (folder / RECORD).write_text(json.dumps(record))


if __name__ == "__main__":
    make(Path(sys.argv[1]).absolute())
