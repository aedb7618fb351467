"""The log lines of one uplink, and its last error."""

from typing import final

from gateway.common.util.log import Log


@final
class UplinkLog:
    def __init__(self, name: str, log: Log) -> None:
        self.last_error = ""
        self.last_cause = ""  # of that error
        self._subject = f"uplink {name}"
        self._log = log
        self._last_logged = ""  # the last error logged since it was connected

    def info(self, text: str) -> None:
        self._log.info(f"{self._subject}: {text}")

    def warn(self, text: str) -> None:
        self._log.warning(f"{self._subject}: {text}")

    def defect(self, error: Exception) -> None:
        self._log.defect(self._subject, error)

    def remember(self, text: str, cause: str) -> None:
        self.last_error, self.last_cause = text, cause

    def error(self, text: str, cause: str, lasting: bool = False) -> None:
        """Log an error unless it repeats the previous one. ``lasting``: an operator must fix the cause."""
        self.remember(text, cause)
        if text == self._last_logged:
            return
        self._last_logged = text
        if lasting:
            self.warn(text)
        else:
            self._log.noise(self._subject, f"{self._subject}: {text}")

    def connected(self) -> None:
        """Let the next error be logged, even if it is the same again."""
        self._last_logged = ""
