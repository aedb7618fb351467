"""Count the dropped messages that a destination still lacks.

A queue's counters only grow: they count a message at each refusal, and also after a resend has delivered it.
"""

from collections.abc import Mapping

from gateway.broker.report.period_records import PeriodRecords
from gateway.broker.report.query import Query
from gateway.manage.delivery.stored_report import read_stored
from gateway.manage.gateway import Gateway

type Lacking = Mapping[str, Mapping[str, int]]  # by the client id of a queue, and by the reason of the drop


def read_lacking(gateway: Gateway) -> Lacking:
    """Raises NoBrokerError and RefusedError."""
    return PeriodRecords(read_stored(gateway), Query(0)).lacking_by_cause()


def lasting_drops(client_id: str, drops: Mapping[str, int], lacking: Lacking) -> dict[str, int]:
    """Return a queue's counters without what has been made good. A reason of which the report knows nothing stays."""
    own = lacking.get(client_id, {})
    return {reason: min(count, own.get(reason, count)) for reason, count in drops.items()}
