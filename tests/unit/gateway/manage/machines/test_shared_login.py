"""A command for one of the machines that share a login leaves the others alone."""

import time
import tomllib

import pytest

from tests.support.aged.virtual_gateway import VirtualGateway

TOPICS = {
    **{f"DVES_00000{n}": [f"tele/plug{n}/SENSOR", f"tele/plug{n}/STATE", f"stat/plug{n}/POWER"] for n in (1, 2)},
    **{f"shelly-000{n}": [f"shellies/shelly-000{n}/power", f"shellies/shelly-000{n}/temperature"] for n in (6, 7)},
}


class Plant:
    def __init__(self, gateway):
        self.run, self.json, self._machine = gateway.run, gateway.json, gateway.machine
        self.connect = lambda client_id: gateway.wire(client_id, user="plugs")
        self._wires = {name: self.connect(name) for name in TOPICS}

    def send(self, rounds):
        for _ in range(rounds):
            for name, topics in TOPICS.items():
                for topic in topics:
                    self._wires[name].publish_done(topic, b'{"power": 21.5}')
            self._machine.skip(100)
        time.sleep(10)

    def state_of(self, name):
        return self.json(f"source show {name}")["state"]


@pytest.fixture
def plant(tmp_path):
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"\nboard = "none"\n')
    with VirtualGateway(tmp_path) as gateway:
        gateway.run("device add plugs --generate")
        gateway.run("collector add other historian --topic tele/+/SENSOR")
        plant = Plant(gateway)
        plant.send(12)
        yield plant


def test_a_client_id_or_a_filter_means_the_declared_machine(plant):
    plant.run("source rename shellies/shelly-0006/# sh6")
    plant.run("source add pump --topic tele/plug1/#")
    names = {"shelly-0006": "sh6", "shellies/shelly-0006/#": "sh6", "DVES_000001": "pump", "tele/plug1/#": "pump"}
    assert {name: plant.json(f"source show {name}")["name"] for name in names} == names
    assert set(plant.json("source ignore DVES_000001")["ignored"]) == {"tele/plug1/STATE", "stat/plug1/POWER"}
    assert plant.json("source pause DVES_000001 --until 1h")["name"] == "pump"
    retired = plant.json("source retire shelly-0006 --yes")
    assert (retired["name"], retired["login"]) == ("sh6", None)
    assert plant.json("source show plugs")["has_account"]


def test_a_client_that_is_no_machine_does_not_mean_the_shared_login(plant):
    plant.connect("laptop")
    assert "no such source" in plant.run("source retire laptop --yes", code=2).err


def test_a_renamed_machine_stays_ignored_and_can_be_ignored(plant):
    plant.run("source ignore shelly-0006")
    plant.run("source rename shelly-0006 sh6")
    plant.run("source rename shelly-0007 sh7")
    plant.send(1)
    assert (plant.state_of("sh6"), plant.state_of("sh7")) == ("sending", "not collected")
    plant.run("source ignore shelly-0007")
    plant.send(1)
    assert plant.state_of("sh7") == "sending"


def test_a_plug_whose_topics_lack_its_client_id_can_be_renamed(plant):
    plant.run("source rename DVES_000002 kettle")
    plant.run("source ignore kettle")
    assert set(plant.json("source show kettle")["topics"]) == set(TOPICS["DVES_000002"])


@pytest.fixture
def hub(tmp_path):
    """One client of the login plugs sends for two plugs, and each plug has a tag of its own."""
    rows = "name,address,topic,unit\\n,total,,kWh\\nOne,power,tele/plug1/SENSOR,\\nTwo,power,tele/plug2/SENSOR,"
    source = f'name = "plugs"\ntopic = "tele/plug1/SENSOR"\nalso = [{{topic = "tele/plug2/SENSOR"}}]\ntags = "{rows}"\n'
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"\nboard = "none"\n[[source]]\n{source}')
    with VirtualGateway(tmp_path) as gateway:
        gateway.run("device add plugs --generate")
        gateway.run("collector add other historian --topic tele/+/SENSOR")
        yield gateway


def send_as_plugs(gateway, **plugs_by_client):
    wires = {client: gateway.wire(client, user="plugs") for client in plugs_by_client}
    for _ in range(12):
        for client, plugs in plugs_by_client.items():
            for plug in plugs:
                wires[client].publish_done(f"tele/plug{plug}/SENSOR", b'{"power": 21.5, "total": 3}')
        gateway.machine.skip(100)
    time.sleep(10)


def test_copy_of_one_plug_has_no_tags_of_the_others_and_keeps_its_topic(hub, tmp_path):
    copied = hub.run("source copy plugs plug4 --topic tele/plug4/SENSOR")
    assert "tele/plug2/SENSOR are not copied" in copied.out + copied.err
    _, copy = tomllib.loads((tmp_path / "forebay.toml").read_text())["source"]
    assert "plug4/SENSOR" in copy["tags"] and "kWh" in copy["tags"] and "plug2" not in copy["tags"]
    send_as_plugs(hub, hub=[1, 2, 3, 4])
    assert sorted(hub.json("source topics plugs")["topics"]) == [f"tele/plug{n}/SENSOR" for n in (1, 2, 3)]


def test_further_client_of_a_login_is_said_to_lack_its_tags(hub):
    send_as_plugs(hub, hub=[1, 2])
    send_as_plugs(hub, hub=[1, 2], p5=[5])
    for name in ("plugs", "p5"):
        assert "The tags of plugs do not apply to" in hub.run(f"source tags {name}").err
