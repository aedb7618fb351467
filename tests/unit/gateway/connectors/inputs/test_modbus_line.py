"""The Modbus reader on an RTU line in memory, with noise, slow units, a second master and changing scale factors."""

import asyncio
import random
import struct

import pytest
from pymodbus.framer import FramerRTU

from gateway.connectors.inputs.modbus import unit
from gateway.connectors.inputs.modbus.channel import Channel
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.runner import device_of
from tests.unit.gateway.connectors.inputs.running import Running, row_of
from tests.unit.gateway.connectors.inputs.virtual_time import (
    delivery,
    in_virtual_time,
    keep_connected,
    now_ms,
    shortfall_causes,
)

pytestmark = pytest.mark.slow


def frame(body):
    return body + FramerRTU.compute_CRC(body).to_bytes(2)


class Line:
    """Register N of unit U holds 1000 * U + N. ``wire`` turns a request and its answer into the bytes that arrive."""

    def __init__(self):
        self.wire = lambda request, answer: answer
        self.values, self.requests, self.answered_at, self.answered_unit = {}, 0, -1000, None

    def answer(self, unit_id, function, start, count):
        values = (self.values.get(at, 1000 * unit_id + at) for at in range(start, start + count))
        return frame(struct.pack(f">BBB{count}H", unit_id, function, 2 * count, *values))

    def send(self, request):
        self.requests += 1
        if data := self.wire(request, self.answer(*struct.unpack(">BBHH2x", request))):
            asyncio.get_running_loop().call_later(0.01, self.channel.data_received, data[:6])
            asyncio.get_running_loop().call_later(0.02, self.channel.data_received, data[6:])
            self.answered_at, self.answered_unit = now_ms() + 20, request[0]


@pytest.fixture
def line(monkeypatch):
    made = Line()

    async def open_(channel, row):
        made.channel, channel.send = channel, made.send

    monkeypatch.setattr(Channel, "open", open_)
    return made


def running(tags, **keys):
    return Running(device_of(row_of("line", "modbus-rtu:///in/memory", tags, interval="1s", **keys), None, False))


def meters(units=(1, 2, 4), registers=(0, 100), **keys):
    """Each tag is named after its right value."""
    lines = (f"{1000 * unit_id + at},holding:{at},{unit_id}" for unit_id in units for at in registers)
    return running("\n".join(["name,address,unit_id", *lines]), **keys)


def right_values(run):
    good = [sample for sample in run.samples if sample.quality]
    assert all(sample.name == str(sample.value) for sample in good)
    return len(good)


@pytest.mark.parametrize("echoes", [False, True])
@pytest.mark.parametrize("noise", [b"", b"\0", b"\xff\xfe", b"\x01\x03\xf0", b"\x01\x03\x02", b"\x55" * 5000], ids=len)
@in_virtual_time
async def test_an_answer_is_found_among_noise_and_echoes(line, noise, echoes):
    line.wire = lambda request, answer: noise + request * echoes + noise + answer + b"\0"
    async with meters() as run:
        await asyncio.sleep(1.5)
    assert right_values(run) == line.requests == 12


@pytest.mark.parametrize("at", range(7))
@pytest.mark.parametrize("is_dropped", [False, True])
@in_virtual_time
async def test_damage_to_any_byte_costs_no_poll(line, at, is_dropped):
    def damage(request, answer):
        byte = b"" if is_dropped else bytes([answer[at] ^ 16])
        return answer[:at] + byte + answer[at + 1 :] if line.requests == 9 else answer

    line.wire = damage
    async with meters() as run:
        await asyncio.sleep(3.5)
    traffic = run.device.meter.traffic
    assert (right_values(run), traffic.damaged_frames, traffic.timeouts, traffic.foreign_frames) == (24, 1, 0, 0)


@pytest.mark.parametrize(("exception", "fails_at_once"), [(2, True), (5, False), (6, False)])
@in_virtual_time
async def test_a_device_that_is_busy_at_the_first_poll_fails_only_if_it_stays_so(line, exception, fails_at_once):
    line.wire = lambda request, answer: frame(bytes([1, 0x83, exception]))
    async with meters(units=[1], registers=[0]) as run:
        await asyncio.sleep(0.5)
        assert bool(run.device.failures) == fails_at_once
        await asyncio.sleep(5)
        assert list(run.device.failures) == ["1000"]


@in_virtual_time
async def test_a_unit_whose_answers_are_all_damaged_fails_alone(line):
    line.wire = lambda request, answer: answer[:-2] + b"no" if request[0] == 2 else answer
    async with meters() as run:
        await asyncio.sleep(9.5)
    assert right_values(run) == 40 and "damaged" in run.device.failures["2000"]


