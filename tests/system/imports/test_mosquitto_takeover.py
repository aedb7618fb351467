"""A real mosquitto is stopped, imported and replaced on the same port. Unchanged clients get all their messages."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from gateway.manage.imports import mosquitto
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.imported_gateway import ImportedGateway, OriginalMosquitto, run
from tests.support.mqtt.mosquitto_db import Writer, sample
from tests.support.mqtt.mosquitto_files import hashed
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Mosquitto, beside_env, free_port

pytestmark = pytest.mark.needs("mosquitto")

CONF = """
user root
persistence true
persistence_location {folder}/
max_queued_messages 0
set_tcp_nodelay true
listener {port} 127.0.0.1
password_file {folder}/users
acl_file {folder}/acl
"""
ACL = "user plc\ntopic write #\nuser historian\ntopic read line/#\ntopic read spBv1.0/#\nuser guest\ntopic read #\n"
PROPS = [(mqtt.CONTENT_TYPE, "json"), (mqtt.USER_PROPERTY, ("unit", "bar"))]
BACKLOG = [b"%d" % number + bytes(10_000) for number in range(250)]  # several commits


def test_unchanged_clients_get_all_messages_after_the_migration(tmp_path: Path) -> None:
    port = free_port()
    (tmp_path / "mosquitto.conf").write_text(CONF.format(folder=tmp_path, port=port))
    (tmp_path / "users").write_text("".join(f"{name}:{hashed(name)}\n" for name in ("plc", "historian", "guest")))
    (tmp_path / "acl").write_text(ACL)

    def connect(name: str, user: str = "historian", version: int = 4, **expected: int) -> Wire:
        props = [(mqtt.SESSION_EXPIRY, 86_400)] * (version == 5)
        return Wire.connect(
            port, name, version, False, props=props, username=user, password=user, timeout=60, **expected
        )

    with OriginalMosquitto(tmp_path, port, beside_env()) as original:
        with connect("old") as old, connect("new", version=5) as new:
            old.subscribe("#", qos=1)
            new.subscribe("line/props", qos=1, props=[(mqtt.SUBSCRIPTION_ID, 9)])
        with connect("exact") as exact, connect("plc", "plc", 5) as plc:
            exact.subscribe("line/exact", qos=2)
            plc.publish_done("line/exact", b"released", qos=2)
            plc.publish_done("line/exact", b"sent", qos=2)
            released, sent = exact.expect(mqtt.PUBLISH)["pid"], exact.expect(mqtt.PUBLISH)["pid"]
            exact.pubrec(released)
            exact.expect(mqtt.PUBREL)
            plc.publish_done("line/props", b"{}", props=[*PROPS, (mqtt.MESSAGE_EXPIRY, 3600)])
            plc.publish_done("line/state", b"on", retain=True)
            plc.publish_done("spBv1.0/G/NCMD/E", b"open the valve", retain=True)
            for payload in BACKLOG:
                plc.publish_done("line/data", payload)
            unreleased = plc.publish("line/exact", b"unreleased", qos=2)
            plc.expect(mqtt.PUBREC)
        assert original.sigterm() == 0

    gateway = ImportedGateway(tmp_path, port, False)
    run("config", "import", "mosquitto", str(tmp_path / "mosquitto.conf"), "--out", str(gateway.config))
    with gateway:
        assert "not imported: 1 queued messages with Sparkplug commands" in gateway.log()
        gateway.kill9()
        gateway.start()  # must not import again
        with connect("old", "guest", code=5):
            pass
        with connect("plc", "plc", 5, present=1) as plc:
            plc.publish("line/exact", b"unreleased", qos=2, dup=True, pid=unreleased)
            plc.expect(mqtt.PUBREC)
            plc.pubrel(unreleased)
            plc.expect(mqtt.PUBCOMP)
            plc.publish_done("secret", b"not for the historian")
            plc.publish_done("line/exact", b"after")
        with connect("old", present=1) as old:
            wanted = [b"released", b"sent", b"{}", b"on", *BACKLOG, b"unreleased", b"after"]
            assert [packet["payload"] for packet in old.take(len(wanted))] == wanted
        with connect("new", version=5, present=1) as new:
            props = new.take(1)[0]["props"]
            assert {*PROPS, (mqtt.SUBSCRIPTION_ID, 9)} <= set(props) and 3000 < dict(props)[mqtt.MESSAGE_EXPIRY] <= 3600
        with connect("exact", present=1) as exact:
            exact.expect(mqtt.PUBREL, pid=released)
            exact.expect(mqtt.PUBLISH, pid=sent, dup=1, payload=b"sent")
            exact.expect(mqtt.PUBLISH, payload=b"unreleased", qos=2)
            exact.expect(mqtt.PUBLISH, payload=b"after")
        with connect("late", "guest") as late:
            late.subscribe("#")
            late.expect(mqtt.PUBLISH, topic="line/state", payload=b"on", retain=1)
            late.expect_nothing()


def test_imported_sessions_resume_with_the_acl_of_their_own_listener(tmp_path: Path) -> None:
    local, plant, office = free_port(), free_port(), free_port()
    (tmp_path / "users").write_text(f"ann:{hashed('ann')}\n")
    conf = f"user root\nper_listener_settings true\npersistence true\npersistence_location {tmp_path}/\n"
    conf += f"listener {local} 127.0.0.1\nallow_anonymous true\n"
    for port, readable in ((plant, "line/#"), (office, "line/kpi")):
        (tmp_path / f"acl{port}").write_text(f"user ann\ntopic read {readable}\n")
        conf += f"listener {port} 127.0.0.1\npassword_file {tmp_path}/users\nacl_file {tmp_path}/acl{port}\n"
    (tmp_path / "mosquitto.conf").write_text(conf)
    topics = {local: ["secret", "line/data", "line/kpi"], plant: ["line/data", "line/kpi"], office: ["line/kpi"]}

    def connect(port: int, present: int) -> Wire:
        user = None if port == local else "ann"
        return Wire.connect(port, f"c{port}", clean=False, username=user, password=user, timeout=60, present=present)

    def publish() -> None:
        with Wire.connect(local, "plc", timeout=60) as plc:
            for topic in topics[local]:
                plc.publish_done(topic)

    with OriginalMosquitto(tmp_path, office, beside_env()) as original, ExitStack() as readers:
        # With these settings, mosquitto 2.0.21 queues nothing for an offline client. So they stay, and read nothing.
        for port in topics:
            readers.enter_context(connect(port, 0)).subscribe("#", qos=1)
        publish()
        assert original.sigterm() == 0
    gateway = ImportedGateway(tmp_path, local, False)
    gateway.config.write_text("\n".join(mosquitto.convert(conf, tmp_path).toml()))
    with gateway:
        publish()
        for port, wanted in topics.items():
            with connect(port, 1) as reader:
                assert [packet["topic"] for packet in reader.take(2 * len(wanted))] == 2 * wanted


def test_damaged_mosquitto_db_changes_nothing_and_a_bridge_keeps_its_queue(tmp_path: Path) -> None:
    port, path, past = free_port(), tmp_path / "mosquitto.db", 1_600_000_000
    path.write_bytes(sample())
    with Mosquitto(tmp_path / "remote") as remote, Wire.connect(remote.port, "cloud", timeout=60) as cloud:
        cloud.subscribe("line/#", qos=1)
        conf = f"persistence true\nlistener {port} 127.0.0.1\nallow_anonymous true\n"
        conf += f"connection up\naddress 127.0.0.1:{remote.port}\nremote_clientid site\ntopic line/# out 1\n"
        gateway = ImportedGateway(tmp_path, port, False)
        gateway.config.write_text("\n".join(mosquitto.convert(conf, tmp_path).toml()))
        path.write_bytes(sample()[:-1])
        failed = subprocess.run(gateway.command(), env=beside_env(), capture_output=True, text=True, check=False)
        assert failed.returncode == 1 and "mosquitto.db: damaged at byte" in failed.stderr, failed.stderr

        writer = Writer()
        writer.message(1, "line/1", b"expired", expires=past)
        writer.message(2, "line/1", b"waiting")
        for name, expiry in (("local.site", {}), ("gone", {"expiry_s": 60, "expires": past})):
            writer.client(name, **expiry)
            writer.delivery(name, 1)
            writer.delivery(name, 2)
        path.write_bytes(writer.data)
        with gateway:
            assert cloud.take(1)[0]["payload"] == b"waiting"
            for name in ("historian", "gone"):
                with Wire.connect(port, name, clean=False, present=0):
                    pass
