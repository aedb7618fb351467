"""A recent message of each topic that is read as values, in which doctor looks for doubts and the alarms for faults."""

from typing import Final, NamedTuple, final

from gateway.common.base.value_options import Options
from gateway.values.recent import Message, Recent

SAMPLES_MAX: Final = 5000
SAMPLE_BYTES_MAX: Final = 131_072  # of a larger message, only whether it was readable is kept
ALL_BYTES_MAX: Final = 4_194_304
LATEST_BYTES_MAX: Final = 2048  # a larger message waits for the renewal
RENEW_MS: Final = 10_000
STALE_MS: Final = 3_600_000  # an older sample is no longer shown, and gives way to another topic


@final
class Sample:
    def __init__(self, payload: bytes, arrived: int, synchronised: bool, options: Options, taken: int) -> None:
        self.payload = payload
        self.arrived = arrived
        self.synchronised = synchronised
        self.options = options  # the destination's own
        self.taken = taken  # monotonic ms
        self.verdict: str | None = None  # in place of a large payload: why it is unreadable, or ""
        self.serial: int = 0  # counts the messages of its topic
        self.unreadable: int = 0  # messages in a row, up to this one
        self.offset: int = 0  # in the log, or 0
        self.hints: bytes = b""
        self.latest: Sample | None = None  # the last small message since


class Failure(NamedTuple):
    arrived: int
    error: str


@final
class Samples:
    def __init__(self) -> None:
        self.by_topic: dict[str, Sample] = {}  # the oldest first
        self.failures: dict[str, Failure] = {}  # by sampled topic: its last unreadable message, until that is taken
        self.suspects: set[str] = set()  # the topics in which the alarms have found a fault
        self.recent = Recent()  # of the sampled topics
        self._bytes: int = 0

    def offer(
        self,
        topic: str,
        payload: bytes,
        arrived: int,
        synchronised: bool,
        options: Options,
        now: int,
        error: str | None = None,
        offset: int = 0,
        hints: bytes = b"",
    ) -> None:
        """``error`` says why the message is unreadable. It is "" if it is readable, and None if that is not known.

        Each destination offers a message at its own pace, so its ``offset`` in the log tells whether it is new.
        """
        known = self.by_topic.get(topic)
        if error and known is not None:
            self.failures[topic] = Failure(arrived, error)
        size = len(topic) + len(payload)
        is_early = known is not None and now - known.taken < RENEW_MS
        is_large = size > SAMPLE_BYTES_MAX
        if (is_early and size > LATEST_BYTES_MAX) or (is_large and error is None):
            return
        if is_large:
            payload, size = b"", len(topic)
        sample = Sample(payload, arrived, synchronised, options, now)
        sample.verdict = error if is_large else None
        sample.unreadable = 1 if error else 0
        sample.offset = offset
        sample.hints = hints
        if known is not None:
            before = known if known.latest is None else known.latest
            if 0 < offset <= before.offset or (before.arrived == arrived and before.payload == payload):
                return
            sample.serial = before.serial + 1
            sample.unreadable = before.unreadable + 1 if error else 0
            if before.payload:
                self.recent.add(topic, Message(before.payload, before.arrived, before.synchronised))
            if is_early:
                known.latest = sample
                return
            self._remove(topic)
        while len(self.by_topic) >= SAMPLES_MAX or self._bytes + size > ALL_BYTES_MAX:
            oldest = next(iter(self.by_topic))
            if now - self.by_topic[oldest].taken < STALE_MS:
                self.recent.forget(topic)
                return
            self._remove(oldest)
            self.failures.pop(oldest, None)
            self.recent.forget(oldest)
        self.by_topic[topic] = sample
        self._bytes += size

    def _remove(self, topic: str) -> None:
        self._bytes -= len(topic) + len(self.by_topic.pop(topic).payload)