@pytest.mark.parametrize("also_after_own", [False, True])
@pytest.mark.parametrize("silence_ms", [10, 60])
@in_virtual_time
async def test_the_pause_that_units_need_is_learnt(line, silence_ms, also_after_own):
    def needs_silence(request, answer):
        is_deaf = also_after_own or request[0] != line.answered_unit
        return b"" if is_deaf and now_ms() - line.answered_at < silence_ms else answer

    line.wire = needs_silence
    async with meters() as run:
        assert not await shortfall_causes(run.device, 60)
        run.samples.clear()
        assert not await shortfall_causes(run.device, 300)
    assert right_values(run) >= 0.96 * 6 * 300
    assert silence_ms <= run.device.meter.traffic.pause_ms <= 100


@in_virtual_time
async def test_random_losses_teach_no_long_pause(line):
    chance = random.Random(1)
    line.wire = lambda request, answer: b"" if chance.random() < 0.01 else answer
    async with meters() as run:
        assert await shortfall_causes(run.device, 600) == {"timeouts"}
    assert right_values(run) and run.device.meter.traffic.pause_ms <= 25


@in_virtual_time
async def test_dead_units_are_only_failing_tags(line):
    line.wire = lambda request, answer: answer if request[0] % 2 else b""
    async with meters(range(1, 9), [0]) as run:
        assert not await shortfall_causes(run.device, 400)
    assert len(run.device.failures) == 4 and run.device.meter.traffic.pause_ms == 0


@in_virtual_time
async def test_a_second_master_spoils_the_values_until_it_leaves(line):
    async with meters() as run:
        for _ in range(60):
            await asyncio.sleep(0.37)
            line.channel.data_received(line.answer(1, 3, 500, 1))
        assert right_values(run) == 6
        assert delivery(run.device)["shortfall"]["cause"] == "second_master" and not run.device.failures
        await asyncio.sleep(70)
        assert right_values(run) > 6 and not delivery(run.device)["shortfall"]


@in_virtual_time
async def test_one_stray_answer_and_those_of_other_units_spoil_nothing(line):
    async with meters() as run:
        await asyncio.sleep(0.5)
        for unit_id in (1, 9, 9, 9):
            line.channel.data_received(line.answer(unit_id, 3, 500, 1))
            await asyncio.sleep(1)
    assert (right_values(run), run.device.meter.traffic.foreign_frames) == (30, 4)


@pytest.mark.parametrize(
    ("factor_at", "max_registers", "steady_requests"),
    [(283, 125, 1), (400, 125, 1), (283, 5, 5), (0, 125, 5), (600, 125, 5), (600, 125, 3)],
)
@in_virtual_time
async def test_a_value_never_gets_the_scale_factor_of_another_moment(line, factor_at, max_registers, steady_requests):
    def rescale(request=None, answer=None):
        digits = line.requests // steady_requests % 3
        line.values = {factor_at: -digits % 65536, 300: 650 * 10**digits}
        return answer

    line.wire = rescale
    rescale()
    tags = f"name,address,scale_register\npower,holding:300,holding:{factor_at}"
    async with running(tags, max_registers=max_registers) as run:
        await asyncio.sleep(19.5)
    assert [sample.value for sample in run.samples] == [650] * 20


