"""A plant of mixed devices, whose test knows what has really happened: each loss names its machine and no other."""

import contextlib
import json
import re
import time

import pytest

from gateway.common.auth.passwords import Passwords, generate
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.virtual_gateway import Collector, VirtualGateway, put_back
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb
from tests.system.aged.history_rig import as_after_a_crash

TICK_S = 30
READINGS = (
    "tele/+/SENSOR",
    "zigbee2mqtt/+",
    "boiler/sensor/+/state",
    "shellies/+/relay/0/power",
    "plant/hall/oven",
    "plant/camera/#",
    "yard/door",
    "spBv1.0/#",
)
COMMAND = "shellies/shelly/roller/0/command/pos"
NEWCOMERS = {  # by client id: the shared login, and the topic
    "chiller": ("sensors", "chiller/sensor/temperature/state"),
    "dryer": ("plc", "plant/hall/dryer"),
}


def tasmota(name):
    at_start = {f"tele/{name}/LWT": "Online", f"tele/{name}/INFO1": '{"Version": "14.2"}'}
    at_start[f"tasmota/discovery/{name}/config"] = '{"ver": 1}'
    return "plugs", at_start, {f"tele/{name}/SENSOR": '{"ENERGY": {"Power": %d}}', f"stat/{name}/POWER": "ON %d"}


DEVICES = {  # by client id: the login, what it sends when it connects, and what it keeps sending
    "plug1": tasmota("plug1"),
    "plug2": tasmota("plug2"),
    "zigbee": (
        "zigbee",
        {"zigbee2mqtt/bridge/state": '{"state": "online"}'},
        {
            "zigbee2mqtt/hall": '{"temperature": %d}',
            "zigbee2mqtt/store": '{"temperature": %d}',
            "zigbee2mqtt/bridge/logging": '{"level": "info", "message": "published %d"}',
        },
    ),
    "boiler": (
        "sensors",
        {"boiler/status": "online"},
        {"boiler/sensor/temperature/state": "%d", "boiler/debug": "[D][sensor:093]: sending state %d"},
    ),
    "shelly": (
        "plc",
        {"shellies/announce": '{"id": "shelly"}', "shellies/shelly/online": "true"},
        {"shellies/shelly/relay/0/power": "%d", "shellies/shelly/relay/0": "on %d"},
    ),
    "oven": ("plc", {}, {"plant/hall/oven": '{"zone": %d}'}),
    "camera": ("camera", {}, {"plant/camera/result": "%d"}),
}


def homie(name):
    """A device of the Homie convention describes itself in further topics, and sends bare values."""
    attributes = {"$homie": "3.0.1", "$state": "ready", "$nodes": "air", "air/temperature/$datatype": "float"}
    steady = {f"homie/{name}/air/temperature": "%d", f"homie/{name}/$stats/uptime": "%d"}
    return "plc", {f"homie/{name}/{topic}": text for topic, text in attributes.items()}, steady


def venus(portal):
    """A Victron GX device sends hundreds of settings before its few changing values, each on a topic of its own."""
    settings = {
        f"N/{portal}/settings/0/Settings/Group{number % 60}/Key{number}": '{"value": 1}' for number in range(600)
    }
    paths = ("battery/512/Soc", "battery/512/Dc/0/Voltage")
    return "plc", settings, {f"N/{portal}/{path}": '{"value": %d}' for path in paths}


KEEPALIVE = ("plc", {}, {"R/gx1/keepalive": '{"keepalive-options": ["suppress-republish"], "from": "loop %d"}'})
SUBSCRIPTIONS = {"shelly": [COMMAND], "gx1": ["R/gx1/#", "W/gx1/#"], "attic": ["homie/attic/+/+/set"]}


