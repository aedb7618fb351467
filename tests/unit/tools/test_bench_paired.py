"""The paired comparison of two builds. Its timings are not judged here."""

import random
import re
import subprocess
import sys

import pytest

from tests.bench import builds, paired
from tests.bench.intervals import Ratio, ratio_of

pytestmark = [pytest.mark.no_fork, pytest.mark.slow]


@pytest.mark.parametrize("pairs", [3, 12, 40])
def test_interval_covers_the_true_ratio_in_95_percent_of_comparisons(pairs):
    draw, covered = random.Random(1), 0
    for _ in range(1000):
        speeds = [draw.uniform(1, 3) for _ in range(pairs)]  # of the machine, which both of a pair share
        ours = [1.05 * speed * draw.lognormvariate(0, 0.03) for speed in speeds]
        theirs = [speed * draw.lognormvariate(0, 0.03) for speed in speeds]
        ratio = ratio_of(ours, theirs)
        covered += ratio.low <= 1.05 <= ratio.high
    assert 930 <= covered <= 970


def test_single_pair_proves_no_difference():
    assert not ratio_of([2], [1]).differs()


@pytest.mark.parametrize(
    ("figure", "ratio", "verdict"),
    [
        ("CPU per message", Ratio(1.05, 1.02, 1.08), "worse"),
        ("CPU per message", Ratio(0.95, 0.92, 0.98), "better"),
        ("rate", Ratio(1.05, 1.02, 1.08), "better"),
        ("rate", Ratio(0.95, 0.92, 0.98), "worse"),
        ("rate", Ratio(1.05, 0.99, 1.11), "no difference found"),
    ],
)
def test_verdict_needs_an_interval_without_1(figure, ratio, verdict):
    assert paired.Comparison("json", figure, ratio).verdict() == verdict


def test_planted_slowdown_wastes_its_share_of_cpu_time(tmp_path):
    work = "import time, sitecustomize as s\nwhile time.process_time() < 1: pass\nprint(s.wasted_s)"
    env = builds.slowdown_environment(tmp_path, 25)
    done = subprocess.run([sys.executable, "-c", work, "server.broker"], env=env, capture_output=True, check=True)
    assert float(done.stdout) == pytest.approx(0.2, abs=0.05)


def test_command_compares_two_running_brokers(capsys):
    paired.main(["installed", "--only", "away-1", "--starts", "2", "--rounds", "2", "--slow-down", "5"])
    assert re.findall(r"away-1: (.*) [\d.]+ \(", capsys.readouterr().out) == ["CPU per message", "rate"]


@pytest.mark.parametrize("words", ["no-such-revision", "installed --only logins", "installed --starts 1"])
def test_bad_arguments_are_refused(words, capsys):
    with pytest.raises(SystemExit):
        paired.main(words.split())
    assert "expected" in capsys.readouterr().err
