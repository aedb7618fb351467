"""Store statistics."""

import os
from bisect import bisect_left
from typing import Final, final

# upper bounds in ms; the last bucket is open
BOUNDS_MS: Final[tuple[float, ...]] = (
    0.25,
    0.5,
    1.0,
    2.0,
    4.0,
    8.0,
    16.0,
    32.0,
    64.0,
    128.0,
    256.0,
    512.0,
    1024.0,
    4096.0,
)


@final
class CommitTimes:
    """A small histogram of commit times."""

    def __init__(self) -> None:
        self.counts = [0] * (len(BOUNDS_MS) + 1)
        self.max_ms = 0.0
        self.sum_ms = 0.0

    def add(self, ms: float) -> None:
        self.counts[bisect_left(BOUNDS_MS, ms)] += 1
        self.sum_ms += ms
        self.max_ms = max(self.max_ms, ms)

    def percentile(self, percent: int) -> float:
        """Return the upper bound in ms of the bucket that holds the percentile. For the last, unbounded bucket, return
        the longest time seen.
        """
        left = sum(self.counts) * percent / 100
        if not left:
            return 0.0
        for bound, count in zip(BOUNDS_MS, self.counts, strict=False):
            left -= count
            if left <= 0:
                return min(bound, self.max_ms)
        return self.max_ms


@final
class StoreStats:
    """A snapshot of the statistics. Sizes are file system bytes; times are ms."""

    def __init__(self) -> None:
        self.file_bytes = 0  # file sizes of the database, write-ahead log and journal together
        self.free_bytes = 0  # bytes of the file system that are available to this user
        self.reusable_bytes = 0  # of the database's free pages
        self.file_system = ""  # type of the data folder's file system, such as "ext4"
        self.old_copies: dict[str, int] = {}  # bytes of the damaged and replaced databases that were kept, by name
        self.start_damage: list[str] = []  # the first lines about what start-up found damaged or missing
        self.commits = 0
        self.failed_commits = 0
        self.last_error = ""  # why the last commit or checkpoint failed; empty once one went well
        self.max_commit_ms = 0.0
        self.p50_commit_ms = 0.0
        self.p99_commit_ms = 0.0
        self.commit_ms_counts: list[int] = []  # number of commits in each bucket of BOUNDS_MS
        self.commit_ms_sum = 0.0
        self.bytes_written = 0  # bytes written since the start, including checkpoints
        self.damaged = 0  # segments found corrupt since the start


@final
class WriteMeter:
    """Counts the bytes that one thread wrote to the file system, as the kernel reports them; 0 if the kernel does not
    count them.
    """

    def __init__(self) -> None:
        self.last = 0
        self._base = 0
        self._fd = -1

    def attach(self) -> None:
        """Measure the calling thread from now on."""
        try:
            self._fd = os.open("/proc/thread-self/io", os.O_RDONLY | os.O_CLOEXEC)
            self._base = self.read()
            self.last = 0
        except OSError:
            self._fd = -1

    def read(self) -> int:
        """Return the bytes written since ``attach``."""
        if self._fd >= 0:
            try:
                lines = os.pread(self._fd, 512, 0).splitlines()
            except OSError:
                return self.last
            for line in lines:
                if line.startswith(b"wchar:"):
                    self.last = int(line[6:]) - self._base
        return self.last

    def detach(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
