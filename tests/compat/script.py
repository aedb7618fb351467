"""A user's script: commands with ``--json`` and API requests, during an hour of a small plant.

It runs on a virtual clock, so that each run gives the same answers. ``answers.py`` starts it with the code and the test
rigs of one version. So it may import only rigs that the latest release has too, and nothing from ``gateway``.
"""

import contextlib
import json
import re
import socket
import sys
import time
from pathlib import Path

from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.memory_output import Database
from tests.support.peers.plc import Libmodbus
from tests.support.process import asgi
from tests.support.process.command import reusing_commands
from tests.support.process.harness import Mosquitto, free_port
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.web.rig import Rig

SETTINGS = 'board = "none"\nstore.max_bytes = "64MiB"\n'
PASSWORD = "correct horse battery"
STEP_S = 2  # each step takes this long, so that a slower step does not move the later ones
SENDS_EVERY_S = 30
TOPICS = {  # by client id
    "press": ["plant/press/force"],  # it has a login and a declaration
    "meter": ["plant/meter/SN1"],  # it has a declaration
    "saw": ["plant/saw/power", "plant/saw/state"],  # nobody has added it, or the next ones
    "s1": ["plant/sensors/s1"],
    "s2": ["plant/sensors/s2"],
    "otherdev": ["other/x"],  # no destination takes it, or the next ones
    "scale": ["yard/gross", "yard/net"],
    "shelly-1": ["shed/shelly/power"],
}
NODES = ("robot", "mixer")  # only the robot has a declaration

# A step is a command, or a method with a route and a body. {closed} is a port at which nothing listens.
SETTING_UP = """
user add press --role device --password-file password
source add press --topic plant/press/# --silence 2m
source add robot --node plant/robot
POST /sources {"name": "meter", "topic": "plant/meter/SN1"}
output add influxdb plantdb http://127.0.0.1:{closed} --database plant -t plant/# -t spBv1.0/# -t spBv1.0/+/+/line/#
collector add other historian --topic plant/# --host 127.0.0.1
uplink add central mqtt://127.0.0.1:{closed} --out plant/press/#
mapping add presses -t plant/press/+ --group mapped --node line
acl allow read plant/# --user press
config set mqtt.max_inflight=16
"""
READING = """
status
doctor
alarms
report
source list
source list --suggest
source show press
source show meter
source show robot
source show saw
source show otherdev
source show other/x
source show plant/mixer
output show plantdb
collector list
uplink show central
mapping list
sessions list
sparkplug nodes
sparkplug ladder
history show
GET /health
GET /sources/overview
GET /sources/show?name=plant/saw/%23
GET /destinations
GET /outputs
GET /uplinks
GET /report
"""
READING_ONCE = """
user list
acl list
acl check read plant/press/force --user press
token list
config get mqtt.max_inflight
config history
config check
queue peek dashboard
sessions show dashboard
backup plant.backup
queue export dashboard queue.jsonl
mapping test plant/press/force 21.5
GET /sources
GET /collectors
GET /sessions
GET /alarms
GET /users
source show nobody
GET /sources/show?name=nobody
POST /sources {"name": 5}
"""
CHANGING = """
resend plantdb --since 5m
source set meter --time-zone Europe/Berlin
source set press --silence 5m --dry-run
source rename press stamper
source rename stamper press
source ignore other/x
POST /sources/ignore {"name": "shelly-1"}
POST /sources/set {"name": "meter", "silence": "10m"}
output pause plantdb
POST /outputs/resume {"name": "plantdb"}
output set plantdb -t plant/# -t spBv1.0/# -t spBv1.0/+/+/line/# -t spare/#
collector set historian --topic plant/press/#
uplink pause central
mapping remove presses
queue drop dashboard --yes
sessions remove dashboard
history export meter.csv --since 1h --topic plant/meter/#
report --acknowledge seen
source retire press --dry-run
DELETE /acl?number=1
"""
CHANGING_MACHINES = """
source tags meter --set ai1,name=Pressure,scale=0.01,unit=bar
source tags meter
source set saw --label Säge
source pause press --until 2h
source resume press
source copy meter meter2 --topic plant/meter/SN3
source replace meter --topic plant/meter/SN2
undo --yes
source list
"""
# These follow a message of the login hub on the press's topic.
ADMITTING = """
GET /sources/refused
source allow hub
GET /users/machines?name=press
uplink admit line-4 --topic plant/# --no-tls --host 127.0.0.1
status
uplink dismiss line-4
"""
# The gateway is stopped for these, because a real peer cannot follow the virtual clock.
WITH_REAL_PEERS = """
uplink add second mqtt://127.0.0.1:{broker} --out plant/#
uplink test second
uplink remove second
input add oven {plc} --tag Temp=40001,type=uint16
input show oven
source list
status
"""


