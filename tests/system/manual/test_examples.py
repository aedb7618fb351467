"""The commands of the tutorial and of the main guides work as printed, and print what the pages show."""

import contextlib
import os
import time

import pytest

from tests.support.peers import mail_server
from tests.support.peers.plc import Libmodbus, NodeOpcua, Snap7
from tests.support.peers.required import require
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.managed_gateway import PASSWORD, managed
from tests.system.manual.plant import Robot
from tests.system.manual.reader import Reader

# In the order in which a reader sets up a line. Each page works with what the earlier pages have left.
GUIDES = """
deliver/postgresql install/disk-size connect/mqtt-device connect/sparkplug-node connect/opc-ua connect/modbus
connect/siemens-s7 deliver/query go-live/alarms go-live/test-an-outage go-live/backup go-live/checklist
every-day/health every-day/report every-day/trend every-day/export fix/resend fix/restore-database
connect/check-values change/tags change/destinations change/passwords change/machines
deliver/collector deliver/ignition
""".split()
S7_AREAS = {"DB1": bytes.fromhex("0000000041aa6666"), "Q": b"\x02"}

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture(autouse=True)
def terminal(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "250")
    monkeypatch.setenv("FOREBAY_PASSWORD", PASSWORD)


def administrator(database):
    """Return what the commands on the database server do."""

    def sql(text):
        return lambda: database.query(text, "postgres")

    database.query("DROP DATABASE plant", "postgres")
    return {
        "sudo -u postgres createuser --pwprompt forebay": sql("CREATE USER forebay PASSWORD 'db-secret'"),
        "sudo -u postgres createdb --owner forebay plant": sql("CREATE DATABASE plant OWNER forebay"),
        "sudo -u postgres dropdb --force plant": sql("DROP DATABASE plant WITH (FORCE)"),
        "sudo systemctl stop postgresql": database.stop,
        "sudo systemctl start postgresql": database.start,
    }


def test_tutorial(postgresql, tmp_path, monkeypatch):
    with ConfiguredGateway(tmp_path) as gateway:
        gateway.start_with_child_processes()
        monkeypatch.setenv("FOREBAY_CONFIG", str(gateway.config))
        places = {"localhost": f"127.0.0.1:{postgresql.port}", " pub ": f" pub --port {gateway.broker.port} "}
        reader = Reader(postgresql, places)
        reader.stand_ins = administrator(postgresql)
        reader.follow("docs/start/first-day.md")
    assert not reader.differences, "\n".join(reader.differences)


def test_guides(postgresql, tmp_path):
    require(missing=NodeOpcua.missing() or Libmodbus.missing() or Snap7.missing())
    with contextlib.ExitStack() as stack:
        mixer = stack.enter_context(NodeOpcua(tmp_path / "mixer", count=1, period_ms=2000))
        oven = stack.enter_context(Libmodbus(tmp_path / "oven"))
        filler = stack.enter_context(Snap7(tmp_path / "filler", S7_AREAS))
        mail = stack.enter_context(mail_server.MailServer(tmp_path))
        gateway = stack.enter_context(managed('hostname = "line-4"'))
        servers = {"10.0.0.5": mixer, "10.0.0.6": oven, "10.0.0.7": filler, "10.0.0.9": postgresql}
        places = {shown: f"127.0.0.1:{server.port}" for shown, server in servers.items()} | {
            "FINGERPRINT": f"{mixer.fingerprint()} --timeout 60",  # the server is slow on a busy machine
            "--silence 5m": "--silence 5h",  # the press sends only once
            "2027-01-04 10:00:00": time.strftime("%Y-%m-%d 00:00:00"),  # a meter's time must be recent
            "line-4.local:8883": f"127.0.0.1:{gateway.mqtts}",
            "--smtp mail.plant.example": f"--smtp {mail.address} --tls-ca {mail.ca}",
        }
        reader, robots = Reader(postgresql, places), []
        login = f"--name line-4 --fingerprint {gateway.fingerprint} --setup-code {gateway.code}"
        reader.run(f"forebay login 127.0.0.1:{gateway.https} {login}")
        reader.options = ["--gateway", "line-4"]
        reader.stand_ins = administrator(postgresql)

        def start_robot():
            robots.append(Robot(gateway.broker.port, username="robot", password=os.fsencode(reader.passwords["robot"])))
            stack.callback(robots[0].close)

        reader.events = {
            "the robot starts": start_robot,
            "the robot is scrapped": lambda: robots[0].close(),
            "the database stops": postgresql.stop,
            "the database starts": postgresql.start,
            "the database gets a new password": lambda: postgresql.query("ALTER USER forebay PASSWORD 'new-secret'"),
            "there is a second database": lambda: postgresql.query("CREATE DATABASE office OWNER forebay"),
        }
        for page in GUIDES:
            reader.follow(f"docs/{page}.md")
        assert mail.recipients[0] == ["shift@plant.example"]
    assert not reader.differences, "\n".join(reader.differences)
