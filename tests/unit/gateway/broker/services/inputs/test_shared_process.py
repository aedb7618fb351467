"""Which inputs share a process, and when an input loses its place there."""

import asyncio
import io
import pickle
from types import SimpleNamespace
from unittest.mock import create_autospec

import pytest

from gateway.broker.services.inputs import service, shared_process
from gateway.broker.services.inputs.shared_process import STRIKES, STRIKES_WITHIN_MS, Member
from gateway.broker.services.inputs.step_marker import NOBODY, StepMarker
from gateway.broker.services.supervisor import HUNG_MS
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log
from tests.unit.gateway.connectors.inputs.running import row_of


class Process:
    def __init__(self, name, command, log, greeting, descriptors=(), on_exit=None):
        self.name, self.greeting, self.on_exit = name, greeting, on_exit
        self.marker = StepMarker(descriptors[0]) if descriptors else None
        self.pid, self.error = None, ""

    def start(self):
        self.pid = id(self)

    def send(self, data):
        pass

    def kill(self, reason):
        self.error = reason
        self.on_exit()

    async def stop(self, number=0):
        self.pid = None


class Plant:
    def __init__(self, folder):
        self.now, self.settings, self.processes = 1000, Settings(data_dir=folder), []
        router = SimpleNamespace(port=lambda _: SimpleNamespace(clock_wait_ms=lambda now: 0))
        turn = SimpleNamespace(now=lambda: self.now, router=router)
        self.log = create_autospec(Log, instance=True)
        self.inputs = service.Inputs(SimpleNamespace(recorder=None, utc=int, turn=turn, log=self.log), self.settings)

    def new_process(self, *arguments, **options):
        self.processes.append(Process(*arguments, **options))
        return self.processes[-1]

    async def declare(self, *addresses):
        self.settings.input = [row_of(str(number), address, "") for number, address in enumerate(addresses)]
        await self.check()

    async def check(self, after_ms=1000):
        self.now += after_ms
        self.inputs.configure(self.settings)
        for _ in range(30):
            await asyncio.sleep(0)

    def begin_step(self, name):
        self.processes[0].marker.write(self.inputs.children[name].process.number)

    async def crash_in(self, name, times=STRIKES, apart_ms=1000):
        for _ in range(times):
            self.now += apart_ms
            self.begin_step(name)
            self.processes[0].kill("has crashed")
            await self.check(0)

    def alone(self):
        return [name for name, child in self.inputs.children.items() if not isinstance(child.process, Member)]


@pytest.fixture
async def plant(monkeypatch, tmp_path):
    plant = Plant(tmp_path)
    for module in (service, shared_process):
        monkeypatch.setattr(module, "ChildProcess", plant.new_process)
    monkeypatch.setattr(service, "missing_library", lambda row: "")
    monkeypatch.setattr(shared_process, "STOP_S", 0)
    await plant.declare(*["modbus://plc"] * 3)
    yield plant
    plant.inputs.stop()
    await plant.inputs.finish()
    plant.log.defect.assert_not_called()
    assert not any(process.pid for process in plant.processes)


async def test_each_polled_protocol_has_one_process(plant):
    await plant.declare("modbus://a", "modbus-rtu://b", "s7://c", "s7://d", "opc.tcp://e", "modbus-rtu:///dev/ttyS0")
    pids = [row["pid"] for row in plant.inputs.status()]
    assert list(map(pids.index, pids)) == [0, 0, 2, 2, 4, 5]


async def test_a_restarted_process_gets_only_the_present_inputs(plant):
    await plant.declare("modbus://plc", "modbus://other")
    greeting = io.BytesIO(plant.processes[0].greeting())
    _, *orders = (pickle.load(greeting) for _ in range(3))
    assert ([order.job.row for order in orders], greeting.read()) == (plant.settings.input, b"")


async def test_an_input_that_keeps_crashing_is_isolated_until_it_changes(plant):
    await plant.crash_in("1", STRIKES - 1)
    assert ({row["error"] for row in plant.inputs.status()}, plant.alone()) == ({"its process has crashed"}, [])
    await plant.crash_in("1", 1)
    await plant.declare(*["modbus://plc"] * 3)
    assert plant.alone() == ["1"]
    await plant.declare("modbus://plc", "modbus://other")
    assert plant.alone() == []


async def test_rare_crashes_isolate_nobody(plant):
    await plant.crash_in("1", apart_ms=STRIKES_WITHIN_MS)
    assert plant.alone() == []


async def test_a_busy_input_stays_and_a_blocking_input_goes(plant):
    for _ in range(2 * STRIKES):
        plant.begin_step("1")
        await plant.check()
    assert plant.alone() == []
    for _ in range(STRIKES):
        await plant.check()
    assert (plant.alone(), plant.processes[0].error) == (["1"], "input 1 blocked it")


@pytest.mark.parametrize("others_go_on", [True, False])
async def test_an_input_that_keeps_hanging_in_a_wait_goes_unless_the_whole_process_hangs(plant, others_go_on):
    await plant.crash_in("0", 1)  # after which no input is starting
    for _ in range(2 * STRIKES):
        plant.now += HUNG_MS // 2
        if others_go_on:
            plant.processes[0].marker.write(NOBODY)
            for name in "02":
                plant.inputs.reporter({"name": name})
        await plant.check()
    assert (plant.alone(), plant.processes[0].error) == (["1"] if others_go_on else [], "it did not respond")


async def test_the_number_of_isolated_inputs_is_limited(plant, monkeypatch):
    monkeypatch.setattr(service, "ISOLATED_MAX", 1)
    for name in "01":
        await plant.crash_in(name)
    assert plant.alone() == ["0"]