class Plant:
    """The devices and the two destinations, connected to one run of the gateway."""

    def __init__(self, gateway, filters, devices):
        self.gateway, self.devices, self.wires, self.ticks = gateway, dict(devices), {}, 0
        self.historian = gateway.collector("historian", *filters)
        gateway.collector("mes", *filters)
        for client_id in self.devices:
            self.plug_in(client_id)
        self.dashboard = self.connect("dashboard", "plc", "#")
        self.node = self.connect("edge", "plc")
        self.node.publish("spBv1.0/Plant/NBIRTH/press", spb.nbirth(0, 0, gateway.machine.utc_ms))

    def connect(self, client_id, login, *filters):
        wire = self.gateway.wire(client_id, user=login)
        if filters:
            wire.subscribe(*filters, qos=0)
            self.gateway.enter_context(contextlib.closing(Collector(wire, self.gateway.machine.loop)))
        return wire

    def plug_in(self, client_id):
        login, at_start, _ = self.devices[client_id]
        wire = self.wires[client_id] = self.connect(client_id, login, *SUBSCRIPTIONS.get(client_id, ()))
        for topic, text in at_start.items():
            wire.publish(topic, text.encode())

    def visit(self, client_id, login, topic):
        wire = self.connect(client_id, login)
        wire.publish(topic, b"%d" % self.ticks)
        wire.disconnect()

    def run(self, minutes):
        """Return the alarms of that time."""
        logged = len(self.gateway.log.getvalue())
        for _ in range(minutes * 60 // TICK_S):
            self.ticks += 1
            for client_id, wire in self.wires.items():
                for topic, text in self.devices[client_id][2].items():
                    wire.publish(topic, (text % self.ticks).encode())
            self.node.publish("spBv1.0/Plant/NDATA/press", spb.data(self.ticks, 0, self.gateway.machine.utc_ms))
            self.dashboard.publish(COMMAND, b"%d" % self.ticks)
            if self.ticks % 2:
                self.visit(f"sleeper-{self.gateway.machine.utc_ms}", "plc", "yard/door")
            time.sleep(TICK_S)
            if self.ticks % 4 == 1:
                self.reasons()  # like the survey of a real gateway
        return re.findall(r" alarm: (.*)", self.gateway.log.getvalue()[logged:])

    def reasons(self):
        return self.gateway.json("status")["health"]["reasons"]

    def blamed(self, since):
        """Return the machines of each event in the report, or "any"."""
        report, events = self.gateway.json(f"report --since {since}"), {}
        of_machines = [row for row in report["interruptions"] if row["machines"] != ["laptop"]]  # which has left
        for row in report["gaps"] + of_machines:
            events.setdefault(row["event"], set()).update(row["machines"] or ["any"])
        return sorted(map(sorted, events.values()))

    def accept_the_loss(self):
        """Run the one acknowledgement that the health suggests."""
        (reason,) = self.reasons()
        command = re.search(r"forebay (report --acknowledge .*)", reason["next_step"])[1]
        self.gateway.run(command.replace("YOUR_COMMENT", "seen"))
        assert self.reasons() == []


@pytest.fixture(autouse=True)
def _as_after_init(gateway_folder):
    """There is no destination yet, and the login plc has no role."""
    settings = gateway_folder / "forebay.toml"
    settings.write_text(settings.read_text().removesuffix(life.collector_settings(life.ARCHIVE, *life.TOPICS)))
    Passwords(gateway_folder / "data/passwd").add("plc", generate())


def set_up(gateway, filters):
    topics = " ".join(f"--topic '{filter}'" for filter in filters)
    for name in ("historian", "mes"):
        gateway.run(f"collector add other {name} {topics} --no-tls")
    for login in ("plugs", "zigbee", "sensors", "camera"):
        gateway.run(f"user add {login} --role device --generate")
    for room in ("hall", "store"):
        gateway.run(f"source add {room} --topic zigbee2mqtt/{room} --silence 10m")


def unplug_two_devices(plant):
    since = plant.gateway.moment()
    for client_id in ("plug2", "zigbee"):
        plant.wires.pop(client_id).close()
        assert plant.run(1) == []
    for client_id in ("plug2", "zigbee"):
        plant.plug_in(client_id)
    assert plant.run(1) == []
    assert plant.blamed(since) == [["hall", "store", "zigbee"], ["plug2"]]
    for name in ("plug1", "oven", "Plant/press"):
        report = plant.gateway.json(f"report --since {since} --source {name} --strict")
        assert (report["interruptions"], report["verdict"]) == ([], "complete"), name


def add_two_machines(plant, are_collected):
    since = plant.gateway.moment()
    for client_id, (login, topic) in NEWCOMERS.items():
        plant.devices[client_id] = (login, {}, {topic: "%d"})
        plant.plug_in(client_id)
    alarms = plant.run(7)
    if are_collected:
        assert (alarms, plant.blamed(since)) == ([], [])
        return
    assert alarms == [f"no destination collects the source {name} ({topic})" for name, (_, topic) in NEWCOMERS.items()]
    assert [name for event in plant.blamed(since) for name in event] == ["chiller", "dryer"]
    assert plant.gateway.run("doctor", None).code == plant.gateway.run("doctor --json", None).code == 4
    for name in NEWCOMERS:
        assert (
            plant.gateway.json(f"history export {plant.gateway.folder}/{name}.csv --since 1h --source {name}")["rows"]
            == 14
        )
        plant.gateway.run(f"source ignore {name}")
    assert (plant.run(1), plant.reasons()) == ([], [])


def send_an_oversized_image(plant):
    since = plant.gateway.moment()
    plant.wires.pop("camera").send(mqtt.publish("plant/camera/image", bytes(1_300_000))[:1000])
    time.sleep(1)
    plant.plug_in("camera")
    (alarm,) = plant.run(4)
    assert re.search(r"from camera .* 1300024 bytes, the limit is \d+ \(mqtt.max_packet_size\)", alarm)
    assert plant.blamed(since) == [["camera"]]
    assert plant.gateway.json(f"report --since {since} --source oven")["gaps"] == []
    plant.accept_the_loss()


@only_new
@pytest.mark.parametrize("filters", [("#",), READINGS], ids=["everything", "narrow"])
def test_each_event_is_told_once_and_names_its_machines(gateway_folder, filters):
    with VirtualGateway(gateway_folder) as gateway:
        set_up(gateway, filters)
        plant = Plant(gateway, filters, DEVICES)
        assert plant.run(1) == []
        plant.visit("laptop", "camera", "test/hello")
        assert (plant.run(7), plant.reasons()) == ([], [])
        unplug_two_devices(plant)
        add_two_machines(plant, are_collected=filters == ("#",))
        send_an_oversized_image(plant)
        before = gateway.run("report", None).out
        since, later = gateway.moment(), gateway.machine.utc_ms + 6000
    with VirtualGateway(gateway_folder, later) as gateway:
        plant = Plant(gateway, filters, plant.devices)
        assert (plant.run(3), plant.reasons()) == ([], [])
        assert len(plant.blamed(since)) == 1
        after = gateway.run("report", None).out
        assert len(after.splitlines()) - len(before.splitlines()) <= 5, after
        crashed, since = gateway_folder / "crashed", gateway.moment()
        later = as_after_a_crash(gateway, crashed)
    put_back(crashed / "data", gateway_folder / "data")
    with VirtualGateway(gateway_folder, later) as gateway:
        plant = Plant(gateway, filters, plant.devices)
        (alarm,) = plant.run(4)
        assert "for historian, mes" in alarm and alarm.endswith("This loss has ended")
        assert len(plant.blamed(since)) == 1, json.dumps(gateway.json(f"report --since {since}"))
        assert gateway.run("source show oven").out.count("a crash may have") == 1
        plant.accept_the_loss()


@only_new
@pytest.mark.parametrize(
    ("make", "names", "filter", "at_first"),
    [
        (homie, ("attic", "cellar", "garage"), "homie/{}/air/temperature", ["attic", "cellar"]),
        (venus, ("gx1", "gx2", "gx3"), "N/{}/battery/#", []),
    ],
    ids=["homie", "venus"],
)
def test_other_kinds_of_device_are_told_apart(virtual_gateway, make, names, filter, at_first):
    first, second, new = names
    filters = [*READINGS, filter.format(first), filter.format(second)]
    set_up(virtual_gateway, filters)
    devices = {"shelly": DEVICES["shelly"], "zigbee": DEVICES["zigbee"], first: make(first), second: make(second)}
    plant = Plant(virtual_gateway, filters, devices | ({"keepalive": KEEPALIVE} if make is venus else {}))
    alarms = plant.run(7)
    assert [reason["subject"] for reason in plant.reasons()] == at_first, alarms
    for reason in plant.reasons():
        assert (reason["level"], reason["fields"]["topic"].endswith("$stats/uptime")) == ("attention", True)
        virtual_gateway.run(f"source ignore {reason['subject']}")
    plant.run(1)
    since = virtual_gateway.moment()
    plant.wires.pop(second).close()
    plant.run(1)
    plant.plug_in(second)
    assert (plant.run(1), plant.blamed(since)) == ([], [[second]])
    assert virtual_gateway.json(f"report --since {since} --source {first}")["interruptions"] == []
    plant.devices[new] = make(new)
    plant.plug_in(new)
    (alarm,) = plant.run(7)
    assert alarm.startswith(f"no destination collects the source {new} ")


@only_new
def test_a_declared_plug_behind_a_shared_login_is_one_machine_until_it_is_retired(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        set_up(gateway, READINGS)
        plant = Plant(gateway, READINGS, DEVICES)
        plant.run(6)
        gateway.run("source add pump --topic 'tele/plug2/#' --silence 1m")
        plant.run(1)
        plant.wires.pop("plug2").close()
        plant.run(2)
        states = {source["name"]: source["state"] for source in gateway.json("source list")["all"]}
        assert (states["pump"], "plug2" in states) == ("silent", False)

        gateway.run("source retire pump --yes")
        assert plant.run(1) == []
        assert [row for row in gateway.json("report")["interruptions"] if row["ongoing"]] == []
        assert not {"pump", "plug2"} & {source["name"] for source in gateway.json("source list")["all"]}
        suggested = [row["topic"] for row in gateway.json("source list --suggest")["suggestions"]]
        assert [topic for topic in suggested if topic and "plug" in topic] == ["tele/plug1/#"]
