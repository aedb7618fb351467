"""Rewritten rows keep what any queue still needs."""

import pytest

from gateway.broker.core.log import prior_messages
from gateway.broker.core.pressure.compaction import candidates
from gateway.common.base.stamp import REQUEST
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.core.memory import UTC_OFFSET_MS
from tests.support.core.pressure_rig import collect, offline, payload
from tests.support.sparkplug.memory_plant import envelope
from tests.unit.gateway.broker.core.known_state import bare_core, persistent_session, stored_segment


@pytest.mark.parametrize(("filter", "priorities"), [("rare", []), ("rare", [("rare", 9)]), ("$share/g/rare", [])])
def test_rewritten_message_keeps_its_time_and_its_delivery_options(filter, priorities):
    b = broker(store_bytes_max=200_000, mqueue_priorities=priorities)
    b.era = "boot 1"
    b.crash()
    offline(b, "busy", "bulk")
    slow = connect(b, "slow")
    slow.subscribe(filter, qos=2, identifier=7)
    slow.drop()
    plc, arrived = connect(b, "plc"), str(b.now + UTC_OFFSET_MS)
    for number in range(3):
        plc.buffer_publish("bulk", payload(number, 40_000), 1)
        plc.buffer_publish("rare", b"%d" % number, 2)
    plc.flush()
    collect(b, "busy")
    b.advance(4000)
    assert b.store.used_bytes() < 1000 and 0 < core_of(b).quota.log_bytes < 1000
    b.crash()
    got = connect(b, "slow", user_property=[REQUEST]).take_all()
    assert [
        (int(one.payload), one.qos, one.props["subscription_identifier"], envelope(one)["forebay-received"])
        for one in got
    ] == [(number, 2, [7], arrived) for number in range(3)]


def test_rounds_take_a_limited_size_and_wait_for_a_session_that_counts_its_prior_messages():
    core = bare_core(store_bytes_max=10_000)
    core.quota.compaction_candidates = {id: stored_segment(core, id) for id in (1, 2, 3)}
    queue = persistent_session(core).backlog
    prior_messages.prepare(core, queue, 40, [], None)
    for counting, ids in ((True, []), (False, [1, 2]), (False, [3])):
        queue.prior_messages.counting = counting
        assert [segment.id for segment in candidates(core, 2000)] == ids
