"""Each kind of destination is ok as printed. When it breaks, everything names the same cause until the repair."""

import contextlib
import html
import re
import shutil
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trustme

from gateway.common.problems import remedies
from gateway.common.settings.groups.collector import PRODUCTS
from gateway.common.settings.uplink_presets import PRESETS
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import PASSWORD, USER, WAIT_S
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import free_port
from tests.support.process.status_page import Page
from tests.support.process.webhook import webhook
from tests.system.outputs.site import OutputGateway


class Plant(OutputGateway):
    """A gateway with its web UI, and a webhook that gets each alarm after a few seconds."""

    def start_with_child_processes(self):
        self.page, hook_port = Page(free_port()), free_port()
        self.notices = self.enter_context(webhook(hook_port))
        with self.config.open("a") as settings:
            settings.write(f'http.listen = ["127.0.0.1:{self.page.port}"]\nalarms.offline_after = "8s"\n')
            settings.write(f'alarms.webhook = "http://127.0.0.1:{hook_port}/"\n')
        super().start_with_child_processes()
        self.page.wait()

    def text_of(self, path):
        return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", self.page.get(path).text)).split())

    def printed(self, line):
        return " ".join(self.forebay(line, "--config", str(self.config)).out.split())

    def active(self, name):
        """Return the last notice of each alarm of a destination, unless it is a recovery."""
        last = {notice["alarm"]: notice for notice in self.notices if notice["subject"] == name}
        return [notice["text"] for notice in last.values() if notice["state"] == "alarm"]

    def tells_everywhere(self, name, cause, step, has_notice=True):
        views = {
            "the destination's page": lambda: self.text_of(f"/destination?name={name}"),
            "the overview": lambda: self.text_of("/"),
            "status": lambda: self.printed("status"),
            "doctor": lambda: self.printed("doctor"),
        }
        if has_notice:
            views = {"the notice": lambda: " ".join(self.active(name)), **views}
        for place, view in views.items():
            self.shows(place, view, cause, step)
        assert "Values arrive" not in self.text_of(f"/destination?name={name}")

    def shows(self, place, view, *words):
        def has_all():
            self.seen = view()
            return all(word.lower() in self.seen.lower() for word in words)

        self.until(has_all, f"{place} says {words}")

    def diagnosis(self):
        return f"{getattr(self, 'seen', '')}\n{self.broker.log()[-2000:]}"

    def is_clear(self, *names):
        self.until(lambda: not any(map(self.active, names)), "the recoveries arrive")
        self.shows("status", lambda: self.printed("status"), "health ok")
        self.shows("doctor", lambda: self.printed("doctor"), "Health: ok", "0 errors")
        self.shows("the overview", lambda: self.text_of("/"), "ok: no alarm")
        for name in names:
            self.shows("its page", lambda name=name: self.page.get(f"/destination?name={name}").text, "verdict good")


@pytest.fixture
def plant(tmp_path, forebay):
    with Plant(tmp_path) as made:
        made.forebay = forebay  # it runs a command without a new process
        yield made


@contextlib.contextmanager
def server_down(plant, database):
    database.kill()
    yield "connection refused", remedies.UNREACHABLE
    database.start()


@contextlib.contextmanager
def wrong_password(plant, database):
    database.set_password("another-one")
    yield ("password authentication failed" if database.type == "postgresql" else "HTTP 401"), remedies.WRONG_LOGIN
    database.set_password(PASSWORD)


@contextlib.contextmanager
def missing_right(plant, database):
    if database.type == "postgresql":
        database.query(f"REVOKE INSERT ON forebay_values_data FROM {USER}")
        yield "permission denied", remedies.LACKS_RIGHT
        database.query(f"GRANT INSERT ON forebay_values_data TO {USER}")
    else:
        database.query(f"GRANT READ ON plant TO {USER}")
        yield "HTTP 403", remedies.LACKS_RIGHT
        database.query(f"GRANT ALL ON plant TO {USER}")


