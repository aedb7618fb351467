"""Measure how long each page takes to load in Chromium, with 2,000 declared sources and 10,000 topics.

``python -m tests.bench.large_site [--sparkplug]`` prints a line of JSON for each page. ``first_s`` is its load with
nothing cached, ``again_s`` the median of three more, and ``cpu_s`` the CPU time of the broker and the web process in
the first. ``verdict_s`` is the time until the first also shows a fresh health verdict. Each source is a connected
client with five retained topics, or a node with four devices. The collector is offline.
Exit status 1 when that takes a second.
"""

import contextlib
import json
import resource
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urljoin

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access
from gateway.common.util.times import utc_ms
from gateway.web.navigation import TABS
from tests.browser import chromium
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import process_cpu_s
from tests.support.process.status_page import broker_with_page
from tests.support.sparkplug import spb_bytes as spb

SOURCES: Final = 2000
TOPICS: Final = 5  # of each source
MOST_S: Final = 1.0
PAUSE_S: Final = 1.5
IDLE_PAGE: Final = "/static/icon.svg"
PAGES: Final = (
    *dict.fromkeys(path for tab in TABS for path in (tab.path, *dict(tab.within))),
    "/session?id=historian",
    "/sources/add",
    "/sources/edit?name=m0",
    "/collectors/add",
    "/resend",
)
# Wait for a frame in which a condition holds, and return the seconds since the navigation began.
WHEN: Final = """async () => {{
  do await new Promise(requestAnimationFrame); while (!({}));
  await new Promise((painted) => setTimeout(painted));
  return performance.now() / 1000;
}}"""
LOADED: Final = (  # a page that watches topics must have its first rows
    'document.readyState === "complete" && (!document.getElementById("watching") || document.querySelector("tbody tr"))'
)
JUDGED: Final = '!document.querySelector(".checking")'


class Load(NamedTuple):
    seconds: float
    cpu_s: float
    verdict_s: float


def load(page: Any, address: str, pids: list[int]) -> Load:
    cpu_s = sum(map(process_cpu_s, pids))
    assert page.goto(address, wait_until="commit").status == 200
    took, cpu_s = page.evaluate(WHEN.format(LOADED)), sum(map(process_cpu_s, pids)) - cpu_s
    verdict_s = page.evaluate(WHEN.format(JUDGED))
    page.goto(urljoin(address, IDLE_PAGE))
    return Load(took, cpu_s, verdict_s)


def send_plain(wire: Wire, name: str) -> None:
    for tag in range(TOPICS):
        wire.publish(f"plant/{name}/t{tag}", b'{"value": 21.5, "unit": "C"}', retain=True)


def send_births(wire: Wire, name: str) -> None:
    wire.subscribe(f"spBv1.0/plant/NCMD/{name}", qos=1)
    wire.publish(f"spBv1.0/plant/NBIRTH/{name}", spb.nbirth(0, 0, utc_ms()))
    for seq in range(1, TOPICS):
        birth = spb.payload(spb.metric("value", 21, alias=seq), time=utc_ms(), seq=seq)
        wire.publish(f"spBv1.0/plant/DBIRTH/{name}/d{seq}", birth)


def main(is_sparkplug: bool) -> int:
    send, source = (send_births, 'node = "plant/m{}"') if is_sparkplug else (send_plain, 'topic = "plant/m{}/#"')
    collected = "spBv1.0/#" if is_sparkplug else "plant/#"
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    slowest = 0.0
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        rows = (f'[[source]]\nname = "m{n}"\n{source.format(n)}\nsilence = "1h"\n' for n in range(SOURCES))
        config = folder / "forebay.toml"
        config.write_text(f'[[collector]]\nname = "historian"\ntopics = ["{collected}"]\n' + "".join(rows))
        settings = {"http.login": "always", "allow_anonymous": "true"}
        broker, site = broker_with_page(folder / "data", settings, arguments=["--config", str(config)])
        broker.data_dir.mkdir()
        Passwords(broker.data_dir / "passwd").add("ann", b"correct horse")
        with (access := Access(broker.data_dir / "access.toml")).change():
            access.set_role("ann", ADMIN)
        stack.enter_context(broker)
        site.wait()
        with Wire.connect(broker.port, "historian", clean=False) as historian:
            historian.subscribe(collected, qos=1)
        for n in range(SOURCES):
            send(stack.enter_context(Wire.connect(broker.port, f"m{n}", keepalive=0)), f"m{n}")
        page, address = stack.enter_context(chromium.running()).new_page(), f"http://127.0.0.1:{site.port}"
        page.goto(f"{address}/login?to={IDLE_PAGE}")
        page.get_by_label("User").fill("ann")
        page.get_by_label("Password").fill("correct horse")
        page.get_by_role("button", name="Log in").click()
        page.wait_for_url(address + IDLE_PAGE)
        children = Path(f"/proc/{broker.pid}/task/{broker.pid}/children").read_text()
        pids = [broker.pid, *map(int, children.split())]
        page.goto(f"{address}/devices/add")
        token = page.locator("input[name=token]").first.input_value()
        page.goto(address + IDLE_PAGE)
        for path in PAGES:
            # Any form empties the caches.
            assert page.request.post(f"{address}/node/rebirth", form={"token": token, "id": "none"}).status == 409
            time.sleep(PAUSE_S)
            first, *others = (load(page, address + path, pids) for _ in range(4))
            row = {
                "first_s": first.seconds,
                "again_s": statistics.median(other.seconds for other in others),
                "cpu_s": first.cpu_s,
                "verdict_s": first.verdict_s,
            }
            print(json.dumps({"page": path} | {name: round(value, 2) for name, value in row.items()}), flush=True)
            slowest = max(slowest, first.verdict_s)
    return int(slowest >= MOST_S)


if __name__ == "__main__":
    sys.exit(main("--sparkplug" in sys.argv))
