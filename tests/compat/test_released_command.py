"""A laptop is updated before or after its gateways, so each command manages a gateway of the other release."""

import contextlib
import json

import pytest

from tests.compat.release import Gateway, configure
from tests.compat.scenario import fill, put, session
from tests.support.process.harness import free_port, gateway_root

FILE = "-c forebay.toml"
COMMANDS = [
    "status",
    "status --all",
    "doctor",
    "report",
    "history show",
    "collector list",
    "collector show red",
    "output list",
    "uplink list",
    "source list",
    "size --rate 10",
]


CHANGES = [
    "user add plc --role device --generate",
    "user list",
    "source add press --topic line/press",
    "source retire press --yes",
    "config set store.max_bytes=300MiB",
]


@contextlib.contextmanager
def gateway_in_use(root, parent):
    folder = configure(parent / "site")
    with Gateway(root, folder, web=True) as running:
        fill(running, "new")
        running.cli(f"collector add node-red red --topic line/# {FILE}")
        running.cli(f"output add influxdb db http://127.0.0.1:{free_port()} --database plant -t line/# {FILE}")
        put(session(running, "press"), "line/press", b'{"force": 1}')
        (folder / "token").touch(0o600)
        (folder / "token").write_text(json.loads(running.cli(f"token add laptop --role admin --json {FILE}"))["token"])
        yield running


@pytest.fixture(scope="module")
def gateway(tmp_path_factory):
    with gateway_in_use(gateway_root(), tmp_path_factory.mktemp("released_command")) as running:
        yield running


@pytest.mark.parametrize("way", ["socket", "api"])
def test_released_command_reads_the_answers(released, gateway, way):
    laptop = Gateway(released, gateway.folder)
    remote = f"--url https://127.0.0.1:{gateway.page.port} --token-file token --ca ca.pem"
    for command in [*COMMANDS, f"backup {way}.backup"]:
        line = f"{command} {FILE}" if way == "socket" else f"{remote} {command}"
        is_verdict = command in ("doctor", "report")  # they exit with 1, since messages wait
        assert laptop.cli(line, codes=(int(is_verdict),)), f"{command} has printed nothing"


def test_this_command_manages_the_released_gateway(released, tmp_path):
    with gateway_in_use(released, tmp_path) as gateway:
        laptop = Gateway(gateway_root(), gateway.folder)
        remote = f"--url https://127.0.0.1:{gateway.page.port} --token-file token --ca ca.pem"
        for command in [*COMMANDS, *CHANGES]:
            is_verdict = command in ("doctor", "report")
            assert laptop.cli(f"{remote} {command}", codes=(int(is_verdict),)), f"{command} has printed nothing"