class FullInflux(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.send_response(500)
        self.end_headers()
        self.wfile.write(b'{"error":"engine: error writing WAL entry: no space left on device"}')

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def in_place_of_influx(plant, database, tls=None):
    with HTTPServer(("127.0.0.1", 0), FullInflux) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        plant.run(f"output set history --json --url {'https' if tls else 'http'}://127.0.0.1:{server.server_port}")
        yield
        plant.run(f"output set history --json --url {database.url()}")
        server.shutdown()


@contextlib.contextmanager
def full_disk(plant, database):
    """A disk cannot be filled without root, so the server's answer is imitated."""
    if database.type == "postgresql":
        database.query("""
            CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                RAISE disk_full USING MESSAGE = 'could not extend file "base/1/2": No space left on device'; END $$;
            CREATE TRIGGER no_room BEFORE INSERT ON forebay_values_data EXECUTE FUNCTION no_room()""")
        yield "no space left", remedies.DISK_FULL
        database.query("DROP FUNCTION no_room CASCADE")
    else:
        with in_place_of_influx(plant, database):
            yield "no space left", remedies.DISK_FULL


@contextlib.contextmanager
def untrusted_certificate(plant, database):
    authority = trustme.CA()
    certificate = authority.issue_cert("127.0.0.1")
    if database.type == "postgresql":
        key = database.folder / "server.pem"
        certificate.private_key_and_cert_chain_pem.write_to_path(key)
        key.chmod(0o600)
        if database.run_as:
            shutil.chown(key, database.run_as)
        database.settings |= {"ssl": "on", "ssl_cert_file": key, "ssl_key_file": key}
        plant.run("output pause history")
        database.stop()
        database.start()
        plant.run(f"output set history --json --url {database.url()}?sslmode=verify-full")
        plant.run("output resume history")
        yield "certificate verify failed", remedies.UNTRUSTED
        authority.cert_pem.write_to_path(plant.folder / "ca.pem")
        plant.run("output set history --json --tls-ca ca.pem")
    else:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        certificate.configure_cert(context)
        with in_place_of_influx(plant, database, context):
            yield "certificate verify failed", remedies.UNTRUSTED


def test_database(plant, database):
    faults = (wrong_password, missing_right, full_disk, server_down, untrusted_certificate)
    plant.add_output(database)
    plant.publish([("plant/a", {"speed": 0})])
    plant.drains()
    plant.is_clear("history")
    for number, fault in enumerate(faults, 1):
        with fault(plant, database) as (cause, step):
            plant.publish([("plant/a", {"speed": number})])
            plant.tells_everywhere("history", cause, step)
            assert "none is lost" in plant.text_of("/destination?name=history")
        plant.drains()
        plant.is_clear("history")
    assert sorted(row.value for row in database.rows()) == list(range(len(faults) + 1))


def acknowledge(client):
    client.send(mqtt.ack(mqtt.PUBACK, client.wait_for(mqtt.PUBLISH, WAIT_S)["pid"]))


def connect(plant, name, password):
    """Return a program's connections, of which the first fetches its queue. Ignition has another for Sparkplug."""
    login = {"username": name, "password": password, "keepalive": 0, "timeout": WAIT_S}
    connections = [plant.wire(name, clean=False, **login)]
    connections[0].subscribe("plant/#", qos=1)
    if name == "ignition":
        state = "spBv1.0/STATE/ignition"
        host = plant.wire("ME-1", will=mqtt.Will(state, b'{"online":false,"timestamp":1}', 1, True), **login)
        host.subscribe("spBv1.0/#", qos=0)
        host.publish(state, b'{"online":true,"timestamp":1}', 1, True)
        connections.append(host)
    return connections


def test_programs(plant):
    passwords, connections = {}, {}
    for name in PRODUCTS:
        sparkplug = "-t 'spBv1.0/#'" if name == "ignition" else ""
        added = plant.json(f"collector add {name} {name} --client-id {name} -t 'plant/#' {sparkplug} --no-tls")
        passwords[name] = added["password"]
        connections[name] = connect(plant, name, passwords[name])
    plant.is_clear(*PRODUCTS)

    for name in PRODUCTS:
        for connection in connections[name]:
            connection.close()
        plant.publish([("plant/a", {"speed": 1})])
        for other in connections.keys() - {name}:
            acknowledge(connections[other][0])
        plant.tells_everywhere(name, "offline", "start that program")
        Wire.connect(plant.broker.port, name, username=name, password="wrong-one", code=4, timeout=WAIT_S).close()
        plant.tells_everywhere(name, "wrong password", "correct its password", has_notice=False)  # due after 5 min
        connections[name] = connect(plant, name, passwords[name])
        acknowledge(connections[name][0])
        plant.is_clear(name)


def test_brokers(plant, tmp_path):
    """Another gateway stands in for each service."""
    (tmp_path / "remote").mkdir()
    remote = plant.enter_context(ConfiguredGateway(tmp_path / "remote"))
    remote.run("user add gw --password-file ../password")
    remote.broker.start()
    address, login = f"mqtt://127.0.0.1:{remote.broker.port}", "--user gw --password-file password"
    for name in PRESETS:
        plant.run(f"uplink add {name} {address} --preset {name} --client-id {name} --out 'plant/#' {login}")
    plant.is_clear(*PRESETS)

    name, *others = PRESETS
    for other in others:  # the health lists only three alike
        plant.run(f"uplink remove {other}")
    remote.broker.kill9()
    plant.tells_everywhere(name, "connection refused", remedies.UNREACHABLE)
    remote.broker.start()
    plant.is_clear(name)

    def give_password(file):
        remote.run(f"user add gw --password-file ../{file}")
        plant.run(f"uplink pause {name}")
        plant.run(f"uplink resume {name}")

    (plant.folder / "another").write_text("another-one\n")
    give_password("another")
    plant.tells_everywhere(name, "password", remedies.WRONG_LOGIN)
    give_password("password")
    plant.is_clear(name)
