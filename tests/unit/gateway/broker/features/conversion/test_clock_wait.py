"""Which messages would be dated by the gateway's clock."""

import pytest

from gateway.broker.core.model.message import PROVISIONAL, SYNCHRONISED, UNSYNCHRONISED, Message
from gateway.broker.core.model.session import Connection
from gateway.broker.features.conversion.clock_wait import is_undated, lacks_timestamps, must_await_clock
from gateway.broker.features.conversion.plain_values import LARGE_BYTES
from gateway.common.base.ingest_properties import ingest_flags
from gateway.common.base.stamp import NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS, Options, SourceOptions
from tests.support.core.core_rig import broker, core_of
from tests.support.sparkplug.memory_plant import T
from tests.support.sparkplug.spb_bytes import data
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import START, bare_core, dated_message


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (b'{"a": 1}', True),
        (b'{"a": 1, "timestamp": 1700000000000}', False),
        (b"{", True),
        (b'[{"bn": "a", "v": 1, "t": -5}]', True),
        (b'[{"bn": "a", "v": 1, "bt": 1700000000, "t": -5}]', False),
    ],
)
def test_only_a_receiver_of_values_uses_the_devices_own_time(body, expected):
    core, connection = core_of(broker()), Connection(None, "", 1000, 0)
    message = changed(Message(b"t", body, 1, False), arrived_utc=T)
    assert is_undated(core, connection, message)
    connection.set_stamping(with_values(NO_STAMP, DEFAULTS), False)
    assert is_undated(core, connection, message) == expected


def receiver_of_values():
    connection = Connection(None, "", 1000, 0)
    connection.set_stamping(with_values(NO_STAMP, DEFAULTS), False)
    return connection


@pytest.mark.parametrize(("state", "waits"), [(PROVISIONAL, True), (SYNCHRONISED, False), (UNSYNCHRONISED, False)])
def test_only_a_time_that_can_still_be_corrected_waits_for_the_clock(state, waits):
    core = core_of(broker())
    core.arrivals.unset.waits_until = START + 1000
    assert must_await_clock(core, receiver_of_values(), dated_message(clock_state=state, offset=1)) == waits


@pytest.mark.parametrize(("size", "expected"), [(LARGE_BYTES, False), (LARGE_BYTES + 1, True)])
def test_payload_that_is_too_large_to_read_at_once_counts_as_undated(size, expected):
    message = dated_message(payload=b'{"a": 1, "timestamp": 1700000000000}'.ljust(size))
    assert is_undated(bare_core(), receiver_of_values(), message) == expected


def test_sparkplug_is_undated_with_a_time_of_0_or_if_its_source_is_dated_by_arrival():
    core, receiver = bare_core(), receiver_of_values()
    zero, dated = (
        dated_message(
            topic=b"spBv1.0/g/NDATA/e",
            payload=data(1, time=time),
            ingest_flags=ingest_flags(1, 0, True),
            ingested_utc=T,
        )
        for time in (0, T)
    )
    assert (lacks_timestamps(core, receiver, zero), is_undated(core, receiver, dated)) == (True, False)
    core.limits.source_options = SourceOptions([("spBv1.0/g/#", Options(arrival_time=True))])
    assert is_undated(core, receiver, dated)
