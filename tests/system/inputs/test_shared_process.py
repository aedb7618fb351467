"""The PLCs of one protocol share a process, and do not disturb each other."""

import asyncio
import contextlib
import os
import random
import signal
import socketserver
import threading
from pathlib import Path

import pytest

from tests.support.peers.plc import Libmodbus, Snap7
from tests.support.peers.plc.logix import Logix, Value
from tests.support.peers.required import require
from tests.support.process.harness import running_first
from tests.system.inputs.many_plcs import ManyPlcs
from tests.system.relay import Relay


class LogixInThread(contextlib.ExitStack):
    """cpppo takes so long for a request that fifty inputs would wait for each other."""

    def __init__(self, _folder, tags):
        super().__init__()
        runner, controller = self.enter_context(asyncio.Runner(loop_factory=asyncio.new_event_loop)), Logix(tags)
        self.address = runner.run(controller.__aenter__()).address
        self.port = int(self.address.rpartition(":")[2])
        self.callback(lambda: runner.run(controller.__aexit__()))
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        self.callback(thread.join)
        self.callback(loop.call_soon_threadsafe, loop.stop)

    @staticmethod
    def missing():
        return ""


PROTOCOLS = {  # the server, its arguments, and a tag's address and type
    "modbus": (Libmodbus, [], "40001,int16"),
    "s7": (Snap7, [{"DB1": bytes(2)}], "DB1.DBW0,Int"),
    "enip": (LogixInThread, [{"Speed": Value("INT", 1)}], "Speed,"),
}
# Runs first in each process of the gateway.
DEFECT = """
import os, sys, time
if "gateway.connectors.inputs" in sys.orig_argv:
    from gateway.connectors.inputs.polling import PolledDevice
    real = PolledDevice._read
    async def read(self, names=None):
        if self._row.name == "bad":
            {}
        return await real(self, names)
    PolledDevice._read = read
"""


@pytest.fixture
def site(tmp_path):
    with ManyPlcs(tmp_path) as made:
        yield made


def start_plc(site, protocol):
    """Return the server, and the keys of an input that reads it."""
    kind, arguments, tag = PROTOCOLS[protocol]
    require(missing=kind.missing())
    server = site.enter_context(kind(site.folder / protocol, *arguments))
    return server, {"address": server.address, "tags": f"name,address,type\na,{tag}", "timeout": "60s"}


class Nonsense(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            while request := self.request.recv(4096):
                self.request.sendall(request[:4] + random.Random(request).randbytes(3000))


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_forty_plcs_miss_no_poll_while_ten_hang_answer_nonsense_and_are_edited(tmp_path, protocol):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Nonsense) as babbler, ManyPlcs(tmp_path) as site:
        threading.Thread(target=babbler.serve_forever, daemon=True).start()
        site.callback(babbler.shutdown)
        server, keys = start_plc(site, protocol)
        relay = site.enter_context(Relay("127.0.0.1", server.port))
        good = {f"good{number}": keys | {"interval": "3s"} for number in range(40)}
        bad = [f"bad{number}" for number in range(10)]

        def point_bad_at(port):
            site.declare(
                good | dict.fromkeys(bad, keys | {"address": f"{protocol}://127.0.0.1:{port}", "timeout": "7s"})
            )

        point_bad_at(relay.port)
        site.reach("connected", [*good, *bad])
        (pid,) = {row["pid"] for row in site.inputs().values()}
        relay.freeze(True)
        site.reach("disconnected", bad)
        point_bad_at(babbler.server_address[1])
        site.reach("disconnected", bad)
        site.deliver(good, 1)
        point_bad_at(server.port)
        site.reach("connected", bad)
        site.deliver(good, 1)
        assert site.interrupted() == set(bad)
        for name, row in site.inputs().items():
            assert row["pid"] == pid
            if name in good:
                assert row["values"] == row["delivery"]["good"] == row["delivery"]["ordered"] >= 4
        assert "Traceback" not in site.broker.log()


def test_a_killed_process_returns_with_an_interruption_for_each_plc_and_ends_with_the_broker(site):
    plcs = dict.fromkeys("abc", start_plc(site, "modbus")[1])
    site.declare(plcs)
    site.reach("connected", plcs)
    pid = site.inputs()["a"]["pid"]
    os.kill(pid, signal.SIGKILL)
    site.until_all(plcs, lambda row: row["pid"] not in (pid, None) and row["state"] == "connected", "it returns")
    assert site.interrupted() == set(plcs)
    program = Path(f"/proc/{site.inputs()['a']['pid']}/exe")
    os.kill(site.broker.pid, signal.SIGKILL)
    site.until(lambda: not program.exists(), "the process ends")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_changed_and_removed_inputs_leave_nothing_open(site, protocol):
    keys = start_plc(site, protocol)[1]
    site.declare({"a": keys})
    site.reach("connected", "a")
    descriptors = f"/proc/{site.inputs()['a']['pid']}/fd"
    count = len(os.listdir(descriptors))
    for seconds in range(1, 4):
        site.declare({"a": keys, "b": keys | {"interval": f"{seconds}s"}})
        site.reach("connected", "b")
    site.declare({"a": keys})
    site.until(lambda: len(os.listdir(descriptors)) == count, "the connections are closed")


def declare_with_defect(site, defect):
    site.broker.env = running_first(site.folder, DEFECT.format(defect))
    site.declare(dict.fromkeys(["a", "bad", "b"], start_plc(site, "modbus")[1] | {"interval": "3s"}))


@pytest.mark.no_fork
@pytest.mark.parametrize("defect", ["os.kill(os.getpid(), 9)", "time.sleep(600)"])
def test_an_input_that_keeps_killing_or_blocking_the_process_gets_its_own(site, defect):
    declare_with_defect(site, defect)
    site.until(lambda: "input bad keeps" in site.broker.log(), "the input is found")
    site.until_all("ab", lambda row: row["state"] == "connected" and row["values"] >= 3, "the others work")
    inputs = site.inputs()
    assert inputs["a"]["pid"] == inputs["b"]["pid"] != inputs["bad"]["pid"]


@pytest.mark.no_fork
def test_an_internal_error_stops_only_its_input(site):
    declare_with_defect(site, "1 / 0")
    site.until_all(["bad"], lambda row: "ZeroDivisionError" in str(row["error"]), "the error is shown")
    site.deliver("ab", 2)
    assert site.interrupted() == {"bad"}
