"""The Modbus reader against devices with habits that libmodbus lacks."""

import asyncio
import contextlib
import struct

import pytest
from pymodbus.framer import FramerRTU

from gateway.common.system.clock import boottime_ms
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs import polling
from gateway.connectors.inputs.conditioning import Scaler
from gateway.connectors.inputs.modbus import link
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.runner import device_of
from gateway.values.model import GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.running import Running, row_of


class Device:
    """Each register holds its address, unless ``values`` has another."""

    def __init__(self):
        self.hangs_up, self.ignored, self.silent, self.unreachable = False, None, set(), set()
        self.values, self.asked, self.counts = {}, [], []
        self.framing = "tcp"  # or "id 0", or "rtu"
        self.too_long = None  # what it does with a request for over 80 registers
        self.ignores_first = False
        self.holds = None  # the start of a request whose answer is sent only before the next one
        self.lags = 0  # so many of the next answers wait, and then each request releases only the oldest
        self.only = None  # the only function and count that it answers

    async def serve(self, reader, writer):
        is_first, held, backlog = True, b"", []
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while True:
                if self.framing == "rtu":
                    number, (unit, code, first, count) = 0, struct.unpack(">BBHH2x", await reader.readexactly(8))
                else:
                    number, unit, code, first, count = struct.unpack(">H4xBBHH", await reader.readexactly(12))
                self.asked.append(unit)
                self.counts.append(count)
                wanted, refusal = range(first, first + count), self.too_long if count > 80 else None
                is_ignored = unit in self.silent or self.ignored in wanted or (is_first and self.ignores_first)
                is_first = False
                if refusal == "close":
                    return
                if is_ignored or refusal == "silence" or self.only not in (None, (code, count)):
                    continue
                body = struct.pack(f">BB{count}H", code, 2 * count, *(self.values.get(at, at) for at in wanted))
                if unit in self.unreachable or refusal:
                    body = bytes([code | 0x80, refusal or 11])
                frame = self.frame(number, unit, body)
                if first == self.holds:
                    held, self.holds = frame, None
                    continue
                backlog.append(frame)
                if self.lags:
                    self.lags -= 1
                    continue
                frame = backlog.pop(0)
                if held:
                    writer.write(held)
                    held = b""
                    await asyncio.sleep(0.02)
                writer.write(frame)
                if self.hangs_up:
                    return

    def frame(self, number, unit, body):
        if self.framing == "rtu":
            return bytes([unit, *body]) + FramerRTU.compute_CRC(bytes([unit, *body])).to_bytes(2)
        return struct.pack(">HHHB", number if self.framing == "tcp" else 0, 0, len(body) + 1, unit) + body

    def reader(self, *tags, columns="name,address,unit_id", timeout="500ms", **keys):
        address = self.address.replace("modbus", "modbus-rtu") if self.framing == "rtu" else self.address
        return device_of(row_of("plc", address, "\n".join([columns, *tags]), timeout=timeout, **keys), None, False)


@pytest.fixture
async def device(virtual_clock):
    made = Device()
    async with await asyncio.start_server(made.serve, "127.0.0.1", 0) as made.server:
        made.address = f"modbus://127.0.0.1:{made.server.sockets[0].getsockname()[1]}"
        yield made


@contextlib.asynccontextmanager
async def connected(reader):
    await reader.connect()
    try:
        yield reader
    finally:
        await reader.disconnect(False)


async def values(reader):
    return [sample.error or sample.value for sample in await reader.read()]


@pytest.mark.parametrize(
    ("tag", "register", "value", "quality"),
    [
        ("temp,holding:1,", 32766, 32766, GOOD),
        ("temp,holding:1,", 65486, 65486, UNCERTAIN),
        ("temp,holding:1,uint16", 65486, 65486, GOOD),
        ("temp,holding:1,int16", 65486, -50, GOOD),
        ("temp,holding:1.15,", 65486, True, GOOD),
        ("StatusWord,holding:1,", 65486, 65486, GOOD),
    ],
)
async def test_register_without_a_type_is_uncertain_while_it_may_be_negative(device, tag, register, value, quality):
    device.values[1] = register
    async with connected(device.reader(tag, columns="name,address,type")) as reader:
        (read,) = await reader.read()
    assert (read.value, read.quality) == (value, quality)
    assert ("int16 or uint16" in read.error) == (quality == UNCERTAIN)


@pytest.mark.parametrize("tags", [["a,holding:1"], ["a,holding:1", "b,holding:100"]])
async def test_a_device_may_close_the_connection_between_requests(device, tags):
    device.hangs_up = True
    async with Running(device.reader(*tags)) as run:
        await run.until(lambda: len(run.samples) >= 3 * len(tags))
        assert all(one.quality for one in run.samples)
        device.server.close()
        with pytest.raises(InputError, match=r"refused|reset"):  # reset, if it was just connecting
            await run.until(lambda: False)


