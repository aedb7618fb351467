"""Realms (listeners with their own users and rules), subscriptions wider than the ACL, and the keep alive limit."""

from pathlib import Path

import pytest

from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.imported_gateway import ImportedGateway, run
from tests.support.mqtt.mosquitto_files import hashed
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import free_port

SETTINGS = """
listen = ["127.0.0.1:{plant}", "127.0.0.1:{office}", "127.0.0.1:{guests}"]
allow_anonymous = "false"
password_file = "{folder}/plant"
acl = [{{ allow = "readwrite", topic = "#" }}]
acl_wide_subscriptions = true
mqtt.max_keepalive = 60

[[realm]]
name = "office"
listeners = ["127.0.0.1:{office}"]
acl = [{{ allow = "read", topic = "kpi/#" }}]

[[realm]]
name = "guests"
listeners = ["127.0.0.1:{guests}"]
password_file = "{folder}/guests"
acl = [{{ allow = "readwrite", topic = "lobby/#" }}]
"""


def test_each_realm_keeps_its_users_and_rules_across_a_restart(tmp_path: Path) -> None:
    plant, office, guests = free_port(), free_port(), free_port()
    (tmp_path / "plant").write_text(f"ann:{hashed('a')}\nboss:{hashed('b')}\n")
    (tmp_path / "guests").write_text(f"boss:{hashed('g')}\n")
    (tmp_path / "data").mkdir()
    (tmp_path / "data/access.toml").write_text('[roles]\nboss = "operator"\n')
    gateway = ImportedGateway(tmp_path, plant, False)
    gateway.config.write_text(SETTINGS.format(plant=plant, office=office, guests=guests, folder=tmp_path))

    def connect(port: int, name: str, user: str, password: str, code: int = 0) -> Wire:
        return Wire.connect(port, name, clean=False, username=user, password=password, code=code, timeout=60)

    with gateway:
        with connect(plant, "boss", "boss", "b"), connect(guests, "x", "boss", "b", 4):  # not from the login cache
            pass
        with connect(guests, "boss", "boss", "g", 5), connect(plant, "x", "boss", "g", 4):
            pass
        for login in ((office, "report", "ann", "a"), (guests, "guest", "boss", "g"), (plant, "all", "ann", "a")):
            with connect(*login) as reader:
                assert reader.subscribe("#", qos=1) == [1]
        with Wire.connect(guests, "later", username="boss", password="g") as guest:
            guest.publish_done("kpi/forged", b"")
            guest.publish_done("$delayed/1/lobby/delayed", b"")
        gateway.restart()
        with connect(guests, "guest", "boss", "g") as reader:
            assert reader.take(1)[0]["topic"] == "lobby/delayed"
            with connect(plant, "plc", "ann", "a") as plc:
                for topic in ("recipe", "kpi/oee", "lobby/news"):
                    plc.publish_done(topic, b"")
            assert reader.take(1)[0]["topic"] == "lobby/news"
        with connect(office, "report", "ann", "a") as reader:
            assert reader.take(1)[0]["topic"] == "kpi/oee"
        with connect(office, "all", "ann", "a", 5):  # its queue holds the recipe
            pass
        for asked in (0, 61):
            with Wire.connect(plant, "old", keepalive=asked, username="ann", password="a", code=2):
                pass
            with Wire.connect(plant, "new", 5, keepalive=asked, username="ann", password="a") as new:
                assert dict(new.connack["props"])[mqtt.SERVER_KEEP_ALIVE] == 60


def test_sessions_of_a_removed_realm_do_not_go_to_namesakes(tmp_path: Path) -> None:
    plant, office, guests = free_port(), free_port(), free_port()
    (tmp_path / "plant").write_text(f"ann:{hashed('a')}\n")
    (tmp_path / "guests").write_text(f"ann:{hashed('g')}\n")
    gateway = ImportedGateway(tmp_path, plant, False)
    settings = SETTINGS.format(plant=plant, office=office, guests=guests, folder=tmp_path)
    gateway.config.write_text(settings)

    def connect(port: int, name: str, password: str, code: int = 0) -> Wire:
        return Wire.connect(port, name, clean=False, username="ann", password=password, code=code, timeout=60)

    with gateway:
        for port, name, password in ((guests, "guest", "g"), (office, "report", "a")):
            with connect(port, name, password) as reader:
                reader.subscribe("#", qos=1)
        with connect(plant, "plc", "a") as plc:
            plc.publish_done("lobby/news", b"")
            plc.publish_done("kpi/oee", b"")
        gateway.config.write_text(settings.partition("[[realm]]")[0])
        for _ in range(2):
            gateway.restart()
            connect(plant, "guest", "a", 5).close()
        with connect(plant, "report", "a") as reader:  # that realm had the gateway's own users
            assert reader.take(1)[0]["topic"] == "kpi/oee"
        run("sessions", "reassign", "guest", "ann", "--data-dir", str(gateway.data_dir))
        with connect(plant, "guest", "a") as reader:
            assert reader.take(1)[0]["topic"] == "lobby/news"


