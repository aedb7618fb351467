"""What each role may read, write, leave as a will and command, for each way of making a login. The clients are real."""

import base64
import contextlib
import json
import subprocess
import sys

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, free_port
from tests.support.process.managed_gateway import PASSWORD, managed
from tests.support.process.status_page import Page
from tests.support.process.waiting import wait_for
from tests.support.process.web_user import WebUser
from tests.support.sparkplug import spb_bytes as spb

ROLES = ("device", "application", "sparkplug-host", "viewer", "operator", "admin")
CHOICES = ("", *ROLES)  # "" = no role is named
DEVICE, HOST = {"device"}, {"sparkplug-host"}
READERS, MANAGERS = {"application", "viewer"}, {"operator", "admin"}
# The roles whose attempt takes effect. The oven is a machine with its own login, and its node is online.
ALLOWED = {
    ("write", "plant/new/t"): DEVICE | MANAGERS,
    ("write", "plant/hall/oven/t"): MANAGERS,
    ("write", "inputs/mixer"): MANAGERS,
    ("write", "command/oven/start"): MANAGERS,
    ("write", "spBv1.0/G/NDATA/oven-node"): MANAGERS,
    ("write", "spBv1.0/G/DCMD/oven-node/plc"): HOST | MANAGERS,
    ("write", "spBv1.0/STATE/scada"): HOST | MANAGERS,
    ("will", "plant/new/state"): DEVICE | MANAGERS,
    ("will", "plant/hall/oven/state"): MANAGERS,
    ("will", "spBv1.0/G/DDEATH/oven-node/plc"): MANAGERS,
    ("will", "spBv1.0/G/NCMD/oven-node"): HOST | MANAGERS,
    ("read", "plant/hall/oven/t"): READERS | MANAGERS,
    ("read", "command/oven/start"): READERS | MANAGERS,
    ("read", "command/{login}/start"): DEVICE | READERS | MANAGERS,
    ("read", "spBv1.0/G/DCMD/oven-node/plc"): HOST | READERS | MANAGERS,
    ("read", "spBv1.0/G/DCMD/{login}/plc"): DEVICE | HOST | READERS | MANAGERS,
    ("share", "spBv1.0/G/DCMD/oven-node/plc"): HOST | READERS | MANAGERS,
}
MARK = b"attempt"


def expected(role):
    return {attempt for attempt, roles in ALLOWED.items() if (role or "device") in roles}


class Plant:
    """A running gateway with the oven, a PLC, and an operator who watches all topics."""

    def __init__(self, broker, config, stack):
        self.broker, self._config = broker, config
        self.run("user add oven")
        self.run("user add watcher --role operator")
        self.run("source add oven --topic plant/hall/oven/# --silence never")
        with config.open("a") as file:
            file.write(f'\n[[input]]\nname = "mixer"\naddress = "modbus://127.0.0.1:{free_port()}"\n')
            file.write('tags = "name,address,type\\nspeed,40001,int16"\n')
        ask(broker.data_dir / "control.sock", {"cmd": "reload"})
        self._oven = stack.enter_context(self._connect("oven"))
        self._watcher = stack.enter_context(self._connect("watcher"))
        self._watcher.subscribe("#")

    def run(self, line):
        return forebay(self.broker, f"{line} --config {self._config}")

    def _connect(self, login, will=None):
        """Return None if the gateway refuses the client."""
        wire = Wire.open(self.broker.port, 5)
        named = {"username": login, "password": PASSWORD} if login else {}
        wire.send(mqtt.connect(login or "nobody", 5, True, 0, will, (), **named))
        if wire.expect(mqtt.CONNACK)["code"]:
            wire.close()
            return None
        return wire

    def effective(self, login):
        """Return the attempts of a login that take effect. "" is a client without a login."""
        attempts = {"write": self._writes, "will": self._leaves, "read": self._reads, "share": self._shares}
        found = set()
        for action, topic in ALLOWED:
            self._oven.publish_done("spBv1.0/G/NBIRTH/oven-node", spb.nbirth())
            has_marked(self._watcher)
            if attempts[action](login, topic.format(login=login or "nobody")):
                found.add((action, topic))
        return found

    def _writes(self, login, topic):
        with self._connect(login) as wire:
            wire.publish_done(topic, MARK)
        return has_marked(self._watcher)

    def _leaves(self, login, topic):
        wire = self._connect(login, mqtt.Will(topic, MARK))
        if wire is None:
            return False
        wire.disconnect(code=4)  # with the will
        return has_marked(self._watcher)

    def _reads(self, login, topic, prefix=""):
        with self._connect(login) as wire:
            wire.subscribe(prefix + topic)
            self._watcher.publish_done(topic, MARK)
            return has_marked(wire)

    def _shares(self, login, topic):
        return self._reads(login, topic, "$share/group/")


def has_marked(wire):
    """Tell whether a client has got a marked message since the last call."""
    wire.ping()
    return any(packet.type == mqtt.PUBLISH and packet["payload"] == MARK for packet in wire.quiet(0.02))


def forebay(broker, line):
    command = [sys.executable, "-m", "gateway", *line.split()]
    environment = broker.environment() | {"FOREBAY_PASSWORD": PASSWORD}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def user_of_card(name, role):
    return f'[[user]]\nname = "{name}"\npassword = "{PASSWORD}"\n' + (f'role = "{role}"\n' if role else "")


