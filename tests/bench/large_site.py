"""Measure how long each page takes to load in Chromium, with 2,000 declared sources and 10,000 topics.

``python -m tests.bench.large_site [SOURCES]`` prints a line of JSON for each page: the seconds of its first load,
after a pause, and the median of five more. Each source is a connected client with five topics.
Exit status 1 when a first load takes a second.
"""

import contextlib
import json
import resource
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

from gateway.web.navigation import TABS
from tests.browser import chromium
from tests.support.mqtt.wire import Wire
from tests.support.process.status_page import broker_with_page

TOPICS: Final = 5  # of each source
MOST_S: Final = 1.0
PAUSE_S: Final = 5.0
PAGES: Final = list(dict.fromkeys(path for tab in TABS for path in (tab.path, *dict(tab.within))))


def load_s(page: Any, address: str) -> float:
    began = time.monotonic()
    assert page.goto(address).status == 200
    if address.endswith("/values"):
        page.locator(".values tbody").first.wait_for()
    took = time.monotonic() - began
    page.goto("about:blank")
    return took


def main(sources: int) -> int:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    slowest = 0.0
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        rows = (f'[[source]]\nname = "m{n}"\ntopic = "plant/m{n}/#"\nsilence = "1h"\n' for n in range(sources))
        config = folder / "forebay.toml"
        config.write_text('[[collector]]\nname = "historian"\ntopics = ["plant/#"]\n' + "".join(rows))
        broker, site = broker_with_page(folder / "data", {}, arguments=["--config", str(config)])
        stack.enter_context(broker)
        site.wait()
        with Wire.connect(broker.port, "historian", clean=False) as historian:
            historian.subscribe("plant/#", qos=1)
        for n in range(sources):
            wire = stack.enter_context(Wire.connect(broker.port, f"m{n}", keepalive=0))
            for tag in range(TOPICS):
                wire.publish(f"plant/m{n}/t{tag}", b'{"value": 21.5, "unit": "C"}', retain=True)
        page = stack.enter_context(chromium.running()).new_page()
        load_s(page, f"http://127.0.0.1:{site.port}/login")
        for path in PAGES:
            time.sleep(PAUSE_S)
            first, *others = (load_s(page, f"http://127.0.0.1:{site.port}{path}") for _ in range(6))
            row = {"page": path, "first_s": round(first, 2), "again_s": round(statistics.median(others), 2)}
            print(json.dumps(row), flush=True)
            slowest = max(slowest, first)
    return int(slowest >= MOST_S)


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if len(sys.argv) > 1 else 2000))
