"""Each kind of destination is ok as printed. When it breaks, everything names the same cause until the repair."""

import contextlib
import html
import re
import shlex
import shutil
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trustme

from gateway.common.problems.remedies import REMEDIES
from gateway.common.settings.groups.collector import PRODUCTS
from gateway.common.settings.uplink_presets import PRESETS
from gateway.common.status import failures
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import PASSWORD, USER, WAIT_S
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import free_port
from tests.support.process.status_page import Page
from tests.support.process.webhook import webhook
from tests.system.outputs.broker_relay import BrokerRelay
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

    def do(self, line):
        done = self.forebay(*shlex.split(line), "--config", str(self.config))
        assert done.code == 0, done.err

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
            self.shows(place, view, cause, step, name)
        assert "Values arrive" not in self.text_of(f"/destination?name={name}")

    def tell_everywhere(self, names, cause, step, has_notice=True):
        for name in names:
            self.tells_everywhere(name, cause, step, has_notice)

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
        self.shows("the overview", lambda: self.text_of("/"), "ok: no problems")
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
    yield "connection refused", REMEDIES[failures.UNREACHABLE]
    database.start()


@contextlib.contextmanager
def wrong_password(plant, database):
    database.set_password("another-one")
    yield (
        ("password authentication failed" if database.type == "postgresql" else "HTTP 401"),
        REMEDIES[failures.WRONG_LOGIN],
    )
    database.set_password(PASSWORD)


@contextlib.contextmanager
def missing_right(plant, database):
    if database.type == "postgresql":
        database.query(f"REVOKE INSERT ON forebay_values_data FROM {USER}")
        yield "permission denied", REMEDIES[failures.LACKS_RIGHT]
        database.query(f"GRANT INSERT ON forebay_values_data TO {USER}")
    else:
        database.query(f"GRANT READ ON plant TO {USER}")
        yield "HTTP 403", REMEDIES[failures.LACKS_RIGHT]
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
        yield "no space left", REMEDIES[failures.DISK_FULL]
        database.query("DROP FUNCTION no_room CASCADE")
    else:
        with in_place_of_influx(plant, database):
            yield "no space left", REMEDIES[failures.DISK_FULL]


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
        yield "certificate verify failed", REMEDIES[failures.UNTRUSTED]
        authority.cert_pem.write_to_path(plant.folder / "ca.pem")
        plant.run("output set history --json --tls-ca ca.pem")
    else:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        certificate.configure_cert(context)
        with in_place_of_influx(plant, database, context):
            yield "certificate verify failed", REMEDIES[failures.UNTRUSTED]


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


def in_threes(names):
    """The health lists only three problems that are alike."""
    names = list(names)
    return pytest.mark.parametrize("names", [names[at : at + 3] for at in range(0, len(names), 3)], ids=",".join)


@in_threes(PRODUCTS)
def test_programs(plant, names):
    """A program that distrusts the gateway's certificate never tells its name, so it only counts as offline."""
    passwords = {}
    for name in names:
        sparkplug = "-t 'spBv1.0/#'" if name == "ignition" else ""
        added = plant.json(f"collector add {name} {name} --client-id {name} -t 'plant/#' {sparkplug} --no-tls")
        passwords[name] = added["password"]

    def connect_all():
        return {name: connect(plant, name, passwords[name]) for name in names}

    def close_all():
        for name in names:
            for connection in connections[name]:
                connection.close()

    def catch_up():
        for name in names:
            acknowledge(connections[name][0])
        plant.is_clear(*names)

    connections = connect_all()
    plant.is_clear(*names)

    # Its own database has a full disk, so it acknowledges nothing.
    plant.publish([("plant/a", {"speed": 1})])
    plant.tell_everywhere(names, "acknowledged nothing", "check its database")
    catch_up()

    close_all()
    plant.publish([("plant/a", {"speed": 2})])
    plant.tell_everywhere(names, "offline", "start the program")
    for name in names:
        Wire.connect(plant.broker.port, name, username=name, password="wrong-one", code=4, timeout=WAIT_S).close()
    plant.tell_everywhere(names, "wrong password", "correct its password", has_notice=False)  # due after 5 min
    connections = connect_all()
    catch_up()

    for name in names:
        plant.do(f"acl deny read 'plant/#' --user {name}")
    plant.tell_everywhere(names, "may not subscribe to plant/#", "acl", has_notice=False)
    for rule in reversed(plant.json("acl list")):
        if "deny" in rule and "number" in rule:
            plant.do(f"acl remove {rule['number']}")
    close_all()
    connections = connect_all()  # the rule has ended their subscriptions
    plant.publish([("plant/a", {"speed": 3})])
    for name in names:
        plant.do(f"report --acknowledge 'the rule is removed' --gap acl@{name}")
    catch_up()


@in_threes(PRESETS)
def test_brokers(plant, tmp_path, names):
    """Another gateway stands in for each service, behind a relay that has its certificate."""
    (tmp_path / "remote").mkdir()
    remote = plant.enter_context(ConfiguredGateway(tmp_path / "remote"))
    remote.run("user add gw --role none --password-file ../password")
    remote.broker.start()
    relay = plant.enter_context(BrokerRelay(remote.broker.port))
    relay.authority.cert_pem.write_to_path(plant.folder / "ca.pem")
    for name in names:
        login = f"--client-id {name} --user gw --password-file password --tls-ca ca.pem"
        plant.run(f"uplink add {name} mqtts://127.0.0.1:{relay.port} --preset {name} --out 'plant/#' {login}")
    plant.is_clear(*names)

    def reconnect():
        """This also ends the pause between two attempts."""
        for name in names:
            plant.do(f"uplink pause {name}")
            plant.do(f"uplink resume {name}")

    def fails(change, repair, cause, step, broken=names):
        change()
        reconnect()
        plant.publish([(f"plant/{number}", {"speed": number}) for number in range(3)])
        plant.tell_everywhere(broken, cause, step)
        for name in broken:
            assert "none is lost" in plant.text_of(f"/destination?name={name}")
        repair()
        reconnect()
        plant.is_clear(*names)

    def give_password(file):
        return lambda: remote.run(f"user add gw --password-file ../{file}")

    (plant.folder / "another").write_text("another-one\n")
    fails(relay.stop, relay.start, "connection refused", REMEDIES[failures.UNREACHABLE])
    fails(give_password("another"), give_password("password"), "password", REMEDIES[failures.WRONG_LOGIN])
    fails(relay.show_another_certificate, relay.repair, "issuer certificate", REMEDIES[failures.UNTRUSTED])
    with_reasons = [name for name in names if PRESETS[name].defaults().get("version") != "3.1.1"]
    fails(lambda: relay.refuse(0x87), relay.repair, "not authorized", REMEDIES[failures.LACKS_RIGHT], with_reasons)
    fails(lambda: relay.refuse(0x97), relay.repair, "quota exceeded", REMEDIES[failures.AT_LIMIT], with_reasons)
