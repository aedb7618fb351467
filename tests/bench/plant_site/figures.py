"""Turn the phases of a run into a table of the processes, and into figures beside their targets."""

import itertools
import math
import statistics
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from tests.bench.goals import Goal
from tests.bench.plant_site.clients import SLOW_PUBACK_S, Span
from tests.bench.plant_site.site import Site
from tests.bench.plant_site.usage import BROKER, Sample, Use

STEADY, OUTAGE, CATCH_UP = KINDS = "steady", "outage", "catch-up"
GROWTH_PERCENT_MAX: Final = 2


class Phase(NamedTuple):
    kind: str
    span: Span
    backlog: float  # the longest at its end, in messages


@final
class CatchUp:
    """The backlog of a destination that has returned. It has caught up when that is below ``enough`` messages."""

    def __init__(self, destination: str, outage_s: float, enough: float) -> None:
        self.destination, self.outage_s, self._enough = destination, outage_s, enough
        self.is_done = False
        self.peak_s = self._latest_s = 0.0  # since the return
        self._peak = self._latest = 0.0

    def note(self, passed_s: float, backlog: float) -> None:
        if math.isfinite(backlog):
            self._latest_s, self._latest, self.is_done = passed_s, backlog, backlog < self._enough
            if backlog > self._peak:
                self.peak_s, self._peak = passed_s, backlog

    def share(self) -> float:
        """Return the time that it took, over that of the outage. If it is not done, that is extrapolated."""
        if self.is_done:
            return self._latest_s / self.outage_s
        if self._latest >= self._peak:
            return math.inf
        rate = (self._peak - self._latest) / (self._latest_s - self.peak_s)
        return (self._latest_s + self._latest / rate) / self.outage_s


def is_in(phases: Sequence[Phase], kind: str, at: float) -> bool:
    return any(phase.kind == kind and phase.span.began <= at <= phase.span.ended for phase in phases)


def uses_of(site: Site, phases: Sequence[Phase]) -> dict[str, Use]:
    steps = list(itertools.pairwise(site.sampler.samples))
    return {
        kind: site.sampler.use([step for step in steps if is_in(phases, kind, (step[0].at + step[1].at) / 2)])
        for kind in KINDS
    }


def process_table(uses: dict[str, Use]) -> str:
    def line(name: str, cells: Sequence[str]) -> str:
        return f"{name:<28}" + "".join(f"{cell:>10}" for cell in cells)

    def figures(use: Use, name: str | None) -> list[str]:
        if name is None:
            cores, rss, written = use.cores.total(), use.total_rss, use.written_per_s.total()
        else:
            cores, rss, written = use.cores[name], use.rss[name], use.written_per_s[name]
        return [f"{cores:.3f}", f"{rss / 1e6:.0f}", f"{written / 1e3:,.0f}"]

    names = dict.fromkeys([BROKER, *sorted(name for use in uses.values() for name in use.cores)])
    lines = [
        line("", [cell for kind in uses for cell in (kind, "", "")]),
        line("", ["cores", "RSS MB", "kB/s"] * len(uses)),
    ]
    lines += (
        line(name or "all", [cell for use in uses.values() for cell in figures(use, name)]) for name in (*names, None)
    )
    return "\n".join(lines)


def without_syncs(puback: Span, syncs: Sequence[Span]) -> float:
    """Return the seconds of a wait in which no sync ran. The syncs are sorted, and may overlap."""
    left, position = puback.ended - puback.began, puback.began
    for sync in syncs:
        if sync.began >= puback.ended:
            break
        if sync.ended > position:
            end = min(sync.ended, puback.ended)
            left -= end - max(sync.began, position)
            position = end
    return left


def longest_puback_ms(pubacks: Sequence[Span], syncs: Sequence[Span]) -> float:
    longest_s = SLOW_PUBACK_S  # quicker ones are not recorded
    for puback in sorted(pubacks, key=lambda span: span.began - span.ended):
        if puback.ended - puback.began <= longest_s:
            break
        longest_s = max(longest_s, without_syncs(puback, syncs))
    return 1000 * longest_s


