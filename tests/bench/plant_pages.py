"""Load the pages of a plant of 500 machines in groups, on an imitated Raspberry Pi 4. Exits with 1 on a miss.

It is a bad morning: the database is down, and one line is silent. The Overview, Sources and a machine's page must each
load within 2 s. The CPU time of an open Overview is compared with that of the build in ``--before``, such as 0.8.0.
"""

import argparse
import contextlib
import http.client
import json
import statistics
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

from tests.bench.goals import Goal, judge
from tests.bench.measuring import interpreted_modules
from tests.support.named_plant import Traffic, machines, source_tables
from tests.support.process.harness import process_cpu_s
from tests.support.process.status_page import WAIT_S, Page
from tests.system.small_board.board import SmallBoard

PAGES = {"the Overview": "/", "Sources": "/sources", "a machine's page": "/source?name=m000"}
LOAD_S_MAX = 2
INTERVAL_S, SILENCE = 10, "30s"


class Morning(NamedTuple):
    board: SmallBoard
    page: Page


@contextlib.contextmanager
def bad_morning(folder, options, root=None):
    """``root`` has another build, which gets no groups."""
    plant = machines(options.machines)
    folder.mkdir()
    with SmallBoard(folder, options.board, factor=options.factor) as board:
        line = [one for one in plant if one.group == "Line 2"]
        tables = source_tables(line, SILENCE) + source_tables([one for one in plant if one not in line])
        if root is not None:
            board.broker.root = root
            tables = "".join(text for text in tables.splitlines(keepends=True) if not text.startswith("group ="))
        board.config.write_text(board.config.read_text() + tables)
        board.start()
        page = Page(int(board.broker.settings["http.listen"].rpartition(":")[2])).wait()
        with Traffic(board.broker.port, plant, INTERVAL_S).start(has_historian=False) as traffic:
            time.sleep(2 * INTERVAL_S)
            board.database.stop()
            traffic.off = {one.name for one in line}
            board.until(lambda: {"output_failing", "source_silent"} <= board.problems().keys(), "the morning is bad")
            yield Morning(board, page)


def load_s(page, path, pause_s):
    time.sleep(pause_s)  # so that the answers of the last load are no longer cached
    began = time.perf_counter()
    answer = page.get(path)
    assert answer.status == 200 and "Nothing to show" not in answer.text, answer.text[-500:]
    return time.perf_counter() - began


@contextlib.contextmanager
def open_overview(page):
    link = http.client.HTTPConnection(page.host, page.port, timeout=WAIT_S)
    link.request("GET", "/live?view=overview")
    stream, ended = link.getresponse(), threading.Event()
    while b"Queued" not in (text := stream.readline()):
        assert text, "the stream has ended"

    def read():
        while not ended.is_set() and stream.readline():
            pass

    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield
    finally:
        ended.set()
        reader.join()
        link.close()


def cpu_s(board):
    """Return the CPU time of the broker and the web process."""
    children = Path(f"/proc/{board.broker.pid}/task/{board.broker.pid}/children").read_text().split()
    web = [int(pid) for pid in children if b"gateway.web" in Path(f"/proc/{pid}/cmdline").read_bytes()]
    return sum(map(process_cpu_s, (board.broker.pid, *web)))


def cpu_shares(mornings, seconds):
    """Return the share of a core that each gateway uses, all in the same period."""
    before = [cpu_s(morning.board) for morning in mornings]
    time.sleep(seconds)
    return [(cpu_s(morning.board) - used) / seconds for morning, used in zip(mornings, before, strict=True)]


def overview_shares(mornings, options):
    """Return the mean share of a core that an open Overview adds to each gateway. Closed and open periods alternate."""
    added = []
    for _ in range(options.periods):
        closed = cpu_shares(mornings, options.seconds)
        with contextlib.ExitStack() as pages:
            for morning in mornings:
                pages.enter_context(open_overview(morning.page))
            opened = cpu_shares(mornings, options.seconds)
        print(json.dumps({"closed": closed, "open": opened}), file=sys.stderr)
        added.append([with_page - without for with_page, without in zip(opened, closed, strict=True)])
    return [round(statistics.mean(shares), 4) for shares in zip(*added, strict=True)]


def measure(folder, options):
    with contextlib.ExitStack() as gateways:
        now = gateways.enter_context(bad_morning(folder / "now", options))
        if options.serve:
            input(f"The pages are at http://{now.page.host}:{now.page.port}/. Press Enter to go on.\n")
        if options.before:
            with bad_morning(folder / "before", options, options.before.resolve()) as before:
                share, earlier_share = overview_shares([now, before], options)
        else:
            (share,), earlier_share = overview_shares([now], options), None
        goals = [Goal("Share of a core that an open Overview adds", share, most=earlier_share)]
        for name, path in PAGES.items():
            times = [round(load_s(now.page, path, options.pause), 2) for _ in range(options.rounds)]
            print(json.dumps({"page": name, "load_s": times}), file=sys.stderr)
            goals.append(Goal(f"Seconds to load {name}, median", statistics.median(times), most=LOAD_S_MAX))
    return goals


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=500)
    parser.add_argument("--board", default="pi-4")
    parser.add_argument("--factor", type=float, help="the slowdown, in place of that of the board's profile")
    parser.add_argument("--before", type=Path, help="the folder from which an earlier build's gateway is imported")
    parser.add_argument("--rounds", type=int, default=5, help="loads of each page")
    parser.add_argument("--pause", type=float, default=11, help="seconds before each load")
    parser.add_argument("--seconds", type=float, default=60, help="of each period in which CPU time is measured")
    parser.add_argument("--periods", type=int, default=3, help="with the Overview open, and as many without")
    parser.add_argument("--serve", action="store_true", help="first wait, so that you can look at the pages")
    options = parser.parse_args()
    if interpreted_modules() and not options.factor:
        parser.error("the board's slowdown is that of the compiled build: run make, or give --factor")
    with tempfile.TemporaryDirectory() as folder:
        return judge(measure(Path(folder), options))


if __name__ == "__main__":
    sys.exit(main())
