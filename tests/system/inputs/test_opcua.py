"""Setting up an OPC UA input against node-opcua: trust, logins, browsing, types and changes."""

import csv
import io
import os
import shutil
import signal
import subprocess
import time

from gateway.broker_access.control_client import open_tunnel
from gateway.common.util.times import utc_ms
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import SINCE, Gopcua
from tests.support.peers.required import require

PATIENT = "--timeout 30"  # no test here needs a timeout, and a busy machine can exceed the default
TYPES = {
    "Float": (21.3, 192),
    "Bool": (True, 192),
    "Text": ("Größe <b>", 192),
    "Large": (2**64 - 1, 192),
    "List": ([1, -2], 192),
    "Doubtful": (1.5, 64),
    "Broken": (None, 0),
}
READING = {
    "GetEndpoints",
    "CreateSession",
    "ActivateSession",
    "CloseSession",
    "Read",
    "Browse",
    "CreateSubscription",
    "ModifySubscription",
    "CreateMonitoredItems",
    "DeleteMonitoredItems",
    "Publish",
    "Republish",
    "HistoryRead",
}


def test_from_the_first_connection_to_removal(plant, node_opcua):
    server = node_opcua(distrusts=True)
    (plant.folder / "password").write_text("s3cret-word")
    add = f"input add plc {server.address} --folder Types --user lab --password-file password {PATIENT}"
    trust = f"--trust {server.fingerprint()}"
    assert trust in plant.run(add, 1).err
    assert "has changed" in plant.run(f"{add} --trust {'0' * 64}", 1).err
    assert "forebay input certificate" in plant.run(f"{add} {trust}", 1).err
    (rejected,) = (server.data_dir / "pki/rejected").iterdir()
    assert plant.json("input certificate")["pem"].split() == rejected.read_text().split()
    server.trust_rejected()
    assert (
        "check the user and the password"
        in plant.run(f"input browse {server.address} {trust} {PATIENT} --user eve", 1).err
    )
    assert "Types" in plant.run(f"input browse {server.address} {trust} {PATIENT}").out
    assert "s3cret" not in plant.config.read_text()

    plant.run(f"{add} {trust}")
    plant.until(lambda: len(plant.received()) >= len(TYPES), "values arrive")
    assert {one["name"]: (one["value"], one["quality"]) for one in plant.values} == TYPES
    assert {one["timestamp"] for one in plant.values} == {SINCE}
    plant.until(lambda: "600 s of downtime" in plant.run("input show plc").out, "the input reports its subscription")
    listed = list(csv.DictReader(io.StringIO(plant.run("input browse plc Line --csv").out)))
    assert listed[0] == {"name": "v0", "address": "ns=1;s=v0"}
    assert plant.run("input browse plc Block --recursive --csv").out == "name,address\nLimits/High,ns=1;s=High\n"
    assert plant.reasons() == []
    plant.run("collector add telegraf later -t inputs/#")
    plant.until(lambda: "Float" in plant.run("queue peek later").out, "a later collector gets the constant values")

    plant.run("input set plc --tag 'Counter=ns=1;s=v0,unit=mm' --tag 'Typo=ns=1;s=w0' --remove-tag Text")
    plant.gets_newer_than(utc_ms())
    assert next(one for one in plant.values if one["name"] == "Counter") | {"value": 0, "timestamp": 0} == {
        "name": "Counter",
        "value": 0,
        "timestamp": 0,
        "quality": 192,
        "unit": "mm",
    }
    plant.until(lambda: "1 of 8 tags (Typo: BadNodeIdUnknown)" in plant.run("status").out, "the bad tag is reported")
    assert plant.json("report")["gaps"] == []

    (plant.folder / "plant.toml").write_text(plant.run("config export").out)
    assert "no differences" in plant.run("config apply plant.toml").out
    for line in ("config export", "config show", "config diff", "input show plc --json", "audit", "status --json"):
        assert "s3cret" not in plant.run(line, None).out, line
    plant.run("input remove plc")
    plant.until(lambda: server.lines("sessions")[-1] == "0", "the session is closed")
    assert max(map(int, server.lines("sessions"))) == 1
    assert {name.removesuffix("Request") for name in server.lines("requests")} <= READING
    assert "s3cret" not in plant.broker.log()


