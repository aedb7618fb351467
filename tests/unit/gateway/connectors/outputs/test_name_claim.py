"""Of two gateways with one name, one writes and the other holds its values. A single gateway always writes."""

import copy
from unittest import mock

import pytest

from gateway.common.settings.groups.output import Outputs
from gateway.common.status import failures
from gateway.connectors.outputs import name_claim, runner
from gateway.connectors.outputs.database import UnavailableError
from gateway.connectors.outputs.name_claim import SILENCE_S, identity_of
from tests.support.peers.memory_output import Broker
from tests.support.peers.memory_output import output as output

LONG_S = 4 * SILENCE_S
SOON_S = 3


class Gateway:
    """An output with a name, which shares the database of ``output``."""

    def __init__(self, output, monkeypatch, identity):
        self._output, self._monkeypatch, self.identity = output, monkeypatch, identity
        self.broker, self.task = Broker(output.task.get_loop()), None

    def start(self, tags=("gateway=line",), **last_run):

        self.stop()
        self.broker.last_run |= last_run
        keys = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "database": "plant", "topics": ["#"]}
        row = Outputs().row(keys | {"tags": list(tags), "exact_times": False}, "output")
        runner.ControlStream.open.return_value = runner.open_mqtt.return_value = self.broker
        self._monkeypatch.setattr(runner, "identity_of", lambda _: self.identity)
        self.task = self._output.task.get_loop().create_task(runner.run(row, None, None))
        self._output.wait(0.0001)

    def stop(self):
        if self.task is not None:
            self.task.cancel()

    def holds(self):
        return self.broker.writing.get("error_code") == failures.NAME_TAKEN

    def is_untroubled(self):
        writing = self.broker.writing
        return (writing["state"], writing.get("has_twin"), self.broker.losses) == ("connected", None, [])


@pytest.fixture
def original(output, monkeypatch):
    monkeypatch.setattr(name_claim, "utc_ms", output.broker.utc)
    made = Gateway(output, monkeypatch, identity=1)
    made.start()
    made.broker.deliver("first")
    output.wait()
    return made


@pytest.fixture
def clone(output, original, monkeypatch):
    made = Gateway(output, monkeypatch, identity=2)
    made.broker.last_run = copy.deepcopy(original.broker.last_run)
    return made


@pytest.mark.parametrize("clock_error_ms", [0, -(10**10), 10**10])
def test_a_twin_holds_its_values_until_it_is_renamed(output, original, clone, monkeypatch, clock_error_ms):
    def utc_ms():
        return output.broker.utc() + clock_error_ms

    monkeypatch.setattr(name_claim, "utc_ms", utc_ms)
    clone.broker.deliver("held")
    clone.start()
    for _ in range(10):
        original.broker.deliver("own")
        output.wait(20)
        assert clone.holds() and original.broker.writing["has_twin"]
    assert output.database.names == {"first", "own"}
    clone.start(tags=["gateway=other"], is_moved=True, has_other_series=True)
    output.wait(SOON_S)
    assert "held" in output.database.names
    output.wait(3 * LONG_S)
    assert original.is_untroubled() and clone.is_untroubled()


@pytest.mark.parametrize("meanwhile", ["nothing", "restart", "restore", "failing queries"])
def test_held_values_stay_held_while_the_original_is_off(output, original, clone, meanwhile):
    clone.broker.deliver("held")
    clone.start()
    output.wait()
    original.stop()
    if meanwhile == "restart":
        clone.start()
    elif meanwhile == "restore":
        output.database.restore(({}, {}, {}))
    elif meanwhile == "failing queries":
        output.database.inspect = mock.create_autospec(
            output.database.inspect, side_effect=UnavailableError("HTTP 503")
        )
    output.wait(LONG_S)
    assert "held" not in output.database.names
    assert clone.broker.writing["state"] == "failing"


@pytest.mark.parametrize("overlap_s", [0, LONG_S])
def test_a_replacement_needs_no_action(output, original, clone, overlap_s):
    clone.start()
    output.wait(overlap_s)
    original.stop()
    output.wait(2 * SILENCE_S)
    assert clone.is_untroubled()
    clone.broker.deliver("next")
    output.wait(SOON_S)
    assert "next" in output.database.names


@pytest.mark.parametrize("was_off", [False, True])
def test_an_original_that_returns_holds_its_values(output, original, clone, was_off):
    if was_off:
        original.stop()
    else:
        original.broker.commits = []
        original.broker.deliver("own")  # its connections hang with these
        output.wait(1)
        original.broker.deliver("own")
    clone.broker.deliver("spare")
    clone.start()
    output.wait(LONG_S)
    if was_off:
        original.broker.deliver("own")
        original.start()
    else:
        for commit in original.broker.commits:
            commit.set_result(None)
    output.wait(LONG_S)
    assert output.database.names == {"first", "spare"}
    assert original.holds() and clone.broker.writing["has_twin"]


def test_only_one_of_two_gateways_takes_a_free_name(output, original, clone):
    output.database.marks.clear()
    for gateway, name in ((original, "own"), (clone, "other")):
        gateway.start()
        gateway.broker.deliver(name)
    output.wait(LONG_S)
    assert len(output.database.names & {"own", "other"}) == 1
    assert original.holds() != clone.holds()


@pytest.mark.parametrize(("identity", "wait_s"), [(1, SOON_S), (3, SILENCE_S + SOON_S)], ids=["restart", "boot"])
def test_a_single_gateway_is_no_twin_of_itself(output, original, identity, wait_s):
    dump = output.database.dump()
    original.identity = identity
    original.start()
    original.broker.deliver("next")
    output.wait(wait_s)
    assert "next" in output.database.names and original.is_untroubled()
    output.database.restore(dump)
    output.wait(LONG_S)
    assert original.broker.writing["state"] == "connected" and original.broker.losses == [(2, True)]


def test_other_tags_are_other_series(output, original, clone):
    clone.broker.last_run["expected"] = {}
    clone.start(tags=["gateway=line", "hall=2"])
    output.wait(LONG_S)
    assert original.is_untroubled() and clone.is_untroubled()


def test_another_boot_or_folder_is_another_gateway_except_in_a_pair(tmp_path, monkeypatch):
    def identities():
        found = []
        for boot, folder in [("a", tmp_path), ("a", tmp_path), ("b", tmp_path), ("a", tmp_path.parent)]:
            monkeypatch.setattr(name_claim, "boot_id", lambda boot=boot: boot)
            found.append(identity_of(folder))
        return set(found)

    assert len(identities()) == 3
    monkeypatch.setattr(name_claim.pair, "read_status", lambda: {"addresses": ["192.0.2.1"]})
    assert len(identities()) == 1
