"""OPC UA values become JSON values, and addresses become node ids."""

import uuid
from unittest.mock import AsyncMock, Mock

import pytest
from asyncua import ua

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.opcua.nodes import ITEMS, Nodes, datetime_of, ms_of, sample_of
from gateway.values.model import BAD, GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of


@pytest.mark.parametrize(
    ("given", "status", "value", "quality"),
    [
        (ua.Variant(21.299999237060547, ua.VariantType.Float), 0, 21.3, GOOD),
        (ua.Variant([21.299999237060547], ua.VariantType.Float), 0, [21.3], GOOD),
        (21.299999237060547, 0x480, 21.299999237060547, GOOD),
        (5, 0x4000_0000, 5, UNCERTAIN),
        (5, 0x8000_0000, None, BAD),
        (float("inf"), 0, None, BAD),
        ([1.5, float("inf")], 0, [1.5, None], UNCERTAIN),
        (b"\xff", 0, "/w==", GOOD),
        (ua.LocalizedText("on"), 0, "on", GOOD),
        (ua.NodeId(7, 2), 0, "ns=2;i=7", GOOD),
        (datetime_of(1000), 0, "1970-01-01T00:00:01+00:00", GOOD),
        (ua.Range(), 0, None, BAD),
    ],
)
def test_a_value_keeps_its_meaning_and_its_severity(given, status, value, quality):
    assert sample_of(Tag("a", "i=1"), ua.DataValue(variant_of(given), ua.StatusCode(status)), 9)[:4] == (
        "a",
        value,
        9,
        quality,
    )


def test_a_time_before_1970_is_unset():
    assert [ms_of(time) for time in (None, datetime_of(-1), datetime_of(90_061_007))] == [0, 0, 90_061_007]


@pytest.mark.parametrize("address", ["nsu=urn:gone;i=5", "ns=65536;i=5", "ns=1;i=4294967296", "ns=x;s=a"])
def test_an_address_that_cannot_be_sent_is_the_null_node(address):
    assert Nodes(None, {}).node_id(address).is_null()


def test_an_identifier_may_have_a_semicolon():
    assert Nodes(None, {}).node_id("ns=3;s=a;b") == ua.NodeId("a;b", 3)


@pytest.mark.parametrize(("limit", "sizes"), [(0, [100, 20]), (50, [50, 50, 20]), (999, [100, 20])])
async def test_requests_keep_within_the_announced_limit(limit, sizes):
    nodes = Nodes(Mock(read=AsyncMock(return_value=[ua.DataValue(variant_of(limit))])), {})
    await nodes.load_limits()
    assert [len(batch) async for batch, _ in nodes.in_batches(ITEMS, range(120), AsyncMock())] == sizes


@pytest.mark.parametrize(
    ("given", "value"),
    [(ua.StatusCode(0x800A0000), "BadTimeout"), (uuid.UUID(int=0), "00000000-0000-0000-0000-000000000000")],
)
def test_codes_and_guids_are_texts_and_an_omitted_status_is_good(given, value):
    assert sample_of(Tag("a", "i=1"), ua.DataValue(variant_of(given), None), 9)[:4] == ("a", value, 9, GOOD)


async def test_a_short_answer_is_not_matched_to_the_wrong_tags():
    with pytest.raises(InputError, match="lacks values"):
        await Nodes(Mock(read=AsyncMock(return_value=[ua.DataValue(variant_of(1))])), {}).read(
            [ua.NodeId(1), ua.NodeId(2)]
        )


async def test_halving_a_refused_request_ends_at_one_node():
    read = AsyncMock(side_effect=[ua.uaerrors.BadTooManyOperations()] * 3)
    with pytest.raises(ua.uaerrors.BadTooManyOperations):
        await Nodes(Mock(read=read), {}).read([ua.NodeId(1)] * 4)
    assert [len(call.args[0].NodesToRead) for call in read.call_args_list] == [4, 2, 1]


async def test_only_an_absent_namespace_is_lost():
    nodes = Nodes(Mock(read=AsyncMock(return_value=[ua.DataValue(variant_of(["ua", "a%3Bb", "c;d"]))])), {})
    await nodes.load_namespaces()
    assert [nodes.lost_namespace(f"nsu={uri};i=1") for uri in ("a%3Bb", "c%3Bd", "e")] == ["", "", "e"]
