"""Choose the zone in which a CSV file has its times."""

from functools import partial

from gateway.common.errors import UsageError, reraised
from gateway.common.util.safe_csv import TimeText, utc_text, zoned_text
from gateway.common.util.times import zone_named


def times_in(zone: str) -> TimeText:
    """``zone`` is such as Europe/Berlin or UTC+01:00, or empty for UTC. Raises UsageError."""
    with reraised(ValueError, as_=UsageError):
        return partial(zoned_text, zone_named(zone)) if zone else utc_text
