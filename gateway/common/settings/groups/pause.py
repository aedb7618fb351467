"""The planned pause of all machines (docs/change/machines.md). A source has the same two keys for its own pause."""

from datetime import UTC, datetime
from typing import Final, final

from gateway.common.settings.effects import Effect, is_set
from gateway.common.settings.entry import group, setting
from gateway.common.settings.kinds import Boolean, ValueKind, quoted

UNTIL: Final = "pause.until"
STOP_POLLING: Final = "pause.stop_polling"
STOPS_POLLING: Final = Effect("Nothing is read from PLCs during the pause, and that cannot be recovered later.", is_set)


def moment_text(utc_ms: int) -> str:
    return f"{datetime.fromtimestamp(utc_ms // 1000, UTC):%Y-%m-%dT%H:%M:%S}Z"


@final
class Moment(ValueKind):
    """A time, as UTC ms. The empty text is 0."""

    allowed = 'a time with its zone, such as 2027-08-16T04:00:00Z, or ""'

    def parse(self, value: object) -> int:
        if value == "":
            return 0
        moment = datetime.fromisoformat(value) if isinstance(value, str) else value
        if not isinstance(moment, datetime) or moment.tzinfo is None or not 1971 <= moment.year < 9999:
            raise ValueError
        return 1000 * int(moment.timestamp())

    def show(self, value: object) -> str:
        assert isinstance(value, int)
        return quoted(moment_text(value) if value else "")


@group("Pause")
class PauseSettings:
    pause_until: int = setting(UNTIL, Moment(), "", "All machines are paused until then; see forebay source pause.")
    pause_stop_polling: bool = setting(
        STOP_POLLING, Boolean(), False, "Read no PLC during that pause.", effect=STOPS_POLLING
    )