def test_only_the_collector_user_can_claim_the_queue_for_its_client_id_pattern(tmp_path: Path) -> None:
    plant, office, guests = free_port(), free_port(), free_port()
    (tmp_path / "plant").write_text(f"ann:{hashed('a')}\n")
    (tmp_path / "guests").write_text(f"ann:{hashed('g')}\n")
    gateway = ImportedGateway(tmp_path, plant, False)
    collector = '[[collector]]\nname = "ann"\nclient_id = "h-*"\nproduct = "other"\ntopics = ["recipe"]\n'
    gateway.config.write_text(SETTINGS.format(plant=plant, office=office, guests=guests, folder=tmp_path) + collector)
    with gateway:
        with Wire.connect(plant, "plc", username="ann", password="a", timeout=60) as plc:
            plc.publish_done("recipe", b"secret")
        for port, name, password in ((guests, "h-namesake", "g"), (office, "h-narrower", "a")):
            Wire.connect(port, name, clean=False, username="ann", password=password, timeout=60).close()
        with Wire.connect(plant, "h-1", clean=False, username="ann", password="a", timeout=60) as historian:
            historian.subscribe("recipe", qos=1)
            assert historian.take(1)[0]["payload"] == b"secret"


def test_unverified_user_name_does_not_lift_the_limits_of_anonymous_clients(tmp_path: Path) -> None:
    port = free_port()
    (tmp_path / "data").mkdir()
    (tmp_path / "data/access.toml").write_text('rules = [{ allow = "read", topic = "kpi/#", role = "$anonymous" }]\n')
    gateway = ImportedGateway(tmp_path, port, False)
    listeners = f'["127.0.0.1:{port}"]'
    realm = f'{{ name = "open", listeners = {listeners}, check_passwords = false }}'
    gateway.config.write_text(f"listen = {listeners}\nrealm = [{realm}]\n")
    with gateway:
        with Wire.connect(port, "a", timeout=60) as anonymous:
            assert (anonymous.subscribe("kpi/#"), anonymous.subscribe("#")) == ([0], [0x80])
        with Wire.connect(port, "b", username="anyone", timeout=60) as named:
            assert named.subscribe("#") == [0x80]


def test_realm_and_uplink_file_paths_are_relative_to_the_broker_folder(tmp_path: Path) -> None:
    (tmp_path / "s.toml").write_text(
        'listen = ["127.0.0.1:1"]\nrealm = [{ name = "a", listeners = ["127.0.0.1:1"], password_file = "p" }]\n'
        '[[uplink]]\nname = "u"\naddresses = ["mqtts://127.0.0.1:2"]\nca = "ca.crt"\n'
        'rules = [{ direction = "out", filter = "a/#" }]\n'
    )
    settings = load(SettingsOrigins(tmp_path / "s.toml", folder=tmp_path), {})
    assert (settings.realm[0].password_file, settings.uplink[0].ca) == (tmp_path / "p", tmp_path / "ca.crt")


@pytest.mark.parametrize(
    ("realm", "message"),
    [
        ('name = "a", listeners = ["127.0.0.1:2"]', "expected a listener"),
        ('name = "a", listeners = ["unix"]', "expected a listener"),
        ('name = "a", listeners = ["127.0.0.1:1"], acls = []', "one of the keys"),
        (
            'name = "a", listeners = ["127.0.0.1:1"], password_file = "p", check_passwords = false',
            "has a password file",
        ),
        ('name = "a", listeners = ["127.0.0.1:1"] }, { name = "b", listeners = ["127.0.0.1:1"]', "in no other realm"),
    ],
)
def test_realm_settings_that_would_have_no_effect_are_an_error(tmp_path: Path, realm: str, message: str) -> None:
    (tmp_path / "s.toml").write_text(f'listen = ["127.0.0.1:1"]\nrealm = [{{ {realm} }}]\n')
    with pytest.raises(SettingsError, match=message):
        load(SettingsOrigins(tmp_path / "s.toml"), {})
