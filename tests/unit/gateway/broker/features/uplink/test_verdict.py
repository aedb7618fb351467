"""The evidence that makes a failing message a poison message."""

import pytest

from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import CLOSED, PERMANENT, SILENT, TEMPORARY, THROTTLED, UplinkProgress
from gateway.broker.features.uplink.verdict import (
    is_backpressure,
    is_poison,
    is_poison_tail,
    kind_of_ack,
    kind_of_disconnect,
)
from tests.support.uplink.uplink_rig import login
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import suspect_of


def among(count, suspect, **fields):
    others = {offset: suspect_of(offset, b"new") for offset in range(2, count + 1)}
    return changed(UplinkProgress(), suspects={1: suspect, **others}, **fields)


@pytest.mark.parametrize(
    ("codes", "of_ack", "of_disconnect"),
    [
        ((0x89, 0x93, 0x96, 0x97), THROTTLED, THROTTLED),
        ((0x80, 0x83, 0x91), TEMPORARY, CLOSED),
        ((0x90, 0x95, 0x99, 0x9A), PERMANENT, PERMANENT),
        ((0x87,), PERMANENT, CLOSED),
    ],
)
def test_reason_codes_are_classified(codes, of_ack, of_disconnect):
    assert {(kind_of_ack(code), kind_of_disconnect(code)) for code in codes} == {(of_ack, of_disconnect)}


@pytest.mark.parametrize(
    ("kind", "suspects", "extra", "needed"),
    [(PERMANENT, 9, 3, 1), (CLOSED, 1, 0, 5), (CLOSED, 3, 0, 7), (CLOSED, 9, 3, 12), (SILENT, 1, 0, 2)],
)
def test_more_proofs_are_needed_on_an_unreliable_link(kind, suspects, extra, needed):
    for proofs in (needed - 1, needed):
        suspect = suspect_of(kind=kind, proofs=proofs, failures=99)
        assert is_poison(among(suspects, suspect, extra_proofs=extra), suspect, True, True) == (proofs == needed)


@pytest.mark.parametrize(("kind", "proofs", "needed"), [(PERMANENT, 0, 3), (CLOSED, 1, 8), (TEMPORARY, 1, 7)])
def test_last_message_gets_all_its_attempts(kind, proofs, needed):
    for failures in (needed - 1, needed):
        suspect = suspect_of(kind=kind, proofs=proofs, failures=failures)
        assert is_poison(among(1, suspect, extra_proofs=2), suspect, False, False) == (failures == needed)


@pytest.mark.parametrize(
    ("count", "message", "link", "expected"),
    [
        (1, {}, {}, True),
        (1, {"kind": CLOSED}, {}, False),
        (1, {}, {"accepted": 0}, False),
        (1, {}, {"rejecting": True}, False),
        (1, {}, {"dead_lettered_in_a_row": 1}, False),
        (2, {}, {}, False),
        (2, {"size": 400}, {}, False),
        (2, {"size": 500}, {}, True),
        (2, {"size": 250, "why": "0x95"}, {}, True),
        (2, {"size": 150, "why": "0x95"}, {}, False),
        (2, {"why": "0x95"}, {"largest_accepted": 0}, False),
        (16, {"topic": b"new"}, {}, True),
        (16, {"topic": b"new"}, {"dead_lettered_in_a_row": 1}, False),
        (2, {"topic": b"new"}, {"accepted": 49}, False),
        (2, {"topic": b"new"}, {"accepted_topics": set(range(25))}, False),
    ],
)
def test_end_of_the_queue_is_poison_only_if_it_differs_from_what_was_accepted(count, message, link, expected):
    suspect = suspect_of(**{"kind": PERMANENT, "why": "0x87", **message})
    progress = among(count, suspect, accepted=50, largest_accepted=100, accepted_topics={hash(b"t")})
    assert is_poison_tail(changed(progress, **link), suspect) == expected


def test_only_a_gateways_quota_for_queued_messages_is_backpressure():
    remote = Remote(login(), [], "g1", 8)
    suspects = [suspect_of(kind=THROTTLED), suspect_of(kind=THROTTLED, retain=True), suspect_of(kind=PERMANENT)]
    assert not is_backpressure(remote, suspects[0])
    remote.is_gateway = True
    assert [is_backpressure(remote, suspect) for suspect in suspects] == [True, False, False]
