"""What the history gets of a message."""

from gateway.broker.core.model.history_record import HistoryRecord, has_original
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.record_format import RecordReader, read_message
from gateway.common.base.ingest_properties import EARLIER
from tests.unit.gateway.broker.core.known_state import START_UTC, assert_fields, dated_message


def test_history_keeps_the_provenance():
    message = dated_message(is_copy=True)
    message.set_provenance(Provenance(7, False, True, EARLIER, 5))
    stored = read_message(RecordReader(HistoryRecord(message, b"", b"", ()).message))
    assert_fields(stored.provenance, offset=7, retained=False, late=True, origin=EARLIER, since=5)
    assert_fields(stored, arrived_utc=START_UTC, props=b"")


def test_copy_of_a_qos_0_message_has_no_original():
    assert [has_original(dated_message(is_copy=True, qos=qos)) for qos in (0, 1, 2)] == [False, True, True]
