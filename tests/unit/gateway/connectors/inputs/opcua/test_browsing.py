"""Browsing an OPC UA server that sends one reference at a time."""

import pytest
from asyncua import ua

from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.opcua.browsing import DEPTH_MAX, browse
from gateway.connectors.inputs.opcua.nodes import Nodes
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of

OBJECTS = ua.ObjectIds.ObjectsFolder


class Session:
    """``children`` and ``values`` are by a node's identifier. A node without a value is a folder."""

    def __init__(self, children, **values):
        self.children, self.values = children, values

    async def read(self, request):
        return [ua.DataValue(variant_of(self.values.get(wanted.NodeId.Identifier))) for wanted in request.NodesToRead]

    async def browse(self, request):
        self.unsent = list(self.children.get(request.NodesToBrowse[0].NodeId.Identifier, []))
        return await self.browse_next(None) if self.unsent else [ua.BrowseResult()]

    async def browse_next(self, request):
        name = self.unsent.pop(0)
        kind = ua.NodeClass.Variable if name in self.values else ua.NodeClass.Object
        child = ua.ReferenceDescription(NodeId=ua.NodeId(name), BrowseName=ua.QualifiedName(str(name)), NodeClass=kind)
        return [ua.BrowseResult(References=[child], ContinuationPoint=b"more" if self.unsent else None)]


def oven():
    children = {
        OBJECTS: [ua.ObjectIds.Server, "Oven"],
        "Oven": ["Range", "Heat", "Oven"],
        "Range": ["Low"],
        "Heat": ["Max", "Low"],
    }
    return Nodes(Session(children, Range=ua.Range(), Low=1, Heat=2, Max=3), {})


async def test_the_whole_tree_has_each_node_once_and_members_in_place_of_their_structure():
    assert {node["name"]: node["is_variable"] for node in await browse(oven(), "", True)} == {
        "Oven": False,
        "Oven/Range": False,
        "Oven/Range/Low": True,
        "Oven/Heat": True,
        "Oven/Heat/Max": True,
    }


@pytest.mark.parametrize("start", ["Oven", "/Oven/", "Objects/Oven", "s=Oven"])
async def test_one_level_is_listed_by_its_path_or_its_id(start):
    assert [node["name"] for node in await browse(oven(), start, False)] == ["Range", "Heat"]


async def test_a_wrong_path_lists_the_names_at_its_level():
    with pytest.raises(InputError, match="there is no Min, only: Max, Low"):
        await browse(oven(), "Oven/Heat/Min", False)


async def test_the_depth_is_limited():
    chain = {number: [number + 1] for number in range(OBJECTS, OBJECTS + 2 * DEPTH_MAX)}
    assert len(await browse(Nodes(Session(chain), {}), "Objects", True)) == DEPTH_MAX
