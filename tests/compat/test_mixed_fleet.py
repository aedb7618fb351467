"""A fleet is updated one gateway at a time, so a line and its central gateway may have different releases."""

import json

import pytest

from gateway import __version__
from tests.compat.release import LATEST, Gateway, configure
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

NAME = "lyon/line-4"


def empty_folder(folder):
    (configure(folder) / "forebay.toml").write_text('data_dir = "data"\nallow_anonymous = true\n')
    return folder


def admit(central, line):
    admitted = json.loads(central.cli(f"uplink admit {NAME} --topic plant/# --no-tls --host 127.0.0.1 --json"))
    (line.folder / "password").write_text(admitted["password"])
    address = f"mqtt://127.0.0.1:{central.broker.port}"
    line.cli(f"uplink add central {address} --user {NAME} --password-file password --out plant/#")


def assert_delivers(line, central, payload):
    with Wire.connect(central.broker.port, "historian") as historian, Wire.connect(line.broker.port, "press") as press:
        historian.subscribe("plant/#", qos=1)
        press.publish_done("plant/press", payload)
        while historian.expect(mqtt.PUBLISH)["payload"] != payload:
            pass  # an earlier message, which the uplink has sent again


@pytest.mark.parametrize("is_line_updated", [False, True])
def test_line_delivers_while_its_central_gateway_is_updated_and_rolled_back(released, tmp_path, is_line_updated):
    folder = empty_folder(tmp_path / "central")
    with Gateway(gateway_root() if is_line_updated else released, empty_folder(tmp_path / "line")) as line:
        with Gateway(released, folder) as central:
            admit(central, line)
            assert_delivers(line, central, b"1")
            port = central.broker.port

        with Gateway(gateway_root(), folder, port=port) as central:
            assert_delivers(line, central, b"2")
            wait_for(lambda: json.loads(central.cli("status --json"))["lines"][0]["summary"])
            (row,) = json.loads(central.cli("status --json"))["lines"]
            assert (row["name"], row["state"]) == (NAME, "connected")
            assert row["summary"]["version"] == (__version__ if is_line_updated else LATEST)
            central.stop()

        with Gateway(released, folder, port=port) as central:
            assert_delivers(line, central, b"3")
