"""The last hour of a few figures, and their charts as the points of SVG lines."""

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from gateway.common.status.broker import Report
from gateway.common.util.units import figure, span
from gateway.manage.delivery import queued
from gateway.web.views.rates import Rates

POINTS: Final = 240
STEP_S: Final = 1.0
STEP_S_MAX: Final = 15.0  # of 240 points that is an hour
SERIES_MAX: Final = 400
WIDTH: Final = 240  # of a chart
HEIGHT: Final = 40


@final
class Series:
    """A time series that starts at one point per second and halves its resolution when full."""

    def __init__(self) -> None:
        self.step_s = STEP_S
        self.points: deque[float] = deque(maxlen=POINTS)
        self._begun = -1.0  # of the last point

    def add(self, value: float, at: float) -> None:
        """Add a value at monotonic time ``at`` (seconds). Each step keeps its maximum."""
        if self._begun >= 0 and at < self._begun + self.step_s:
            self.points[-1] = max(self.points[-1], value)
            return
        if len(self.points) == POINTS and self.step_s < STEP_S_MAX:
            both = list(self.points)
            self.points = deque((max(pair) for pair in zip(both[::2], both[1::2], strict=True)), maxlen=POINTS)
            self._begun -= self.step_s
            self.step_s = min(2 * self.step_s, STEP_S_MAX)
        passed = 1 if self._begun < 0 else int((at - self._begun) / self.step_s)
        for _ in range(min(passed, POINTS) - 1):  # nobody asked in between
            self.points.append(self.points[-1])
        self._begun = at if self._begun < 0 else self._begun + passed * self.step_s
        self.points.append(value)


class _Sample(NamedTuple):
    at: float
    pid: int  # of the broker
    totals: dict[str, int]


@final
class RecentFigures:
    """Tracks broker-wide rates and per-session queue lengths."""

    def __init__(self) -> None:
        self.rates: dict[str, float] = {}  # per second, between the last two reports
        self.averages: dict[str, float] = {}  # per second, over the same time as those of a source or a destination
        self.series: dict[str, Series] = {}
        self.sessions: dict[str, Series] = {}
        self._last: _Sample | None = None
        self._window = Rates()

    def take(self, report: Report, at: float) -> None:
        """Record a report at monotonic time ``at`` (seconds)."""
        totals = _totals(report)
        last, self._last = self._last, _Sample(at, report["pid"], totals)
        if last is None or last.pid != report["pid"] or at <= last.at:
            self.rates = dict.fromkeys(totals, 0.0)
            self._window = Rates()
        else:
            self.rates = {name: (value - last.totals[name]) / (at - last.at) for name, value in totals.items()}
        self.averages = self._window.take(totals, at)
        queue = float(queued.in_gateway(report["status"]))
        known_rates = {} if last is None else self.rates  # a chart that began at 0 would show an outage
        for name, value in {**known_rates, "queue": queue}.items():
            self.series.setdefault(name, Series()).add(value, at)
        for row in report["sessions"]:
            name = row["client_id"]
            if name in self.sessions or len(self.sessions) < SERIES_MAX:
                self.sessions.setdefault(name, Series()).add(queued.in_session(row), at)
        if len(self.sessions) >= SERIES_MAX:
            here = {row["client_id"] for row in report["sessions"]}
            self.sessions = {name: series for name, series in self.sessions.items() if name in here}


def _totals(report: Report) -> dict[str, int]:
    counters, status = report["status"]["counters"], report["status"]
    return {
        "in": sum(counters[f"received_qos{qos}"] for qos in range(3)),
        "out": sum(counters[f"sent_qos{qos}"] for qos in range(3)),
        "delivered": counters["sent_qos0"] + counters["puback_received"] + counters["pubcomp_received"],
        "in_bytes": sum(counters[f"received_bytes_qos{qos}"] for qos in range(3)),
        "out_bytes": sum(counters[f"sent_bytes_qos{qos}"] for qos in range(3)),
        "dropped": sum(status["drops"].values()),
        "written": status["store"]["bytes_written"],
    }


class Chart(NamedTuple):
    """Points for ``polyline`` and ``polygon`` in a box of WIDTH x HEIGHT, the highest value, and the time covered."""

    line: str
    area: str
    top: float
    covers: str

    @property
    def box(self) -> str:
        return f"0 0 {WIDTH} {HEIGHT}"

    @property
    def top_label(self) -> str:
        """The value at the top of the vertical axis, which for a flat line at 0 is 1."""
        return f"{self.top or 1:,.0f}" if self.top >= 10 else figure(self.top or 1, 2)


EMPTY: Final = Chart("", "", 0.0, "")


def chart(series: Series | None, most: int = 120) -> Chart:
    """Plot at most ``most`` points, newest on the right."""
    if series is None or not series.points:
        return EMPTY
    values = peaks(list(series.points), most)
    top = max(values)
    scale = (HEIGHT - 4) / top if top > 0 else 0.0
    step = WIDTH / max(len(values) - 1, 1)
    points = [f"{number * step:.0f},{HEIGHT - 2 - value * scale:.0f}" for number, value in enumerate(values)]
    if len(points) == 1:
        points.append(f"{WIDTH},{points[0].partition(',')[2]}")
    line = " ".join(points)
    return Chart(line, f"0,{HEIGHT} {line} {WIDTH},{HEIGHT}", top, span(len(series.points) * series.step_s * 1000))


def peaks(values: Sequence[float], most: int) -> list[float]:
    """Downsample to at most ``most`` values, keeping each interval's maximum."""
    if len(values) <= most:
        return list(values)
    return [max(values[n * len(values) // most : (n + 1) * len(values) // most]) for n in range(most)]
