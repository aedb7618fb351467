"""The plant benchmark's figures and targets as Markdown, for the terminal and the documentation."""

import re
import textwrap
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import earned_per_s
from tests.bench.measuring import Figures
from tests.bench.plant.rows import BROKERS, INTERVAL, NATS, PI, ROWS, SPENT
from tests.bench.targets import paired
from tests.bench.workloads import FOREBAY, MOSQUITTO

UNITS: Final = {
    "rate": "messages/s",
    "cpu_us": "CPU µs per message",
    "written": "bytes written per message",
    "stored": "bytes stored per message",
    "day_gb": "GB written per day",
    "predicted": "predicted over measured writes",
    "delay_ms": "mean ms from device to collector",
    "drain": "messages/s out of a backlog",
}
# The manual shows only what has a peer beside it.
_COMPARED_ROWS: Final = tuple(row for row in ROWS if FOREBAY in row.brokers and MOSQUITTO in row.brokers)
_COMPARED_BROKERS: Final = (FOREBAY, PI, MOSQUITTO, NATS)
MARKED: Final = re.compile(r"(?<=<!-- bench -->\n).*?(?=<!-- /bench -->)", re.DOTALL)


def values(figures: Figures, row: str, broker: str, key: str) -> list[float]:
    return [run[key] for run in figures["runs"][row][broker]]


def value(figures: Figures, row: str, broker: str, key: str) -> float:
    return median(values(figures, row, broker, key))


def ratio(figures: Figures, row: str, key: str, broker: str, other: str) -> float:
    return paired(values(figures, row, broker, key), values(figures, row, other, key))


class Target(NamedTuple):
    text: str
    value: Callable[[Figures], float]  # KeyError: not measured
    bound: float | None  # None: the figure is only reported
    least: bool = False
    binding: bool = True  # otherwise it depends on the machine, and a miss does not fail the run
    in_table: bool = False  # the table of rows shows the figure

    def held(self, found: float) -> bool:
        return self.bound is None or (found >= self.bound if self.least else found <= self.bound)


def _limit(row: str, key: str, bound: float, *brokers: str) -> Target:
    text = f"{row}: {UNITS[key]}"
    return Target(text, lambda f: max(value(f, row, one, key) for one in brokers), bound, in_table=True)


def _prediction(row: str) -> Target:
    text = f"{row}: error of `forebay size`, %"
    return Target(text, lambda f: 100 * abs(value(f, row, PI, "predicted") - 1), 25)


def _versus(row: str, key: str, other: str, bound: float | None) -> Target:
    text = f"{row}: {'rate' if key == 'rate' else 'CPU'} over {other}"
    return Target(text, lambda f: ratio(f, row, key, FOREBAY, other), bound, key == "rate", False)


TARGETS: Final = (
    _limit("spb", "written", 100, FOREBAY, PI),
    _limit("spb-declared", "written", 350, FOREBAY),  # its history stores each message once, as spb-away does
    _limit("spb-slow", "day_gb", 0.5, PI),
    _limit("qos0-batch", "day_gb", earned_per_s(board(PI)) * 86_400 / 1e9, PI),  # the wear allowance
    _prediction("qos0-batch"),
    _prediction("spb-batch"),
    _limit("spb-away", "stored", 350, FOREBAY, PI),
    _limit("spb-away", "written", 1259, FOREBAY, PI),
    _limit("retained", "written", 600, SPENT),
    _limit("away-1", "written", 5500, FOREBAY),
    _limit("retained-1", "written", 5500, FOREBAY),
    _limit("retained-100", "day_gb", 1, INTERVAL),
    Target("away-1: rate on pi-4 over no board", lambda f: ratio(f, "away-1", "rate", PI, FOREBAY), 0.8, True),
    _versus("json", "cpu_us", MOSQUITTO, 1.15),
    _versus("spb", "cpu_us", MOSQUITTO, 1.25),
    _versus("spb-declared", "cpu_us", MOSQUITTO, 1.45),
    _versus("away-1", "rate", NATS, None),
    _versus("away-50", "rate", NATS, 13),
    Target("idle: RSS, MB", lambda f: f["idle"], None),
    Target("logins: CPU s for 1,000 after a restart", lambda f: f["logins"], 5),
    Target("status: CPU s of `forebay status`", lambda f: f["status"], None),
)


def verdicts(figures: Figures) -> Iterator[tuple[Target, float]]:
    """Yield the targets that were measured, with their values."""
    for target in TARGETS:
        try:
            yield target, target.value(figures)
        except KeyError:
            continue


def passes(figures: Figures) -> bool:
    return not figures["interpreted"] and all(one.held(found) for one, found in verdicts(figures) if one.binding)


def number(found: float) -> str:
    return f"{found:,.0f}" if found >= 100 else f"{found:.3g}" if found >= 10 else f"{round(found, 2):g}"


def judged(figures: Figures) -> str:
    """Return the table of targets, for the terminal."""
    lines = ["| Figure | Result | Target | |", "|---|--:|--:|---|"]
    for target, found in verdicts(figures):
        if target.bound is None:
            lines.append(f"| {target.text} | {number(found)} | | |")
            continue
        bound = f"{'≥' if target.least else '≤'} {number(target.bound)}"
        lines.append(f"| {target.text} | {number(found)} | {bound} | {'met' if target.held(found) else 'missed'} |")
    return "\n".join(lines) + "\n"


def markdown(figures: Figures, brokers: Sequence[str] = BROKERS) -> str:
    """Return the results, without targets."""
    lines = [textwrap.fill(figures["title"], 130), "", "| Figure | Result |", "|---|--:|"]
    lines += [f"| {target.text} | {number(found)} |" for target, found in verdicts(figures) if not target.in_table]
    lines += ["", f"| Row | Figure | {' | '.join(brokers)} |", "|---|---|" + "--:|" * len(brokers)]
    for row in ROWS:
        runs = figures["runs"].get(row.name, {})
        for key in row.shown if runs else ():
            cells = [number(value(figures, row.name, one, key)) if one in runs else "" for one in brokers]
            lines.append(f"| {row.name} | {UNITS[key]} | {' | '.join(cells)} |")
    if "sync" in figures:
        lines += ["", f"A bare write and `fdatasync` ran {number(figures['sync'])} times a second on this disk."]
    return "\n".join(lines) + "\n"


def comparison(figures: Figures) -> str:
    """Return the results for the manual."""
    names = [row.name for row in _COMPARED_ROWS]
    runs = {name: found for name, found in figures["runs"].items() if name in names}
    return markdown({**figures, "runs": runs}, _COMPARED_BROKERS)


def update_docs(figures: Figures, repository: Path) -> None:
    """Replace the text between the bench markers of the benchmark page."""
    page = repository / "docs/reference/benchmarks.md"
    before, after = MARKED.split(page.read_text())
    page.write_text(before + comparison(figures) + after)
