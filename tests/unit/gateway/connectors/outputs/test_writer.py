"""What is written again after a failure or a refusal."""

import asyncio
import contextlib
from unittest.mock import AsyncMock, Mock, call, create_autospec

import pytest

from gateway.connectors.outputs.batch_size import BatchSize
from gateway.connectors.outputs.database import RefusedValuesError, TooLargeError, UnavailableError
from gateway.connectors.outputs.fact_writer import FactWriter
from gateway.connectors.outputs.writer import Writer
from tests.unit.gateway.connectors.inputs.virtual_time import in_virtual_time


@pytest.fixture
def database(monkeypatch):
    monkeypatch.setattr(
        asyncio, "to_thread", create_autospec(asyncio.to_thread, side_effect=lambda work, *given: work(*given))
    )
    return Mock()


def writer_of(database):
    return Writer(
        database,
        Mock(before_write=AsyncMock(), receipt=lambda: contextlib.nullcontext("receipt")),
        create_autospec(FactWriter, instance=True),
    )


@pytest.mark.parametrize(("has_stored_others", "again"), [(True, []), (False, [call([b"c"], None, True)])])
async def test_a_named_point_is_found_in_a_later_part_and_a_receipt_follows(database, has_stored_others, again):
    error = RefusedValuesError("no", named={1: "old"}, is_too_old=True, has_stored_others=has_stored_others)
    database.write.side_effect = [None, error, None, None]
    refusals = await writer_of(database).store([b"a", b"b", b"c", b"d"], BatchSize(2, 9), is_resent=True)
    assert [(at, str(why), why.is_too_old) for at, why in refusals.items()] == [(3, "old", True)]
    assert database.write.mock_calls[2:] == [*again, call([], "receipt")]


@pytest.mark.parametrize(
    ("errors", "points"),
    [
        ([UnavailableError("closed"), None] * 2, 8),
        ([UnavailableError("later", retry_after_s=1)] * 3, 8),
        ([TooLargeError("slow")], 2),
    ],
)
@in_virtual_time
async def test_neither_single_failures_nor_a_rate_limit_shrink_the_batch(database, errors, points):
    database.write.side_effect = errors + [None] * 9
    writer, size = writer_of(database), BatchSize(8, 0)
    for _ in range(2):
        await writer.store([b"a"] * 8, size)
    assert size.points == points
