"""What the interpreter learns of a message, and which births remain to name it."""

import pytest

from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.sparkplug_nodes import Birth, Nodes
from gateway.broker.core.model.unnamed import received_at, unnamed_of
from gateway.broker.features.conversion.metric_naming import PASSED_BYTES_MAX, MetricNaming, PassedBirth
from gateway.common.base.ingest_properties import EARLIER, as_late, ingest_flags
from tests.unit.gateway.broker.core.known_state import assert_fields, dated_message, with_fields


@pytest.mark.parametrize(
    ("exact", "arrived", "expected"),
    [(True, 9000, 5000), (False, 6999, 5000), (False, 7000, 7000), (False, 3000, 3000), (False, 0, 5000)],
)
def test_ingest_time_gives_way_only_to_a_large_correction(exact, arrived, expected):
    assert received_at(dated_message(ingested_utc=5000, ingest_flags=ingest_flags(1, 0, exact)), arrived) == expected


def test_copy_is_classified_only_by_its_provenance():
    copy = dated_message(offset=90, ingested_utc=5000, is_copy=True)
    assert_fields(unnamed_of(copy, 0, []), offset=90, late=True, classified=False)
    with_fields(copy, ingest_flags=as_late(0), provenance=Provenance(7, False, False, EARLIER, 5))
    assert_fields(unnamed_of(copy, 0, []), offset=7, late=False, origin=EARLIER, since=5, classified=True)


def test_last_passed_births_name_data_until_they_are_replaced():
    naming, source = MetricNaming(), Nodes().source_of("spBv1.0/g/NBIRTH/n")
    for offset in (10, 20, 30, 40, 50, 30):
        naming.note_passed(1, source, PassedBirth(Birth(offset, 0, b"birth"), 0))
    for offset in (50, 60, 70):
        naming.note_replaced(1, source, offset)
    assert [naming.passed_at(1, source, offset).birth.offset for offset in (20, 49, 59)] == [20, 40, 50]
    assert [naming.passed_at(sid, source, offset) for sid, offset in ((1, 19), (1, 60), (2, 20))] == [None] * 3


def test_caches_drop_only_their_oldest_births_at_the_limit():
    naming, source = MetricNaming(), Nodes().source_of("spBv1.0/g/NBIRTH/n")
    payload = bytes(PASSED_BYTES_MAX // 2 - 1000)
    births = [Birth(1, 0, payload) for _ in range(6)]
    for sid, birth in enumerate(births):
        naming.remember_metric_keys(birth, {sid})
        naming.note_passed(sid, source, PassedBirth(birth, 0))
    naming.forget(births[3])
    assert [naming.metric_keys_of(birth) for birth in births] == [None, None, {2}, None, {4}, {5}]
    assert [sid for sid in range(6) if naming.passed_at(sid, source, 1)] == [4, 5]
