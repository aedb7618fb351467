"""Virtual lines behind a virtual central gateway. Each writes to a real PostgreSQL, so their rows can be compared."""

import contextlib
import json
import time

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_machine import VirtualMachine
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.harness import free_port
from tests.support.sparkplug import messages

CENTRAL, LINES = "plant", "lines"  # the databases
ROW_COLUMNS = "gateway, source, name, time, value, value_bool, value_text, quality, unit, error"
NAMES = ("lyon/line-1", "lyon/line-2")
SPARE_TAGS = "".join(f"Spare{number},spare{number},,\\n" for number in range(20))
SOURCES = """
[[source]]
name = "press"
label = "Press {number}"
group = "Press shop"
topic = "plant/press"
silence = "30s"
tags = "name,address,scale,unit\\nForce,force,{number}0,kN\\n{spare_tags}"
values = {{ time_zone = "Asia/Tokyo" }}

[[source]]
name = "robot"
node = "g/e"
tags = "name,address,scale,unit\\nSpeed,speed,{number},m/s\\n{spare_tags}"
"""


class Fleet(contextlib.ExitStack):
    def __init__(self, folder, server):
        super().__init__()
        self.folder, self.server, self.port = folder, server, free_port()
        self.central, self.lines = None, {}
        self._central_running = contextlib.ExitStack()
        server.query(f"CREATE DATABASE {LINES} OWNER {USER}", "postgres")
        (folder / "password").write_text(PASSWORD)

    def __enter__(self):
        self.enter_context(virtual_outputs())
        self.machine = self.enter_context(VirtualMachine(time.time_ns() // 10**6))
        self.enter_context(self._central_running)
        return self

    def _folder_for(self, name, settings):
        folder = self.folder / name.replace("/", "-")
        folder.mkdir()
        (folder / "forebay.toml").write_text(f'name = "{name}"\ndata_dir = "{folder}/data"\n{settings}')
        return folder

    def add_output(self, gateway, database, name="db"):
        login = f"--user {USER} --password-file {self.folder}/password"
        gateway.run(f"output add postgresql {name} {self.server.url()}/{database} {login} --topic '#'")

    def add_central(self, settings=""):
        self._folder_for("central", settings)
        self.start_central()
        self.add_output(self.central, CENTRAL)

    def start_central(self):
        gateway = VirtualGateway(self.folder / "central", beside=self, port=self.port)
        self.central = self._central_running.enter_context(gateway)

    def stop_central(self):
        self._central_running.close()

    def add_line(self, name, settings="", uplink="", is_admitted=True, has_output=True, port=None, behind=None):
        """The line listens on ``port``, if any. ``behind`` is another line and its port, in the central's place."""
        gateway = VirtualGateway(self._folder_for(name, settings), beside=self, **({"port": port} if port else {}))
        line = self.lines[name] = self.enter_context(gateway)
        central, central_port = behind or (self.central, self.port)
        login = f"--password-file {self.folder}/password"
        central.run(f"user add {name} --role operator {login}")
        if is_admitted:
            central.run(f"uplink admit {name}")
        if has_output:
            self.add_output(line, LINES)
        line.run(f"uplink add central mqtt://127.0.0.1:{central_port} --user {name} {login} --out '#' {uplink}")
        time.sleep(3)
        return line

    def add_user(self, name):
        self.central.run(f"user add {name} --role operator --password-file {self.folder}/password")

    def watcher(self, *filters):
        """Subscribe at the central gateway."""
        self.add_user("watcher")
        return self.central.collector("watcher", *filters, password=PASSWORD)

    def rows(self, database, columns=ROW_COLUMNS, view="forebay_values"):
        return sorted(self.server.query(f"SELECT {columns} FROM {view}", database), key=repr)

    def assert_equal_rows(self):
        time.sleep(20)
        assert self.rows(CENTRAL) == self.rows(LINES)
        return self.rows(CENTRAL)


def send(wire, topic, payload):
    wire.publish_done(topic, payload if isinstance(payload, bytes) else json.dumps(payload).encode())


def node_birth(at, speed, alias=1):
    levels = Metric("levels", alias + 1, at, DataType.Int32Array, [1, 2, 3])
    return messages.nbirth(at, metrics=[messages.metric("speed", alias, speed, at), levels])


def shorter_array(at, seq, alias=1):
    levels = Metric(None, alias + 1, at, DataType.Int32Array, [4])
    return messages.topic("NDATA"), encode(Payload(at, [levels], seq), with_datatypes=False)


def add_lines(fleet, uplink=""):
    """The first line has a small tag table, and the second a large one."""
    for number, name in enumerate(NAMES, 1):
        fleet.add_line(name, SOURCES.format(number=number, spare_tags=SPARE_TAGS * (number - 1)), uplink)


def work(fleet):
    """Both lines send equal topics, node ids and times. Then their nodes die, and their presses fall silent."""
    wires = [(line.wire("press"), line.wire("robot")) for line in fleet.lines.values()]
    now = fleet.machine.utc_ms // 1000 * 1000
    for alias, (_, robot) in zip((1, 7), wires, strict=True):
        send(robot, *node_birth(now, 10, alias))
    for step in range(1, 4):
        time.sleep(1)
        at = now + 1000 * step
        for number, (press, robot) in enumerate(wires):
            for again in range(2):  # two readings of one second
                send(press, "plant/oven", {"timestamp": at // 1000, "heat": 100 * number + 10 * again + step})
            in_tokyo = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(at // 1000 + 9 * 3600))
            send(press, "plant/press", {"time": in_tokyo, "force": step})
            send(robot, *messages.data(at, step, 10 + step, alias=1 + 6 * number))
    time.sleep(1)
    for alias, (_, robot) in zip((1, 7), wires, strict=True):
        send(robot, *shorter_array(now + 4000, 4, alias))
        time.sleep(1)
        send(robot, *messages.ndeath())
    time.sleep(110)


def values_of(fleet, gateway, name):
    query = f"SELECT value FROM forebay_values WHERE gateway = '{gateway}' AND name = '{name}' ORDER BY time"
    return [value for (value,) in fleet.server.query(query)]