class Script(contextlib.ExitStack):
    """Runs steps, and collects their ``answers``."""

    def __init__(self, folder, start_ms):
        super().__init__()
        self.answers, self.places = {}, {}
        self.folder, self.port = folder, free_port()
        self.gateway = VirtualGateway(folder, start_ms, port=self.port)
        self.machines, self.sent = {}, 0
        (folder / "data").mkdir(0o700)
        (folder / "password").write_text(PASSWORD)
        settings = f'data_dir = "{folder}/data"\n{SETTINGS}'
        self.web = Rig(folder, f"data_dir={folder}/data", config=settings, broker=False).app
        self.token = self.gateway.json("token add script --role admin")["token"]

    def run(self, part, steps, is_virtual=True):
        for step in steps.strip().splitlines():
            started = time.monotonic()
            line = re.sub(r"\{(\w+)\}", lambda found: str(self.places[found[1]]), step)
            self.answers[f"{part}: {step}"] = self._request(line) if line[0].isupper() else self._command(line)
            if is_virtual:
                time.sleep(STEP_S - (time.monotonic() - started) % STEP_S)

    def _command(self, line):
        done = self.gateway.run(f"{line} --json", code=None)
        return {"code": done.code, "stderr": self._plain(done.err).splitlines(), "json": self._parsed(done.out)}

    def _request(self, line):
        async def over_tls(scope, receive, send):
            await self.web(scope | {"scheme": "https"}, receive, send)

        method, route, *body = line.split(" ", 2)
        headers = {"authorization": f"Bearer {self.token}"}
        said = asgi.call(over_tls, f"/api/v1{route}", "".join(body).encode(), method=method, headers=headers)
        return {"code": said.status, "json": self._parsed(said.text)}

    def _parsed(self, text):
        return json.loads(self._plain(text)) if text else None

    def _plain(self, text):
        """Replace what differs in each run."""
        text = re.sub(r"(127\.0\.0\.1:|port )\d+", r"\1PORT", text.replace(str(self.folder), "FOLDER"))
        text = re.sub(r'"files/\d+-', '"files/N-', text)  # a backup numbers its files
        text = re.sub(r"FOREBAY_PASSWORD=\S+", "FOREBAY_PASSWORD=SECRET", text)
        return re.sub(r"forebay-(\w+-test-)?[0-9a-f]{6,}", "forebay-ID", text)

    def connect(self, client_id, clean=True, **login):
        wire = self.enter_context(Wire(socket.create_connection(("127.0.0.1", self.port)), 4))
        wire.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        wire.send(mqtt.connect(client_id, 4, clean, 0, None, (), **login))
        time.sleep(1)
        wire.expect(mqtt.CONNACK, code=0)
        return wire

    def switch_on(self):
        dashboard = self.connect("dashboard", clean=False)
        dashboard.send(mqtt.subscribe([("plant/meter/#", 1)], 1))
        time.sleep(1)
        dashboard.close()
        for name in (*TOPICS, *NODES):
            login = {"username": name, "password": PASSWORD.encode()} if name == "press" else {}
            self.machines[name] = self.connect(name, **login)
        for node in NODES:
            birth = spb.nbirth(0, 0, self.gateway.machine.utc_ms, spb.metric("Speed", alias=1))
            self.machines[node].publish(f"spBv1.0/plant/NBIRTH/{node}", birth)
            time.sleep(1)

    def produce(self, minutes):
        for _ in range(minutes * 60 // SENDS_EVERY_S):
            self.sent += 1
            for name, wire in self.machines.items():
                for topic in TOPICS.get(name, ()):
                    wire.publish(topic, json.dumps({"ai1": 800 + self.sent}).encode(), 1)
                if name in NODES:
                    data = spb.data(self.sent, self.sent, self.gateway.machine.utc_ms)
                    wire.publish(f"spBv1.0/plant/NDATA/{name}", data)
                time.sleep(1)
            time.sleep(SENDS_EVERY_S - len(self.machines))


def play(folder, start_ms):
    database = Database()
    with reusing_commands(), Script(folder, start_ms) as script, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        script.places["closed"] = closed.getsockname()[1]
        with virtual_outputs(lambda *_: [database]), script.gateway:
            script.run("setup", SETTING_UP)
            script.switch_on()
            script.produce(minutes=20)
            script.run("normal", READING + READING_ONCE.lstrip())
            for name in ("press", "saw", "mixer"):
                script.machines.pop(name).close()
            database.outage = "the database is down"
            script.produce(minutes=20)
            script.run("faults", READING)
            database.outage = ""
            script.produce(minutes=5)
            script.run("changes", CHANGING)
            script.run("changed", READING)
            script.run("machines", CHANGING_MACHINES)
            script.run("rights", "user add hub --password-file password")
            script.connect("hub", username="hub", password=PASSWORD.encode()).publish("plant/press/force", b"1", 1)
            time.sleep(SENDS_EVERY_S)
            script.run("rights", ADMITTING)
        with Mosquitto(folder / "central") as broker, Libmodbus(folder / "plc") as plc:
            script.places |= {"broker": broker.port, "plc": plc.address}
            script.run("stopped", WITH_REAL_PEERS, is_virtual=False)
    return script.answers


if __name__ == "__main__":
    Path("answers.json").write_text(json.dumps(play(Path.cwd(), int(sys.argv[1])), indent=1))