@pytest.mark.parametrize(("refused", "after_s"), [({2}, 5), ({2, 3}, unit.MERGE_AGAIN_MS // 1000 + 5)])
@in_virtual_time
async def test_a_passing_device_failure_leaves_no_block_halved(line, refused, after_s):
    line.wire = lambda request, answer: frame(b"\x01\x83\x04") if line.requests in refused else answer
    async with meters([1], [0, 1]) as run:
        await asyncio.sleep(after_s)
        assert (await run.device.test()).poll["requests"] == 1
    assert right_values(run) == len(run.samples)


@pytest.mark.parametrize("seed", range(3))
@in_virtual_time
async def test_a_unit_that_often_answers_late_gives_no_wrong_value_and_is_no_second_master(line, seed):
    def answer_in_order(request, answer):
        nonlocal free_at
        if request[0] != 1:
            return answer
        free_at = max(free_at, loop.time()) + (chance.uniform(1, 4) if chance.random() < 0.3 else 0.02)
        loop.call_at(free_at, line.channel.data_received, answer)
        return b""

    chance, loop, free_at = random.Random(seed), asyncio.get_running_loop(), 0
    line.wire = answer_in_order
    run = keep_connected(meters((1, 2), (0, 100, 200), timeout="1s"))
    causes = await shortfall_causes(run.device, 600)
    traffic = run.device.meter.traffic
    assert right_values(run) and not traffic.foreign_frames
    assert causes and traffic.pause_ms <= 50
    assert any("lengthen the source's timeout" in sample.error for sample in run.samples)


@pytest.mark.parametrize(("limit", "causes"), [("2s", {"late_answers"}), ("4s", {"slow_polls"})])
@in_virtual_time
async def test_late_answers_are_named_as_the_cause(line, limit, causes):
    def answer_in_order(request, answer):
        nonlocal free_at
        free_at = max(free_at, loop.time()) + (0.02 if line.requests % 10 else 3)
        loop.call_at(free_at, line.channel.data_received, answer)

    loop, free_at, line.wire = asyncio.get_running_loop(), 0, answer_in_order
    async with meters([1], timeout=limit) as run:
        assert await shortfall_causes(run.device, 120) == causes


@in_virtual_time
async def test_a_passing_failure_of_a_long_request_is_not_taken_for_a_lasting_length_limit(line, monkeypatch):
    monkeypatch.setattr(unit, "MERGE_AGAIN_MS", 10_000)
    line.wire = lambda request, answer: frame(b"\x01\x83\x04") if line.requests <= 2 else answer
    async with meters([1], range(0, 60, 5)) as run:
        await asyncio.sleep(5.5)
        assert (await run.device.test()).poll["requests"] == 2
        await asyncio.sleep(10)
        assert (await run.device.test()).poll["requests"] == 1


@pytest.mark.parametrize("fault", [frame(b"\x01\x83\x02"), b""], ids=["refused", "ignored"])
@in_virtual_time
async def test_a_block_is_whole_again_once_its_bad_address_works(line, fault):
    def without_register_1(request, answer):
        start, count = struct.unpack(">2xHH2x", request)
        return fault if start <= 1 < start + count else answer

    line.wire = without_register_1
    run = keep_connected(meters([1], [0, 1], timeout="1s"))
    await asyncio.sleep(150)
    assert run.latest() == {"1000": 1000, "1001": None}
    line.wire = lambda request, answer: answer
    await asyncio.sleep(100)
    assert run.latest() == {"1000": 1000, "1001": 1001}
    before = line.requests
    await asyncio.sleep(10)
    assert line.requests - before == 10


@pytest.mark.parametrize(
    ("second", "max_registers", "requests"),
    [(unit.HOLE_MAX + 1, 125, 1), (unit.HOLE_MAX + 2, 125, 2), (4, 5, 1), (5, 5, 2)],
)
@in_virtual_time
async def test_tags_share_a_request_up_to_the_largest_hole_and_length(line, second, max_registers, requests):
    async with meters([1], [0, second], max_registers=max_registers) as run:
        await asyncio.sleep(0.5)
    assert (right_values(run), line.requests) == (2, requests)


async def read_once(run):
    await run.device.connect()
    return [sample.error or sample.value for sample in await run.device.read()]


SCALED = "name,address,scale_register\npower,holding:300,holding:600"


@pytest.mark.parametrize(
    ("exponent", "expected"),
    [(10, 13 * 10**12), (-2, 13), (11, "its scale factor is 11"), (-11, "its scale factor is -11")],
)
@in_virtual_time
async def test_a_scale_factor_counts_within_the_range_of_sunspec(line, exponent, expected):
    line.values[600] = exponent % 65536
    assert await read_once(running(SCALED)) == [expected]
    assert line.requests == 4, "the factor before and after the value, and the first read of the value"


@in_virtual_time
async def test_a_value_is_bad_while_its_scale_factor_keeps_changing(line):
    def rescale(request, answer):
        line.values[600] = line.requests
        return answer

    line.wire = rescale
    assert await read_once(running(SCALED)) == ["its scale factor keeps changing"]


@in_virtual_time
async def test_a_refused_scale_register_is_named(line):
    line.wire = lambda request, answer: frame(b"\x01\x83\x02") if int.from_bytes(request[2:4]) == 600 else answer
    (error,) = await read_once(running(SCALED))
    assert error.startswith("its scale_register: ")


@pytest.mark.parametrize(
    ("units", "error"), [([0], "the broadcast address"), ([0, 1], "within 2 s: check the unit id, the baud rate")]
)
@in_virtual_time
async def test_a_silent_line_says_what_to_check(line, units, error):
    line.wire = lambda request, answer: b""
    with pytest.raises(InputError, match=error):
        await read_once(meters(units, [0], timeout="2s"))


@pytest.mark.parametrize(
    ("keys", "silence_ms"), [({"baud": 1200}, 32), ({"baud": 115200}, 2), ({"request_pause": "70ms"}, 70)]
)
@in_virtual_time
async def test_the_line_is_silent_for_three_and_a_half_characters_or_the_chosen_pause(line, keys, silence_ms):
    def measure(request, answer):
        silences.append(now_ms() - line.answered_at)
        return answer

    silences, line.wire = [], measure
    await read_once(meters([1], **keys))
    assert silences[1:] == [silence_ms]


@in_virtual_time
async def test_two_damaged_answers_in_a_row_cost_no_value(line):
    line.wire = lambda request, answer: answer[:-2] + b"no" if line.requests <= 2 else answer
    run = meters([1])
    assert await read_once(run) == [1000, 1100]
    assert delivery(run.device)["requests"] == line.requests == 4
