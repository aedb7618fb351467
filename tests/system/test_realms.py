"""Listeners with their own users and rules, subscriptions wider than the ACL, and the keep alive limit."""

from pathlib import Path

import pytest

from gateway.settings.table import SettingsError, Sources, load
from tests import wire_format as mqtt
from tests.harness import free_port
from tests.mosquitto_files import hashed
from tests.system.test_mosquitto_files import Gateway
from tests.wire import Wire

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
    gateway = Gateway(tmp_path, plant, False)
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
def test_a_realm_that_would_not_apply_is_an_error(tmp_path: Path, realm: str, message: str) -> None:
    (tmp_path / "s.toml").write_text(f'listen = ["127.0.0.1:1"]\nrealm = [{{ {realm} }}]\n')
    with pytest.raises(SettingsError, match=message):
        load(Sources(tmp_path / "s.toml"), {})
