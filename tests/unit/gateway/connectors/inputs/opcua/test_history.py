"""The server's history fills a period, also if the source times are from another clock."""

import pytest
from asyncua import ua

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.opcua import history
from gateway.connectors.inputs.opcua.history import Backfill
from gateway.connectors.inputs.opcua.nodes import Nodes
from tests.unit.gateway.connectors.inputs.opcua.daters import dater_of
from tests.unit.gateway.connectors.inputs.opcua.memory_server import Server, T, dated
from tests.unit.gateway.connectors.inputs.running import Running

SOURCE = T - 500_000


async def fill(server, names="a"):
    """Fill the 100 ms from T. Return the values, and up to which of those ms some may be missing."""
    sink, ends = Running(None), {Tag(name, f"ns=1;s={name}"): SOURCE + 100 for name in names}
    missing_to = await Backfill(Nodes(server, {}), sink, dater_of()).fill(ends, T, T + 100)
    return list(dict.fromkeys(sample.value for sample in sink.samples)), missing_to and missing_to - T


@pytest.mark.parametrize(
    ("times", "started", "expected"),
    [
        ([-5, 30, 100, 101], -1, ([30, 100], None)),
        ([0, 30], 0, ([0, 30], None)),
        ([30, 60], -1, ([30, 60], 30)),
        ([], -1, ([], 100)),
        ([-5, 60], 40, ([60], 40)),
        ([60], 40, ([60], 60)),
        ([-5], 400, ([], 100)),
        ([-5, 1, 2, 3, 4, 5], -1, ([1, 2, 3, 4, 5], None)),
        ([-5, 7, 7, 7, 7, 9], -1, ([7], 100)),
    ],
)
async def test_values_are_missing_only_before_the_history_and_the_servers_start(monkeypatch, times, started, expected):
    monkeypatch.setattr(history, "PER_PAGE", 3)
    server = Server()
    server.started, server.history = T + started, {"a": [dated(at, SOURCE + at) for at in times]}
    assert await fill(server) == expected


async def test_a_missing_bound_is_no_value():
    server = Server()
    server.history["a"] = [dated(0, SOURCE, ua.StatusCodes.BadBoundNotFound), dated(7, SOURCE + 20)]
    assert await fill(server) == ([7], 20)


async def test_only_one_tag_without_a_declared_history_is_tried():
    server = Server()
    server.history = {"a": [], "d": [dated(7, SOURCE)]}
    assert (await fill(server, "abcd"), server.history_reads) == (([7], 100), ["a", "b", "d"])
