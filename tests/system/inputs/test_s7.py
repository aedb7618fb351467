"""The S7 input against the original C++ Snap7 server."""

import asyncio
import json
import signal
import struct

import pytest

from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.runner import device_of
from tests.support.peers.plc import Snap7
from tests.support.peers.required import require
from tests.unit.gateway.connectors.inputs.running import row_of

# A type, its bytes in the PLC, and its value
TYPES = [
    ("Byte", "fe", 254),
    ("SInt", "fe", -2),
    ("USInt", "c8", 200),
    ("Char", "41", "A"),
    ("Word", "fffe", 65534),
    ("Int", "fb2e", -1234),
    ("UInt", "fde8", 65000),
    ("DWord", "ee6b2800", 4000000000),
    ("DInt", "f8a432eb", -123456789),
    ("UDInt", "ee6b2800", 4000000000),
    ("LWord", "f9ccd8a1c5080001", 18000000000000000001),
    ("LInt", "fffffffffffffffe", -2),
    ("ULInt", "f9ccd8a1c5080001", 18000000000000000001),
    ("Real", "41aa6666", 21.3),
    ("LReal", struct.pack(">d", -1234.5678).hex(), -1234.5678),
    ("Time", "fffffc18", -1000),
    ("LTime", "000000003b9aca00", 10**9),
    ("Time_Of_Day", "0036ee80", 3_600_000),
    ("S5Time", "2127", 127_000),
    ("WChar", "03a9", "Ω"),
    ("Date", "016d", "1991-01-01"),
    ("Date_And_Time", "2601311230451237", "2026-01-31T12:30:45.123"),
    ("DTL", "07ea011f070c1e2d0754d4c0", "2026-01-31T12:30:45.123000"),
    ("String[8]", "0804" + b"Ovenjunk".hex(), "Oven"),
    ("WString[3]", "0003000200d6006c0000", "Öl"),
]
AREAS = {
    "DB1": bytes.fromhex("".join(digits for _, digits, _ in TYPES)),
    "DB2": struct.pack(">1000H", *range(1000)),
    **{f"DB{number}": bytes([number]) for number in range(100, 200, 2)},
    "DB3": b"\x04\x02ok??",
    "I": b"\x02\x00\x6c\x00",
    "Q": b"\x80",
    "M": b"\x00\x07",
}


@pytest.fixture
def snap7(tmp_path):
    require(missing=Snap7.missing())
    with Snap7(tmp_path / "s7", AREAS) as server:
        yield server


async def read(address, lines, **keys):
    device = device_of(
        row_of("plc", address, "\n".join(["name,address,type", *lines]), connection_type="auto", **keys), None, False
    )
    try:
        await device.connect()
        return [sample.error or sample.value for sample in await device.read()]
    finally:
        await device.disconnect(True)


async def test_each_type_and_area_is_read(snap7):
    lines, at = [], 0
    for name, digits, _ in TYPES:
        width = {2: "B", 4: "W", 8: "D"}.get(len(digits))
        lines.append(f"{name},%DB1.DB{width}{at},{name}" if width else f"{name},P#DB1.DBX{at}.0,{name}")
        at += len(digits) // 2
    assert await read(snap7.address, lines) == [value for _, _, value in TYPES]
    areas = ["a,%I0.1", "b,%I0.0", "c,%IW2,Int", "d,%Q0.7", "e,A0.7", "f,%MB1", "g,DB1.DBX0.1"]
    assert await read(snap7.address, areas) == [True, False, 27648, True, True, 7, True]


async def test_a_block_that_is_longer_than_a_request_is_read_whole(snap7):
    assert await read(snap7.address, [f"t{n},%DB2.DBW{2 * n},Int" for n in range(1000)]) == list(range(1000))


async def test_a_bad_address_costs_only_its_own_tag_and_names_the_cause(snap7):
    lines = ["a,%DB2.DBW1998,Int", "b,%DB2.DBW2000,Int", "c,%DB9.DBW0,Int", "d,%MB2", "e,P#DB2.DBX2.0,String[4]"]
    good, beyond, missing, marker, no_text = await read(snap7.address, lines)
    assert good == 999
    assert "beyond the end of DB2, or the block is optimised" in beyond
    assert missing == "DB9 does not exist in the PLC"
    assert marker == "the address is beyond the end of the area M"
    assert no_text == "the bytes at this address are no String"


