"""Time a page of 20,000 tags against one of 2,000: ``python -m tests.bench.tag_page``. Exits with 1 on a miss.

Each size has a gateway of its own, which polls libmodbus, so that each row of the page has a last value.
"""

import contextlib
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access, stored_role
from tests.support.peers.plc import Libmodbus
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for

SMALL, LARGE = 2000, 20_000
ROUNDS, RATIO_MAX = 21, 2
PAGES = {"a page": "start=1500", "a search": "search=Zone1"}
PASSWORD = "correct horse"


@contextlib.contextmanager
def gateway_with(folder, address, count):
    folder.mkdir()
    tags = "".join(f"Zone{at},holding:{at % 50},int16,0.1,10\n" for at in range(count))
    keys = f'name = "oven"\naddress = "{address}"\ninterval = "1h"\n'
    (file := folder / "forebay.toml").write_text(
        f'[[input]]\n{keys}tags = """name,address,type,scale,unit_id\n{tags}"""'
    )
    broker, page = broker_with_page(folder / "data", {"http.login": "always"}, arguments=["--config", str(file)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add("ann", PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.set_role("ann", stored_role(ADMIN, set()))
    with broker:
        token = page.wait().get("/login").text.partition('name="token" value="')[2].partition('"')[0]
        page.post("/login", token=token, user="ann", password=PASSWORD)
        wait_for(lambda: has_values(page.get("/sources/tags?name=oven")), broker.log)
        yield page


def has_values(answer):
    return len(re.findall('<td class="last"[^>]*><b>', answer.text)) == 100


def time_ms(page, query):
    began = time.perf_counter()
    answer = page.get(f"/sources/tags?name=oven&{query}")
    took = time.perf_counter() - began
    assert has_values(answer)
    return 1000 * took


def main():
    missed = False
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        plc = stack.enter_context(Libmodbus(folder / "modbus"))
        pages = [stack.enter_context(gateway_with(folder / str(count), plc.address, count)) for count in (SMALL, LARGE)]
        for title, query in PAGES.items():
            rounds = [[time_ms(page, query) for page in pages] for _ in range(ROUNDS)]
            small, large = map(statistics.median, zip(*rounds, strict=True))
            print(f"{title}: {small:.0f} ms with {SMALL} tags, {large:.0f} ms with {LARGE}, {large / small:.2f} times")
            missed |= large > RATIO_MAX * small
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
