"""The container archive ``FOREBAY_ARCHIVE`` under podman, used only as its documentation describes."""

import json
import re
import ssl

import pytest

from tests.image.conftest import BUILD
from tests.image.laptop import Laptop, fingerprint_on
from tests.image.plcs import S7_AREAS, S7_VALUES, add_outputs, check_rows, read_plcs, read_s7
from tests.image.podman import ARCHIVE, IS_NATIVE, NAME, Container, podman
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import Influx, Postgres
from tests.support.peers.plc import Libmodbus, NodeOpcua, Snap7

pytestmark = pytest.mark.timeout(3600)
PASSWORD = "correct horse"
MESSAGES = 5000


@pytest.fixture
def container():
    yield Container()
    print(podman("logs", NAME, check=False))
    podman("rm", "--force", "--volumes", NAME, check=False)
    podman("volume", "rm", "--force", NAME, check=False)


def test_image_starts_as_built_is_healthy_and_stops_cleanly(container):
    log = container.start()
    assert f"({BUILD})" in log and "unnamed volume" in log
    assert ARCHIVE.stat().st_size < 100_000_000
    podman("healthcheck", "run", NAME)
    assert podman("exec", NAME, "id", "-u").strip() == "5883"
    assert "no_volume" in podman("exec", NAME, "forebay", "doctor", "--json", check=False)
    podman("stop", "--time=60", NAME)
    assert container.state()["ExitCode"] == 0


@pytest.mark.skipif(not IS_NATIVE, reason="the emulator's memory would count")
def test_acknowledged_messages_survive_a_kill_in_128_mib_and_a_restore_in_192(container, tmp_path):
    laptop, options = Laptop(tmp_path), (f"--volume={NAME}:/data", "--memory=128m", "--memory-swap=128m")
    (tmp_path / "pw").write_text(PASSWORD)
    log = container.start(*options)
    assert "volume" not in log
    Wire.connect(container.mqtt, "anonymous", code=5).close()
    code = re.findall(r"Setup code: (\S+)", log)[0]
    laptop.run(
        f"login localhost:{container.https} --name box --fingerprint {fingerprint_on(log)} --setup-code {code} "
        "--password-file pw"
    )
    laptop.run("--gateway box user add plc --role device --password-file pw")
    added = json.loads(laptop.run("--gateway box collector add other historian --topic 'line/#' --json"))
    assert json.loads(laptop.run("--gateway box config get mqtt.max_waiting_bytes")) == "9MiB"
    laptop.run("--gateway box cert ca ca.crt")
    tls = ssl.create_default_context(cafile=tmp_path / "ca.crt")

    def collector() -> Wire:
        return Wire.connect(
            container.tls, "historian", clean=False, username="historian", password=added["password"], tls=tls
        )

    with collector() as wire:
        wire.subscribe("line/#", qos=1)
    with Wire.connect(container.tls, "plc", username="plc", password=PASSWORD, tls=tls) as wire:
        for number in range(MESSAGES):
            wire.publish_done("line/1", b"%d" % number, qos=1)
            if number == MESSAGES // 2:
                assert "ended by signal" not in container.log()
        podman("kill", NAME)
    assert not container.state()["OOMKilled"]
    podman("rm", "--force", NAME)

    again = container.start(f"--volume={NAME}:/data", "--memory=192m", "--memory-swap=192m")
    assert fingerprint_on(again) == fingerprint_on(log) and "Setup code" not in again
    laptop.run("--gateway box backup box.backup")
    laptop.run("--gateway box restore box.backup --replace --yes")
    laptop.run("--gateway box restart")
    with collector() as wire:
        for number in range(MESSAGES):
            packet = wire.wait_for(mqtt.PUBLISH)
            wire.puback(packet["pid"])
            assert packet["payload"] == b"%d" % number
    podman("healthcheck", "run", NAME)
    assert not re.search("ended by signal|exited with status", container.log())


def test_values_of_plcs_reach_a_collector_and_both_databases(container, tmp_path):
    limit = ("--memory=384m", "--memory-swap=384m") if IS_NATIVE else ()  # the emulator's memory would count
    laptop, log = Laptop(tmp_path), container.start(f"--volume={NAME}:/data", *limit)
    (tmp_path / "pw").write_text(PASSWORD)
    code = re.findall(r"Setup code: (\S+)", log)[0]
    laptop.run(
        f"login localhost:{container.https} --name box --fingerprint {fingerprint_on(log)} --setup-code {code} "
        "--password-file pw"
    )
    with (
        NodeOpcua(tmp_path / "opcua") as opcua,
        Libmodbus(tmp_path / "modbus") as modbus,
        Snap7(tmp_path / "s7", S7_AREAS) as s7,
        Postgres() as postgres,
        Influx() as influx,
    ):
        read_plcs(laptop, "box", opcua.address, modbus.address, container.tls)
        first, second = add_outputs(laptop, "box", postgres.url(), influx.url())
        assert first == "" and ("need 427 MiB" in second if limit else second == "")
        read_s7(laptop, "box", s7.address)
        if limit:
            need = "its inputs and outputs need 467 MiB of RAM, but the memory limit is 384 MiB"
            assert need in laptop.attempt("--gateway box doctor --json").stdout
        check_rows(laptop, "box", (postgres, influx), S7_VALUES)
    assert not re.search("ended by signal|exited with status", container.log())