async def test_a_request_mixes_odd_lengths_missing_blocks_and_a_short_text(snap7):
    numbers = range(100, 200)
    expected = [f"DB{number} does not exist in the PLC" if number % 2 else number for number in numbers]
    lines = [f"t{number},%DB{number}.DBB0" for number in numbers]
    assert await read(snap7.address, [*lines, "text,P#DB3.DBX0.0,String"]) == [*expected, "ok"]


async def test_a_plc_without_put_get_is_recognised(snap7):
    """Snap7 has no such mode, so a relay answers reads with the error 0x8104, as an S7-1200 is reported to do."""

    async def packet(reader):
        header = await reader.readexactly(4)
        return header + await reader.readexactly(int.from_bytes(header[2:]) - 4)

    async def relay(reader, writer):
        plc_reader, plc_writer = await asyncio.open_connection("127.0.0.1", snap7.port)
        for _ in ("connect", "set up"):
            plc_writer.write(await packet(reader))
            writer.write(await packet(plc_reader))
        reference = (await packet(reader))[11:13]
        writer.write(bytes.fromhex("0300001302f08032020000") + reference + bytes.fromhex("000000008104"))
        writer.close()
        plc_writer.close()

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as server:
        with pytest.raises(InputError, match="PUT/GET"):
            await read(f"s7://127.0.0.1:{server.sockets[0].getsockname()[1]}", ["a,%MB0"])


def test_values_reach_the_historian_through_a_stall_and_a_restart(plant, snap7):
    def readings():
        return [(value["value"], value.get("repeat", False)) for value in plant.received()]

    tag = "--tag Speed=%DB2.DBW200,type=Int,scale=0.5,unit=rpm"
    added = plant.run(f"input add plc {snap7.address} --interval 200ms --timeout 2 --changes-only --repeat 1s {tag}")
    assert "DB2 byte 200, Int" in added.out
    plant.until(lambda: readings()[-1:] == [(50, True)], "the unchanged value is repeated")
    assert "repeat" not in plant.received()[0]
    before = len(readings())
    snap7.process.send_signal(signal.SIGSTOP)
    plant.until(lambda: (None, False) in readings()[before:], "the value turns bad")
    snap7.kill9()
    plant.until(lambda: "refused" in (plant.status("plc")["error"] or ""), "the status names the cause")
    snap7.areas = {"DB2": bytes(200) + b"\x00\x08"}
    snap7.start()
    plant.until(lambda: readings()[-1][0] == 4, "the input resumes")
    assert json.loads(plant.run("input test plc --json").out)["values"][0]["read_as"] == "DB2 byte 200, Int"


def test_a_stopped_cpu_shows_in_the_values_the_health_and_the_report(plant, snap7):
    tags = " ".join(f"--tag t{number}=%DB{number}.DBB0" for number in range(100, 200, 2))
    plant.run(f"input add plc {snap7.address} {tags}")
    plant.until(plant.received, "values arrive")
    snap7.switch_mode()
    plant.until(lambda: plant.status()["delivery"]["shortfall"], "the input has a shortfall")
    plant.until(lambda: plant.received()[-1]["quality"] == 0, "the values turn bad")
    assert plant.status()["delivery"]["requests_per_poll"] <= 5
    assert plant.reasons() == ["input_shortfall"]
    assert "switch the CPU to RUN" in plant.run("input show plc").out
    assert "timeouts: 0" in plant.run("input test plc", 1).out
    report = json.loads(plant.run("report --source input:plc --json", None).out)
    assert report["verdict"] == "unknown"
    assert [(gap["cause"], gap["open"]) for gap in report["gaps"]] == [("input_shortfall", False)]
    snap7.switch_mode()
    plant.until(lambda: plant.received()[-1]["quality"] == 192, "the values are good again")