async def test_missed_polls_include_a_time_in_which_the_process_stood_still(device, monkeypatch):
    async with Running(device.reader("a,holding:1")) as run:
        await run.until(lambda: run.samples)
        monkeypatch.setattr(polling, "boottime_ms", lambda: boottime_ms() + 60_000)
        monkeypatch.setattr(polling, "utc_ms", lambda: utc_ms() + 60_000)
        await run.until(lambda: any(last - first > 59_000 for _, first, last in run.lapses))


async def test_an_ignored_address_in_the_only_request_costs_only_its_own_tag(device):
    device.ignored = 2
    reader = device.reader("a,holding:1", "b,holding:2", "c,holding:3")
    for _ in range(4):
        await reader.connect()
        with contextlib.suppress(InputError):
            read = [one.value for one in await reader.read()]
        await reader.disconnect(False)
    assert read == [1, None, 3]


async def test_requests_are_merged_again_after_the_device_was_silent(device):
    device.silent = {1}
    reader = device.reader("a,holding:1", "b,holding:2", "c,holding:3")
    await reader.connect()
    with pytest.raises(InputError, match="no answer"):
        await reader.read()
    device.silent = set()
    await reader.read()
    device.asked.clear()
    await reader.read()
    await reader.disconnect(False)
    assert device.asked == [1]


async def test_a_unit_that_is_switched_off_does_not_slow_each_poll_of_the_others(device):
    device.silent = {2}
    async with Running(device.reader("a,holding:1,1", "b,holding:1,2")) as run:
        await run.until(lambda: device.asked.count(1) >= 6)
        assert device.asked.count(2) < 5
        assert run.latest() == {"a": 1, "b": None}
        device.silent = set()
        await run.until(lambda: run.latest() == {"a": 1, "b": 1})


async def test_an_input_is_disconnected_if_a_serial_gateway_reaches_none_of_its_units(device):
    device.unreachable = {1}
    async with Running(device.reader("a,holding:1")) as run:
        with pytest.raises(InputError, match="does not answer the gateway"):
            await run.until(lambda: len(run.samples) > 3)


@pytest.mark.parametrize("refusal", [3, 11, "silence", "close"])
async def test_a_request_size_that_works_is_learnt_once_however_the_device_refuses(device, refusal):
    device.too_long = refusal
    starts = range(0, 360, 2)
    async with connected(device.reader(*(f"t{at},holding:{at}" for at in starts))) as reader:
        assert await values(reader) == list(starts)
        assert sum(count > 80 for count in device.counts) <= 4, "the limit of one block applies to the others"
        device.counts.clear()
        assert await values(reader) == list(starts)
    assert max(device.counts) <= 80 and len(device.counts) <= 12


async def test_max_registers_limits_the_first_request_too(device):
    async with connected(device.reader(*(f"t{at},holding:{at}" for at in range(25)), max_registers=10)) as reader:
        assert await values(reader) == list(range(25))
    assert device.counts == [10, 10, 5]


@pytest.mark.parametrize("framing", ["tcp", "id 0", "rtu"])
async def test_a_late_answer_never_becomes_the_value_of_another_tag(device, framing):
    device.framing = framing
    async with connected(device.reader("a,holding:100", "b,holding:200", "c,holding:300")) as reader:
        assert await values(reader) == [100, 200, 300]
        device.holds = 200
        assert await values(reader) == [100, 200, 300]
        assert await values(reader) == [100, 200, 300]


async def poll_until(reader, is_done):
    """Return all good values."""
    good = set()
    async with asyncio.timeout(30):
        while True:
            with contextlib.suppress(InputError):
                samples = await reader.read()
                good |= {(sample.name, sample.value) for sample in samples if sample.quality}
                if is_done(samples):
                    return good
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("lag", [1, 2, 3])
async def test_an_rtu_answer_is_no_other_tags_value_however_late_it_is(device, lag):
    device.framing = "rtu"
    async with connected(device.reader("a,holding:100", "b,holding:200", "c,holding:300", timeout="100ms")) as reader:
        await poll_until(reader, lambda samples: True)
        device.lags, good = lag, set()
        while len(device.asked) < 20:
            with contextlib.suppress(InputError):
                good |= {(sample.name, sample.value) for sample in await reader.read() if sample.quality}
    assert good <= {("a", 100), ("b", 200), ("c", 300)}


@pytest.mark.parametrize("only", [None, (3, 1)], ids=["answers markers", "ignores markers"])
async def test_an_rtu_unit_that_ignores_an_address_is_still_read(device, monkeypatch, only):
    monkeypatch.setattr(link, "PATIENCE_S", 1.0)
    device.framing, device.ignored, device.only = "rtu", 200, only
    async with connected(device.reader("a,holding:100", "b,holding:200", "c,holding:300", timeout="100ms")) as reader:
        good = await poll_until(reader, lambda samples: samples[0].quality and samples[2].quality)
    assert good == {("a", 100), ("c", 300)}


async def test_an_rtu_unit_is_read_again_after_it_was_off(device):
    device.framing, device.silent = "rtu", {1}
    async with connected(device.reader("a,holding:100", "b,input:200", "c,coil:3", timeout="100ms")) as reader:
        while len(device.asked) < 8:
            with pytest.raises(InputError, match="no answer"):
                await reader.read()
        device.silent = set()
        good = await poll_until(reader, lambda samples: all(sample.quality for sample in samples))
    assert good == {("a", 100), ("b", 200), ("c", False)}