def cost_goals(site: Site, phases: Sequence[Phase], uses: dict[str, Use], catch_ups: Sequence[CatchUp]) -> list[Goal]:
    steady = uses[STEADY]
    backlog_s = max(phase.backlog for phase in phases if phase.kind == STEADY) / site.messages_per_s
    goals = [
        Goal("Backlog, steady, s of traffic; with more, the CPU figures are too low", backlog_s, most=2),
        Goal("CPU of the broker, steady, cores", steady.cores[BROKER]),
        Goal("CPU of all processes, steady, cores", steady.cores.total()),
        Goal("Memory of all processes, peak RSS, MB", max(use.total_rss for use in uses.values()) / 1e6, most=400),
        Goal("  with shared pages counted once (PSS)", max(use.total_pss for use in uses.values()) / 1e6),
        Goal("Written, steady, GB a day", steady.written_per_s.total() * 86_400 / 1e9, most=10),
    ]
    syncs = sorted(site.slow_syncs())
    slow_pubacks = [puback for device in site.json_devices for puback in device.slow_pubacks]
    for kind in KINDS:
        pubacks = [puback for puback in slow_pubacks if is_in(phases, kind, puback.began)]
        goals.append(Goal(f"Longest PUBACK without the sync, {kind}, ms", longest_puback_ms(pubacks, syncs), most=500))
        goals.append(Goal("  with the sync", longest_puback_ms(pubacks, [])))
    for destination in site.queues:
        own = [catch_up for catch_up in catch_ups if catch_up.destination == destination]
        slowest = max(own, key=CatchUp.share)
        text = f"Catching up, {destination}, share of {slowest.outage_s:.0f} s of outage"
        goals.append(Goal(text if slowest.is_done else f"{text}, extrapolated", slowest.share()))
        goals.append(Goal("  s until its backlog began to shrink", slowest.peak_s))
    return goals


class Cost(NamedTuple):
    """The figures by which two builds are compared."""

    cores: float
    pss: int
    steady_private: int
    written_per_s: float
    output_catch_up: float


def cost_of(uses: dict[str, Use], catch_ups: Sequence[CatchUp]) -> Cost:
    return Cost(
        cores=uses[STEADY].cores.total(),
        pss=max(use.total_pss for use in uses.values()),
        steady_private=uses[STEADY].total_private,
        written_per_s=uses[STEADY].written_per_s.total(),
        output_catch_up=max(catch_up.share() for catch_up in catch_ups if catch_up.destination == "output"),
    )


def ratios(own: Cost, other: Cost, other_name: str) -> list[Goal]:
    return [
        Goal(f"CPU time over {other_name}", own.cores / other.cores),
        Goal(f"Memory (PSS) over {other_name}", own.pss / other.pss),
        Goal(f"Steady private memory, MB below {other_name}", (other.steady_private - own.steady_private) / 1e6),
        Goal(f"Steady writes over {other_name}", own.written_per_s / other.written_per_s),
        Goal(f"The output's time to catch up over {other_name}", own.output_catch_up / other.output_catch_up),
    ]


def growth_goals(site: Site, phases: Sequence[Phase]) -> list[Goal]:
    """Compare the median RSS in the steady phases of the last quarter of the run with that of the third quarter."""
    began, ended = phases[0].span.began, phases[-1].span.ended
    quarters: dict[int, list[Sample]] = {2: [], 3: []}
    for sample in site.sampler.samples:
        quarter = math.floor(4 * (sample.at - began) / (ended - began))
        if quarter in quarters and is_in(phases, STEADY, sample.at):
            quarters[quarter].append(sample)
    third, last = (_median_rss(site, samples) for samples in quarters.values())
    names = [name for name in third if name in last]  # one that has ended would hide the growth of the others
    before, after = (sum(sizes[name] for name in names) for sizes in (third, last))
    percent = 100 * (after / before - 1) if names else math.nan
    return [
        Goal("Growth of memory in the second half, %", percent, most=GROWTH_PERCENT_MAX),
        *(Goal(f"  {name}, from {third[name] / 1e6:.1f} MB to", last[name] / 1e6) for name in names),
    ]


def _median_rss(site: Site, samples: Sequence[Sample]) -> Counter[str]:
    """Short-lived processes have a median of 0, and are left out."""
    sizes = [{site.sampler.name(pid): reading.rss for pid, reading in sample.readings.items()} for sample in samples]
    names = sorted({name for by_name in sizes for name in by_name})
    return +Counter({name: statistics.median(by_name.get(name, 0) for by_name in sizes) for name in names})
