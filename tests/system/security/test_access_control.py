"""Access control in a real broker: removed users, session owners, unverified user names, and the log."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.broker_access.control_client import ask
from gateway.cli.main import app
from gateway.common.auth.passwords import Passwords
from gateway.common.errors import RefusedError
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for

PASSWORD = "example-password"


class GatewayWithUsers(ConfiguredGateway):
    def start(self, config: str = "", **roles: str) -> None:
        self.config.write_text(config)
        for user, role in roles.items():
            self.add(user, role)
        self.broker.start()

    def add(self, user: str, role: str) -> None:
        Passwords(self.broker.data_dir / "passwd").add(user, PASSWORD.encode())
        self.command("user", "role", user, role)

    def command(self, *command: str) -> None:
        app([*command, "--data-dir", str(self.broker.data_dir)], prog_name="forebay", standalone_mode=False)

    def connect(self, client_id: str, user: str | None = None, **options: Any) -> Wire:
        options.setdefault("password", user and PASSWORD)
        return self.wire(client_id, username=user, **options)

    def leave_session(self, client_id: str, user: str | None, filter: str) -> None:
        wire = self.connect(client_id, user, clean=False)
        assert wire.subscribe(filter, qos=1) == [1]
        wire.disconnect()

    def publish(self, *topics: str) -> None:
        wire = self.connect("")
        for topic in topics:
            wire.publish_done(topic, b"x", 1)

    def received(self, wire: Wire, marker: str = "plant/end") -> list[str]:
        """Publish a marker message, and return the topics that arrive before it."""
        self.publish(marker)
        return list(iter(lambda: wire.take(1)[0]["topic"], marker))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[GatewayWithUsers]:
    with GatewayWithUsers(tmp_path) as made:
        yield made
        assert "Traceback" not in made.broker.log()


def test_removed_user_is_disconnected_and_its_will_is_not_published(site: GatewayWithUsers) -> None:
    site.start(plc="device", guest="none")
    reader = site.connect("reader")
    reader.subscribe("plant/#", qos=1)
    for user in ("plc", "guest"):
        wire = site.connect(user, user, version=5, will=mqtt.Will("plant/will", b"x", 1))
        site.command("user", "remove", user)
        wire.expect(mqtt.DISCONNECT, code=0x87)
        site.connect(user, user, code=4)
    assert site.received(reader) == []


def test_queue_of_a_removed_user_is_kept_until_it_is_reassigned(site: GatewayWithUsers) -> None:
    site.start(old="application", new="application")
    site.command("acl", "deny", "read", "plant/secret", "--role", "application")
    site.leave_session("historian", "old", "plant/#")
    site.publish("plant/before")
    site.command("user", "remove", "old")
    site.publish("plant/secret")
    site.broker.restart()
    site.publish("plant/secret")
    with pytest.raises(RefusedError, match="no user 'old'"):
        site.command("sessions", "reassign", "historian", "old")
    site.command("sessions", "reassign", "historian", "new")
    site.publish("plant/after")
    site.broker.restart()
    assert site.received(site.connect("historian", "new", clean=False)) == ["plant/before", "plant/after"]


def test_only_the_owner_resumes_or_wipes_a_session(site: GatewayWithUsers) -> None:
    site.start(owner="none", guest="none")
    site.leave_session("historian", "owner", "plant/#")
    site.publish("plant/count")
    site.broker.restart()
    for user in ("guest", None):
        for clean in (True, False):
            site.connect("historian", user, clean=clean, code=5)
    owner = site.connect("historian", "owner", clean=False)
    assert site.received(owner) == ["plant/count"]
    with pytest.raises(RefusedError, match="needs a user"):
        ask(site.broker.data_dir / "control.sock", {"cmd": "reassign", "client_id": "historian"})
    site.command("sessions", "reassign", "historian", "--anonymous")
    owner.expect_closed()
    site.connect("historian", clean=False, present=1)


def test_device_reads_its_commands_and_its_client_id_grants_no_permissions(site: GatewayWithUsers) -> None:
    site.start(plc="device", historian="application")
    site.command("acl", "allow", "read", "command/serial-7/#", "--user", "plc")
    for client_id in ("serial-7", "other", "plant"):
        wire = site.connect(client_id, "plc")
        filters = "command/plc/#", "command/serial-7/#", "command/other/#", "plant/#"
        assert wire.subscribe(*filters, qos=1) == [1, 1, 0x80, 0x80]
        site.publish("command/other/go", "command/serial-7/go")
        assert site.received(wire, "command/plc/go") == ["command/serial-7/go"]
    site.leave_session("unowned", None, "plant/#")
    site.publish("plant/count")
    site.connect("unowned", "plc", clean=False, code=5)
    assert site.received(site.connect("unowned", "historian", clean=False)) == ["plant/count"]


def test_unverified_user_name_grants_no_permissions_but_keeps_its_session(site: GatewayWithUsers) -> None:
    site.start('acl = [{allow = "readwrite", topic = "plant/#"}, {allow = "read", topic = "#", username = "mes"}]')
    assert site.connect("a", "mes").subscribe("#", qos=1) == [0x80]
    site.leave_session("historian", "mes", "plant/#")
    site.broker.restart()
    site.connect("historian", "mes", clean=False, present=1).disconnect()
    site.add("mes", "none")
    assert site.connect("historian", "mes", clean=False, present=1).subscribe("#", qos=1) == [1]


def test_acl_edit_keeps_the_queue_of_a_shared_group(site: GatewayWithUsers) -> None:
    site.start(worker="application")
    site.leave_session("w", "worker", "$share/g/plant/#")
    site.publish("plant/before")
    site.command("acl", "deny", "read", "plant/secret", "--user", "worker")
    site.publish("plant/secret")
    site.broker.restart()
    wire = site.connect("w", "worker", clean=False)
    wire.subscribe("marker", qos=1)
    assert site.received(wire, "marker") == []
    site.command("acl", "remove", "1")
    assert site.received(wire) == ["plant/before"]


def test_uplink_status_and_dead_letters_are_protected(site: GatewayWithUsers) -> None:
    site.start(
        f'[[uplink]]\nname = "up"\naddresses = ["mqtt://127.0.0.1:{free_port()}"]\ndead_letter = "dead/up"\n'
        '[[uplink.rules]]\ndirection = "out"\nfilter = "line/#"\n',
        plc="device",
        reader="application",
    )
    wire = site.connect("bridge", version=5)
    wire.subscribe("$SYS/broker/connection/#", qos=1)
    own = wire.take(1)[0]["topic"]
    for topic, code in ((own, 0x87), (f"$delayed/1/{own}", 0x87), ("$SYS/broker/connection/bridge/state", 0)):
        assert wire.publish_done(topic, b"1", 1).fields.get("code", 0) == code
    for clean in (True, False):
        site.connect("$dead/up", "plc", clean=clean, code=5)
    reader = site.connect("$dead/up", "reader", clean=False, present=1)
    site.command("acl", "deny", "read", "dead/#", "--user", "reader")
    reader.expect_closed()
    site.publish("dead/up/line/1")
    site.command("acl", "remove", "1")
    assert site.received(site.connect("$dead/up", "reader", clean=False), "dead/up/end") == ["dead/up/line/1"]


def test_logins_are_logged_and_logging_of_refusals_is_rate_limited(site: GatewayWithUsers) -> None:
    site.start("allow_anonymous = false", plc="device")
    site.connect("press", "plc", password="mistyped", code=4)
    site.connect("swapped", "mistyped", password="plc", code=4)
    site.connect("", "mistyped", password="plc", clean=False, code=2)  # refused before the login is checked
    for _ in range(100):
        site.connect("oven", code=5).close()
    site.connect("press", "plc").disconnect()
    wait_for(lambda: "INFO disconnected client 'press' from 127.0.0.1:" in site.broker.log(), "the log line")
    log = site.broker.log()
    assert "INFO connected client 'press' from 127.0.0.1:" in log
    assert "refused client 'press' from 127.0.0.1:" in log
    assert "user 'plc': unknown user or wrong password" in log
    assert "an unknown user: unknown user or wrong password" in log
    assert 0 < log.count("refused client 'oven'") < 100
    assert "mistyped" not in log


def test_control_characters_in_client_ids_are_escaped_in_the_terminal(
    site: GatewayWithUsers, capsys: pytest.CaptureFixture[str]
) -> None:
    site.start()
    name = "02:ab:10:cd:[bold]\x1b]0;title\x07\x9b"
    site.leave_session(name, None, "plant/#")
    site.command("sessions", "show", name, "--json")
    out = capsys.readouterr().out
    assert json.loads(out)["client_id"] == name
    assert "\x9b" not in out
    for command in (["sessions", "list"], ["queue", "drop", name, "--yes"], ["sessions", "remove", name]):
        site.command(*command)
        assert r"02:ab:10:cd:[bold]\x1b]0;title\x07\x9b" in capsys.readouterr().out
