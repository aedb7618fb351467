"""The options of the resend that is offered for some gaps."""

from collections.abc import Sequence

from gateway.common.status.report import GapRow
from gateway.common.util.safe_csv import utc_text


def resend_period(gaps: Sequence[GapRow], is_open_ended: bool = False) -> str:
    """A period that is longer than the gaps can give a destination duplicates."""
    since = f"--since {utc_text(min(gap['from'] for gap in gaps))}"
    return since if is_open_ended else f"{since} --until {utc_text(max(gap['to'] for gap in gaps))}"
