"""Learn the usual pause between a source's readings, and whether it repeats values that have not changed."""

from typing import Final, final

from mypy_extensions import i64

SCAN_MS: Final = 500  # readings that follow each other more closely count as one
_EQUAL_PAUSES: Final = 3  # in a row make a pace
_TRUST_PROVEN: Final = 6  # each pause that keeps the pace adds 1; less may be chance
_TRUST_MAX: Final = 10
_TRUST_LOST: Final = 3  # by any other pause
_HEARTBEATS: Final = 2  # messages that come again unchanged show a heartbeat
_JITTER_MS: Final = 300


def _is_alike(pause: i64, usual: i64) -> bool:
    return usual > 0 and abs(pause - usual) <= usual * 3 // 10 + _JITTER_MS


@final
class Rhythm:
    """Times are those of the readings, in UTC ms."""

    def __init__(self, pause: i64 = 0, repeats: bool = False) -> None:
        self.pause = pause  # 0 = it has no pace
        self.repeats = repeats  # so it does not send only changes
        self.scanned_at: i64 = 0
        self.last_reading: object = None  # of that time
        self._trust: i64 = _TRUST_MAX if pause else 0
        self._heartbeat: i64 = 0  # about the longest recent pause before an unchanged message
        self._heartbeats: i64 = 0
        self._last_pause: i64 = 0
        self._equal_pauses: i64 = 0

    def sure_pause(self) -> i64:
        """Return the pause if it cannot be chance, or 0."""
        return self.pause if self._trust >= _TRUST_PROVEN or self._heartbeats >= _HEARTBEATS else 0

    def is_proven(self) -> bool:
        return self.repeats and self.sure_pause() > 0

    def longest_pause(self) -> i64:
        """Return after how long the source seems to send again even without a change, or 0."""
        if self._heartbeats >= _HEARTBEATS:
            return max(self._heartbeat, self.pause)
        return self.pause if self.repeats else 0

    def note_content(self, is_unchanged: bool) -> None:
        """Take the reading that ``learn`` has just got, if its connection has brought the one before too."""
        if self._last_pause > 3 * self._heartbeat:  # that was no heartbeat, or this is an outage
            self._heartbeat = self._heartbeats = 0
        if is_unchanged:
            self._heartbeat = max(self._last_pause, self._heartbeat * 7 // 8)
            self._heartbeats = min(self._heartbeats + 1, _HEARTBEATS)

    def learn(self, time: i64) -> bool:
        """Take the time of the next reading, and tell whether it has kept the pace."""
        pause = time - self.scanned_at
        if 0 <= pause < SCAN_MS:
            return False
        self._equal_pauses = self._equal_pauses + 1 if _is_alike(pause, self._last_pause) else 1
        self.scanned_at, self._last_pause = time, pause
        is_on_time = _is_alike(pause, self.pause)
        if is_on_time:
            self._trust = min(self._trust + 1, _TRUST_MAX)
        elif self._equal_pauses >= _EQUAL_PAUSES:
            self.pause, self._trust, is_on_time = pause, 1, True
        elif self._trust > _TRUST_LOST:
            self._trust -= _TRUST_LOST
        else:
            self.pause = 0
        return is_on_time
