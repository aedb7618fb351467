"""The Modbus RTU input against libmodbus on a pseudo-terminal."""

import itertools

import pytest

from gateway.connectors.inputs.modbus.channel import Channel
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.runner import device_of
from tests.support.peers.plc import LibmodbusRtu
from tests.support.peers.required import require
from tests.unit.gateway.connectors.inputs.running import row_of

TAGS = {
    "int16,holding:0,int16": -1234,
    "uint16,holding:1,uint16": 65000,
    "int32,holding:2,int32": -123456789,
    "uint32,holding:4,uint32": 4000000000,
    "float32,holding:6,float32": 21.3,
    "int64,holding:8,int64": -1234567890123456789,
    "uint64,holding:12,uint64": 18000000000000000001,
    "float64,holding:16,float64": -1234.5678,
    "text,40041,string:8": "Oven 1",
    "coil,00004": True,
    "switch,10005": True,
    "off,10004": False,
    "input,30008": 215,
    "before,40050": 49,
    "missing,40051": "illegal address (exception 2)",
    "after,40052": 51,
    "other unit,40001,,5": "no answer",
}


@pytest.fixture
def rtu(tmp_path):
    require(missing=LibmodbusRtu.missing())
    with LibmodbusRtu(tmp_path / "rtu") as server:
        yield server


async def test_each_type_an_exception_and_a_silent_unit_on_one_line(rtu):
    row = row_of("line", rtu.address, "\n".join(["name,address,type,unit_id", *TAGS]), timeout="4s")
    device, second = device_of(row, None, False), device_of(row, None, False)
    await device.connect()
    try:
        for _ in range(2):
            assert [sample.error or sample.value for sample in await device.read()] == list(TAGS.values())
        with pytest.raises(InputError, match="in use"):
            await second.connect()
    finally:
        await device.disconnect(True)


async def test_stray_bytes_and_damaged_answers_cost_no_value_and_no_timeout(rtu, monkeypatch):
    def with_noise(channel, answer):
        receive(channel, b"\0" + answer[:-1] + bytes([answer[-1] ^ next(flipped_bits)]))

    receive, flipped_bits = Channel.data_received, itertools.cycle([1, 0, 0])
    monkeypatch.setattr(Channel, "data_received", with_noise)
    tags = {line: value for line, value in TAGS.items() if value != "no answer"}
    device = device_of(row_of("line", rtu.address, "\n".join(["name,address,type", *tags]), timeout="30s"), None, False)
    await device.connect()
    try:
        samples, poll = await device.test()
    finally:
        await device.disconnect(True)
    assert [sample.error or sample.value for sample in samples] == list(tags.values())
    assert poll["damaged_frames"] and not poll["timeouts"]


def test_a_slow_device_mixes_up_no_values_and_a_replugged_adapter_resumes(plant, rtu):
    def latest():
        return {value["name"]: value["value"] for value in plant.received()}

    plant.run(f"input add line {rtu.address} --interval 200ms --timeout 1 --tag a=40002 --tag b=40050")
    assert "a port that no other input has" in plant.run(f"input add other {rtu.address} --tag c=40001", 2).err
    plant.until(plant.received, "values arrive")
    rtu.delay(1300)
    plant.reaches("disconnected", "line")
    rtu.delay(0)
    plant.reaches("connected", "line")
    rtu.kill9()
    (rtu.data_dir / "tty").unlink()
    plant.until(lambda: "plugged in" in (plant.status("line")["error"] or ""), "the status names the cause")
    plant.until(lambda: latest() == {"a": None, "b": None}, "the values turn bad")
    rtu.start()
    plant.until(lambda: latest() == {"a": 65000, "b": 49}, "the input resumes")
    good = {(value["name"], value["value"]) for value in plant.received() if value["quality"]}
    assert good == {("a", 65000), ("b", 49)}