def test_a_new_program_a_night_and_a_new_gateway(plant, node_opcua):
    def claims():
        time.sleep(2)  # each poll runs two commands
        report = plant.json("report --since 1h")
        return report["verdict"], {gap["cause"] for gap in report["gaps"]}, plant.reasons()

    server = node_opcua()
    plant.run(f"input add plc {server.address} --folder Line --trust {server.fingerprint()} {PATIENT}")
    plant.gets_newer_than(utc_ms())
    os.kill(server.pid, signal.SIGUSR2)
    plant.until(lambda: any(not one["quality"] for one in plant.received()), "the nodes are deleted")
    plant.gets_newer_than(utc_ms())
    plant.until(lambda: claims() == ("complete", set(), []), "all tags are read again")
    plant.run("backup old.backup")

    server.kill9()
    plant.until(lambda: claims() == ("unknown", {"input_offline"}, ["input_offline"]), "the report is not complete")
    server.start()
    plant.until(lambda: claims() == ("unknown", {"server_restart"}, []), "health is ok in the morning")

    plant.broker.sigterm()
    shutil.rmtree(plant.folder / "data/inputs")
    plant.run("restore old.backup --replace")
    plant.broker.start()
    plant.until(lambda: claims()[1] == {"restore", "server_restart"}, "the restored input accounts for its downtime")


def test_logins_by_certificate_and_without_encryption(plant, node_opcua):
    server = node_opcua()
    (plant.folder / "password").write_text("s3cret-word")
    make = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=lab -keyout user.key -out user.crt"
    subprocess.run(make.split(), cwd=plant.folder, check=True, capture_output=True)
    test, trust = f"input test {server.address} --tag 'a=ns=1;s=Float' {PATIENT}", f"--trust {server.fingerprint()}"
    login = "--user lab --password-file password"
    for options in (
        "--user-certificate user.crt --user-key user.key",
        f"--security sign {login}",
        f"--security none {login}",
    ):
        assert "21.3" in plant.run(f"{test} {trust} {options}").out, options
    assert "input-" not in plant.run("cert uploads").out
    assert "--trust" in plant.run(f"{test} --security none {login}", 1).err, "an impostor could read the password"
    assert "21.3" in plant.run(f"{test} --security none {login} --plain-password").out


def test_a_server_without_encryption_needs_security_none(plant):
    require(missing=Gopcua.missing())
    server = plant.enter_context(Gopcua(plant.folder / "opcua"))
    test = f"input test {server.address} --tag 'a=ns=1;s=v0' --trust {'0' * 64} {PATIENT}"
    assert "use --security none" in plant.run(test, 1).err


def test_an_input_publishes_only_on_its_topic_whatever_the_acl(plant, modbus):
    plant.run("user add someone --role device --password-file -", stdin="a-long-password\n")
    plant.run("acl allow read # --user *")
    plant.run(f"input add plc {modbus.address} --tag a=40001")
    plant.gets_newer_than(utc_ms())
    with open_tunnel(plant.folder / "data/control.sock") as tunnel:
        wire = Wire(tunnel, 5)
        wire.send(mqtt.connect("same-user", 5, True, 60, None, (), "input:plc", None))
        wire.expect(mqtt.CONNACK, code=0)
        wire.publish("inputs/other", b"1", qos=1)
        wire.expect(mqtt.PUBACK, code=0x87)
        assert wire.subscribe("inputs/plc") == [0x87]


def test_a_scale_and_a_deadband_apply_to_a_subscription(plant, node_opcua):
    server = node_opcua(period_ms=50)
    tags = "--tag 'Half=ns=1;s=v0,scale=0.5,offset=0.25,deadband=300' --tag 'Raw=ns=1;s=v0'"
    plant.run(f"input add plc {server.address} {tags} --sampling 0 --trust {server.fingerprint()} {PATIENT}")
    plant.until(lambda: len(plant.received()) > 60, "values arrive")
    raw, half = (
        {one["timestamp"]: one["value"] for one in plant.values if one["name"] == name} for name in ("Raw", "Half")
    )
    assert 1 < len(half) < len(raw) and all(value == raw[time] / 2 + 0.25 for time, value in half.items())
    assert all(abs(half[max(at for at in half if at <= time)] - value / 2 - 0.25) <= 300 for time, value in raw.items())
