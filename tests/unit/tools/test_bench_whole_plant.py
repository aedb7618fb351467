"""The arithmetic of the whole-plant benchmark, and the delay of the slow disk."""

import math
import platform
import subprocess
import sys

import pytest

from tests.bench.goals import Goal
from tests.bench.plant_site import count
from tests.bench.plant_site.clients import Span
from tests.bench.plant_site.count import Totals
from tests.bench.plant_site.figures import CatchUp, longest_puback_ms
from tests.bench.slow_disk import SlowDisk

pytestmark = pytest.mark.no_fork

GAP = {"source": "Plant/node1", "from": 50_000, "to": 60_000}


@pytest.mark.parametrize(
    ("utc_ms", "found", "outcomes"),
    [
        (1000, Totals(20, 100.00001), {count.STORED: 20}),
        (1000, Totals(19, 95), {count.STORED: 19, count.MISSING: 1}),
        (1000, Totals(20, 101), {count.WRONG: 20}),
        (55_000, Totals(), {count.STORED: 0, count.IN_GAP: 20}),
        (55_000, Totals(40, 200), {count.STORED: 20, count.SURPLUS: 20}),
    ],
)
def test_a_gap_excuses_only_the_missing_values_of_its_time(utc_ms, found, outcomes):
    findings = count.compare("node1", {utc_ms: Totals(20, 100)}, {utc_ms: found}, [GAP])
    assert {finding.outcome: finding.values for finding in findings} == outcomes


def test_a_long_count_looks_closely_at_each_window_that_differs():
    expected = dict.fromkeys(range(0, 60_000, 500), Totals(20, 100))
    same = Totals(400, 2000.00005)
    found = {0: same, 10_000: Totals(399, 2000), 30_000: same, 40_000: Totals(400, 2000.001), 50_000: same}
    spans = count.differing_windows(expected, found | {70_000: Totals(1, 0)})
    assert spans == [range(10_000, 30_000), range(40_000, 50_000), range(70_000, 80_000)]


def test_a_gap_concerns_only_its_source():
    gaps = [GAP | {"source": source} for source in ("#", "Plant/#", "Plant/node1", "Plant/node10", "Other/#")]
    assert count.concerning(gaps, "Plant/node1") == gaps[:3]


def test_only_the_syncs_during_a_puback_are_taken_from_its_time():
    pubacks = [Span(1, 2), Span(5, 5.25)]
    assert longest_puback_ms(pubacks, [Span(0, 1.25), Span(1.125, 1.5), Span(3, 4)]) == 500
    assert longest_puback_ms(pubacks, [Span(0, 3)]) == 250


@pytest.mark.parametrize(
    ("backlogs", "share"), [((900, 1000, 5), 0.5), ((900, 1000, 750), 1), ((900, 1000, 1100), math.inf)]
)
def test_a_catch_up_that_is_not_done_is_extrapolated(backlogs, share):
    catch_up = CatchUp("output", outage_s=60, enough=10)
    for passed_s, backlog in zip((10, 20, 30), backlogs, strict=True):
        catch_up.note(passed_s, backlog)
    assert catch_up.share() == share


def test_a_figure_that_was_not_measured_misses_its_target():
    assert not Goal("growth", math.nan, most=2).is_met()


@pytest.mark.needs("cc")
def test_the_slow_disk_takes_each_sync_and_no_write(tmp_path):
    if tuple(map(int, platform.release().split(".")[:2])) < (5, 19):
        pytest.skip("needs Linux 5.19")
    disk = SlowDisk(tmp_path, 1)
    code = "import os; file = os.open('file', os.O_CREAT | os.O_WRONLY); os.write(file, b'x'); "
    code += "os.fsync(file); os.fdatasync(file)"
    subprocess.run([*disk.launcher, sys.executable, "-S", "-c", code], cwd=tmp_path, check=True)
    assert disk.syncs() == 2
