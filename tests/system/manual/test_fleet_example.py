"""The manual's fleet: five empty gateways get everything from one file, and a central gateway watches them."""

import contextlib
import json
import re
import time
from pathlib import Path

import pytest

from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.support.process.harness import REPO
from tests.support.process.managed_gateway import PASSWORD, managed
from tests.support.process.status_page import status_of
from tests.support.process.waiting import wait_for
from tests.system.manual.plant import Robot
from tests.system.manual.reader import Reader

PAGE = "docs/advanced/fleet.md"
LINES = [f"line-{number}" for number in range(1, 6)]
SAVED_FILE = re.compile(r"as `(?P<name>[^`]+)`:\n\n```\w+\n(?P<text>.*?)```", re.DOTALL)

pytestmark = pytest.mark.timeout(900)


def save_files(places):
    """Write the files that the page shows, with the addresses of the test."""
    for file in SAVED_FILE.finditer((REPO / PAGE).read_text()):
        text = re.sub("|".join(map(re.escape, places)), lambda found: places[found[0]], file["text"])
        Path(file["name"]).parent.mkdir(exist_ok=True)
        Path(file["name"]).write_text(text)


def edit_scale():
    tags = Path("tags/oven.csv")
    tags.write_text(tags.read_text().replace("0.1", "0.01"))


def edit_site():
    table = Path("lines.csv")
    table.write_text(table.read_text().replace("line-1,lyon", "line-1,paris"))


def look_up_client_id(reader):
    (uplink,) = json.loads(reader.run("forebay --gateway line-1 uplink list --json"))
    reader.places["CLIENT_ID"] = uplink["remote_client_id"]


def log_in(reader, name, gateway):
    options = f"--name {name} --fingerprint {gateway.fingerprint} --setup-code {gateway.code}"
    reader.run(f"forebay login 127.0.0.1:{gateway.https} {options}")


def start_machines(stack, reader, lines):
    """Each line has a press and a robot, with the same topics and the same whole second."""
    second = time.time_ns() // 10**9
    for number, (name, line) in enumerate(lines.items(), 1):
        reader.run(f"forebay --gateway {name} user add machines --role device")
        login = {"username": "machines", "password": PASSWORD}
        stack.callback(Robot(line.broker.port, **login).close)
        with Wire.connect(line.broker.port, "press", **login) as press:
            press.publish_done("line/press", json.dumps({"timestamp": second, "strokes": number}).encode())


def test_five_lines_from_one_file(postgresql, tmp_path, monkeypatch):
    require(missing=Libmodbus.missing())
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "250")
    monkeypatch.setenv("FOREBAY_PASSWORD", PASSWORD)
    postgresql.query("CREATE USER forebay PASSWORD 'db-secret'", "postgres")
    postgresql.query("ALTER DATABASE plant OWNER TO forebay", "postgres")
    with contextlib.ExitStack() as stack:
        oven = stack.enter_context(Libmodbus(tmp_path / "oven"))
        central = stack.enter_context(managed(with_root_service=False))
        lines = {name: stack.enter_context(managed(with_root_service=False)) for name in LINES}
        reader = Reader(postgresql, {"10.0.0.9": f"127.0.0.1:{postgresql.port}"})
        reader.stand_ins = {"mkdir secrets": Path("secrets").mkdir}
        reader.stand_ins["mv secrets/line-1.txt secrets/line-1.old"] = Path("secrets/line-1.txt").unlink
        reader.events = {
            "the scale is edited": edit_scale,
            "the client id is looked up": lambda: look_up_client_id(reader),
            "the site is edited": edit_site,
        }
        for name, gateway in {"central": central, **lines}.items():
            log_in(reader, name, gateway)
            (tmp_path / name).symlink_to(gateway.system.data_dir)
        save_files(
            {f"10.1.{number}.6": f"127.0.0.1:{oven.port}" for number in range(1, 6)}
            | {"central.local:8883": f"127.0.0.1:{central.mqtts}", "/var/lib/forebay": f"{tmp_path}/${{gateway}}"}
        )

        reader.follow(PAGE)
        assert not reader.differences, "\n".join(reader.differences)
        start_machines(stack, reader, lines)

        def values(name):
            rows = postgresql.query(f"SELECT gateway, value FROM forebay_values WHERE name = '{name}' ORDER BY gateway")
            return [tuple(row) for row in rows]

        strokes = [(f"lyon/{name}", number) for number, name in enumerate(LINES, 1)]
        speeds = [(f"lyon/{name}", 1.5) for name in LINES]
        wait_for(lambda: values("strokes") == strokes and values("Speed") == speeds, lambda: str(values("strokes")))

        secrets = [file.read_text().strip() for file in Path("secrets").iterdir()]
        exports = reader.run("forebay --gateway '*' config export")
        assert len(secrets) == 6 and not any(secret in exports for secret in secrets)

        reader.run("forebay --gateway central config set alarms.offline_after=1s")
        lines["line-3"].broker.kill9()
        alarm = "the line gateway lyon/line-3 has been silent"
        wait_for(lambda: alarm in reader.run("forebay --gateway central alarms"), central.broker.log)
        rows = status_of(central.broker)["lines"]
        assert [row["name"] for row in rows if row["state"] != "connected"] == ["lyon/line-3"]
        assert [row["summary"]["name"] for row in rows] == [*(f"lyon/{name}" for name in LINES[1:]), "paris/line-1"]