async def test_one_lost_request_halves_no_block(device):
    async with connected(device.reader("a,holding:1", "b,holding:2")) as reader:
        await reader.read()
        device.holds = 1
        assert await values(reader) == [1, 2]
        device.counts.clear()
        await reader.read()
    assert device.counts == [2]


async def test_a_device_may_ignore_the_first_request_of_a_connection(device):
    device.ignores_first = True
    async with connected(device.reader("a,holding:1")) as reader:
        assert await values(reader) == [1]


async def test_pauses_come_after_connecting_and_between_requests(device):
    began = boottime_ms()
    reader = device.reader("a,holding:1", "b,holding:100", connect_pause="300ms", request_pause="200ms")
    async with connected(reader):
        first, second = await reader.read()
    assert second.time - first.time >= 190 and boottime_ms() - began >= 490


async def test_a_unit_that_a_serial_gateway_cannot_reach_rests(device):
    device.unreachable = {2}
    async with connected(device.reader("a,holding:1,1", *(f"b{n},holding:{100 * n},2" for n in range(6)))) as reader:
        for _ in range(3):
            assert (await values(reader))[:2] == [1, "this unit id does not answer the gateway (exception 11)"]
    assert device.asked.count(2) < 6


@pytest.mark.parametrize(
    ("tag", "registers", "expected"),
    [
        ("uint32,abcd", [0x0102, 0x0304], 0x01020304),
        ("uint32,cdab", [0x0304, 0x0102], 0x01020304),
        ("uint32,badc", [0x0201, 0x0403], 0x01020304),
        ("uint32,dcba", [0x0403, 0x0201], 0x01020304),
        ("uint64,dcba", [0x0807, 0x0605, 0x0403, 0x0201], 0x0102030405060708),
        ("string:4,badc", [0x764F, 0x6E65], "Oven"),
        ("int8", [0x12FB], -5),
        ("s8,,0.5", [0xFFFB], -2.5),
        ("uint8", [0x12FB], 251),
        ("int8-high", [0xFB12], -5),
        ("uint8-high", [0xFB12], 251),
        ("uint8,badc", [0xFB12], 251),
        ("int8,,,0x80", [0xFF80], "the device has no value"),
        ("bcd16", [0x1234], 1234),
        ("int16,,2,,holding:1", [3, 0xFFFF], 0.6),
        ("bcd32,low-first,0.01", [0x5678, 0x1234], 123456.78),
        ("bcd16", [0x12A4], "0x12a4 is no BCD number"),
        ("bcd16,,,9999", [0x9999], "the device has no value"),
        ("bcd16,,,0xFFFF", [0xFFFF], "the device has no value"),
        ("int16,,0.1,0x8000", [0x8000], "the device has no value"),
        ("int16,,0.1,-32768 32767", [0x7FFF], "the device has no value"),
        ("uint32,,,0xFFFFFFFF", [0xFFFF, 0xFFFF], "the device has no value"),
        ("uint32,,,0xFFFFFFFF", [0, 0xFFFF], 65535),
        ("uint16,,,,holding:1", [2305, 0xFFFF], 230.5),
        ("uint16,,,,holding:1", [23, 2], 2300.0),
        ("uint16,,,,holding:1", [23, 0x8000], "its scale factor is -32768"),
    ],
)
async def test_byte_orders_bcd_markers_and_scale_factors(device, tag, registers, expected):
    device.values = dict(enumerate(registers))
    columns = "name,address,type,word_order,scale,no_value,scale_register"
    async with connected(device.reader(f"a,holding:0,{tag}", columns=columns)) as reader:
        (sample,) = Scaler(reader._row).scaled(await reader.read())
    assert (sample.error or sample.value) == expected
    is_no_failure = expected in ("the device has no value", "its scale factor is -32768")  # as an inverter at night
    assert sample.has_no_value == is_no_failure


async def test_changes_only_publishes_changes_and_everything_for_a_new_destination(device):
    async with Running(reader := device.reader("a,holding:1", "b,holding:2", changes_only=True), reader._row) as run:
        await run.until(lambda: len(run.answers) >= 3)
        device.values[2] = 7
        await run.until(lambda: len(run.samples) == 3)
        run.sink.deadband.forget()
        await run.until(lambda: len(run.samples) >= 5)
    assert [sample[:2] for sample in run.samples] == [("a", 1), ("b", 2), ("b", 7), ("a", 1), ("b", 7)]


@pytest.mark.parametrize("hangs_up", [False, True])
async def test_another_protocol_is_not_called_silence(device, hangs_up):
    device.hangs_up, device.frame = hangs_up, lambda *_: b"HTTP/1.1 400 Bad Request\r\n\r\n"
    async with connected(device.reader("a,40001,1")) as reader:
        with pytest.raises(InputError, match="not Modbus TCP"):
            await reader.read()