@pytest.fixture(scope="module")
def site():
    card = "".join(user_of_card(f"card-{role}", role) for role in CHOICES)
    with managed(card, with_root_service=False) as gateway, contextlib.ExitStack() as stack:
        yield gateway, Plant(gateway.broker, gateway.system.config, stack)


def by_command(site, login, role):
    printed = site[1].run(f"user add {login}" + (f" --role {role}" if role else ""))
    assert printed == f"{login}: added with the role {role or 'device'}\n"


def by_api(site, login, role):
    page, basic = site[0].page(), base64.b64encode(f"card-admin:{PASSWORD}".encode()).decode()
    token = json.loads(page.ask("POST", "/api/v1/login", "", {"authorization": f"Basic {basic}"}).text)["result"][
        "token"
    ]
    body = json.dumps({"name": login, "password": PASSWORD} | ({"role": role} if role else {}))
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    assert json.loads(page.ask("POST", "/api/v1/users", body, headers).text)["result"]["role"] == (role or "device")


def by_browser(site, login, role):
    admin = WebUser(Page(site[0].http), "card-admin", PASSWORD)
    page = admin.submit("/users", {"name": login, "password": PASSWORD} | ({"role": role} if role else {}))
    assert f"User {login} is added" in page.html


WAYS = {"command": by_command, "api": by_api, "browser": by_browser, "card": lambda *_: None}


@pytest.mark.parametrize("way", WAYS)
def test_each_role_has_its_rights(site, way):
    for role in CHOICES:
        login = f"{way}-{role}"
        WAYS[way](site, login, role)
        assert site[1].effective(login) == expected(role), login


def test_a_sender_is_allowed_in_the_browser(site):
    gateway, plant = site
    plant.run("user add hub")
    assert plant.effective("hub") == expected("device")
    admin = WebUser(Page(gateway.http), "card-admin", PASSWORD)
    page = admin.get("/sources/allow?name=hub")
    assert "plant/hall/oven/#" in page.text and "mixer" in page.text
    assert "Messages delivered: 2." in admin.submit("", {"topics": "plant/hall/oven/#"}, page).text
    gained = {("write", "plant/hall/oven/t"), ("will", "plant/hall/oven/state")}
    assert plant.effective("hub") == expected("device") | gained


def test_adding_a_name_that_exists_changes_nothing_in_the_browser(site):
    gateway, plant = site
    plant.run("user add saw")
    admin = WebUser(Page(gateway.http), "card-admin", PASSWORD)
    assert "exists already" in admin.submit("/users", {"name": "saw", "password": "another", "role": "viewer"}).fault
    assert plant.effective("saw") == expected("device")


@contextlib.contextmanager
def initialised(folder, options, settings=None):
    broker, config = Broker(folder / "data", settings), folder / "forebay.toml"
    ports = f"--bind 127.0.0.1 --port {broker.port} --tls-port {free_port()}"
    forebay(broker, f"init {ports} {options} --config {config} --data-dir {broker.data_dir}")
    broker.arguments = ["-c", str(config)]
    with broker, contextlib.ExitStack() as stack:
        yield broker, config, stack


@pytest.mark.parametrize("role", [role for role in CHOICES if role != "viewer"])
def test_the_user_of_init_has_its_rights(tmp_path, role):
    with initialised(tmp_path, f"--role {role}" if role else "") as gateway:
        assert Plant(*gateway).effective("plc") == expected(role)


def test_tls_only_refuses_local_clients_without_a_login(tmp_path):
    with initialised(tmp_path, "--tls-only") as (broker, _, _):
        Wire.connect(broker.port, "nobody", 5, code=0x87).close()


class OnAllAddresses(Broker):
    def command(self):
        return [word.replace("127.0.0.1:", "0.0.0.0:") for word in super().command()]


@pytest.mark.parametrize(
    ("kind", "rights"),
    [(Broker, set(ALLOWED)), (OnAllAddresses, {attempt for attempt in expected("device") if attempt[0] != "read"})],
    ids=["loopback", "network"],
)
def test_a_client_without_a_login_is_a_device_on_a_network(tmp_path, kind, rights):
    config = tmp_path / "forebay.toml"
    config.write_text(f'data_dir = "{tmp_path / "data"}"\nallow_anonymous = true\n')
    with kind(tmp_path / "data", arguments=["-c", str(config)]) as broker, contextlib.ExitStack() as stack:
        plant = Plant(broker, config, stack)
        assert plant.effective("") == rights
        plant.run("acl allow read # --user $anonymous")
        assert plant.effective("") == rights | expected("application")
        plant.run("acl allow readwrite # --user $anonymous")
        assert plant.effective("") == set(ALLOWED)


def test_the_first_admin_ends_the_free_web_access(tmp_path):
    port = free_port()
    page = Page(port)
    with Broker(tmp_path / "data", {"http.listen": f"127.0.0.1:{port}"}) as broker:
        page.wait()
        forebay(broker, f"user add anna --role operator --data-dir {broker.data_dir}")
        assert page.ask("GET", "/sources").status == 200
        forebay(broker, f"user role anna admin --data-dir {broker.data_dir}")
        wait_for(lambda: page.ask("GET", "/sources").status == 303, "the page is still free")
        assert [page.ask("GET", path).status for path in ("/healthz", "/readyz", "/metrics")] == [200, 200, 200]
