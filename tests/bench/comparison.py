"""Measure the installed build, a release and a peer in turns, and judge their figures.

A goal only informs, since it depends on the machine. The verdict comes from the release, which runs on the same machine
in the same minutes.
"""

import statistics
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

OWN, RELEASE, PEER = "Forebay", "release", "peer"
WORSE_MAX: Final = 1.25  # over the release
DOUBT_ROUNDS: Final = 4  # further rounds for a benchmark that seems worse than that

Values = Mapping[str, float]  # of one contestant in one round, by the figures' keys
Round = Mapping[str, Values]  # by contestant
Builds = Mapping[str, Path]  # OWN and RELEASE, in the order of this round


class Figure(NamedTuple):
    key: str
    text: str
    goal: float | None = None
    goal_over: str | None = None  # PEER or RELEASE, if the goal is a ratio
    is_rate: bool = False  # higher is better
    noise: float = 0  # a smaller value counts as this much, since two runs of one build can differ so far


class Benchmark(NamedTuple):
    name: str
    play: Callable[[Builds], Round]  # raises if a result is wrong
    figures: Sequence[Figure]
    peer: str = ""
    rounds: int = 3


def in_turns(gateway: Callable[[Path], Values], peer: Callable[[], Values] | None = None) -> Callable[[Builds], Round]:
    """Return a round in which one contestant runs after the other."""

    def play(builds: Builds) -> Round:
        found = {name: gateway(build) for name, build in builds.items()}
        if peer is not None:
            found[PEER] = peer()
        return found

    return play


class Result(NamedTuple):
    """One figure in all rounds."""

    benchmark: Benchmark
    figure: Figure
    rounds: Sequence[Round]

    def values_of(self, contestant: str) -> list[float]:
        key = self.figure.key
        return [one[contestant][key] for one in self.rounds if key in one.get(contestant, {})]

    def median(self, contestant: str) -> float | None:
        values = self.values_of(contestant)
        return statistics.median(values) if values else None

    def over(self, contestant: str, noise: float = 0) -> float | None:
        """Return the median of the rounds' ratios, since the machine's speed changes less within a round."""
        pairs = zip(self.values_of(OWN), self.values_of(contestant), strict=False)
        ratios = [max(own, noise) / max(other, noise) for own, other in pairs if max(other, noise)]
        return statistics.median(ratios) if ratios else None

    def is_worse_than_release(self) -> bool:
        ratio = self.over(RELEASE, self.figure.noise)
        if ratio is None:
            return False
        return ratio < 1 / WORSE_MAX if self.figure.is_rate else ratio > WORSE_MAX

    def meets_goal(self) -> bool | None:
        """Return None without a goal, or without the contestant that the goal refers to."""
        goal, other = self.figure.goal, self.figure.goal_over
        found = self.over(other) if other else self.median(OWN)
        if goal is None or found is None:
            return None
        return found >= goal if self.figure.is_rate else found <= goal


def compare(benchmark: Benchmark, builds: Builds, rounds: int | None = None) -> list[Result]:
    played: list[Round] = []
    results = [Result(benchmark, figure, played) for figure in benchmark.figures]

    def play_round() -> None:
        print(f"  {benchmark.name}, round {len(played) + 1}", file=sys.stderr, flush=True)
        is_reversed = len(played) % 2 == 1
        played.append(benchmark.play(dict(reversed(list(builds.items()))) if is_reversed else builds))

    for _ in range(rounds or benchmark.rounds):
        play_round()
    for _ in range(DOUBT_ROUNDS // 2):  # in pairs, so that each build goes first as often
        if any(result.is_worse_than_release() for result in results):
            play_round()
            play_round()
    return results
