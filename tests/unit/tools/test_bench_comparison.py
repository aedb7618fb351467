"""When ``make bench`` passes, and what it prints."""

from pathlib import Path

import pytest

from tests.bench import run, tables
from tests.bench.comparison import DOUBT_ROUNDS, OWN, PEER, RELEASE, Benchmark, Figure, Result, compare, in_turns

BUILDS = {OWN: Path("own"), RELEASE: Path("release")}
CPU = Figure("value", "CPU s", 0.5, PEER)
RATE = Figure("value", "Messages/s", is_rate=True)


def scripted(figure, own, release=100, peer=50):
    """Return a benchmark in which the installed build gets these values in turn, and then the last value again."""
    values = iter(own)

    def gateway(build):
        return {"value": next(values, own[-1]) if build == BUILDS[OWN] else release}

    return Benchmark("load", in_turns(gateway, lambda: {"value": peer}), [figure], "mosquitto", rounds=1)


def faults_of(*benchmarks):
    return run.run_all(benchmarks, BUILDS, "0.9.0", None)[1]


def test_a_missed_goal_is_printed_beside_the_release_and_the_peer_and_does_not_fail(capsys):
    assert faults_of(scripted(CPU, [120])) == []
    assert " ".join(capsys.readouterr().out.split()) == (
        "load Forebay 0.9.0 ratio mosquitto ratio goal CPU s 120 100 1.2 50 2.4 at most 0.5 of the peer: missed"
    )


@pytest.mark.parametrize(("figure", "fine", "worse"), [(CPU, 124, 126), (RATE, 81, 79)])
def test_a_figure_fails_if_it_is_over_a_quarter_worse_than_the_release(figure, fine, worse):
    assert faults_of(scripted(figure, [fine])) == []
    assert faults_of(scripted(figure, [worse])) == [f"load: {figure.text}: over 25% worse than 0.9.0"]


def test_one_disturbed_round_is_outvoted_and_a_lasting_doubt_gets_a_limited_number_of_rounds():
    [disturbed] = compare(scripted(CPU, [200, 100]), BUILDS)
    assert (len(disturbed.rounds), disturbed.is_worse_than_release()) == (3, False)
    [slow] = compare(scripted(CPU, [200]), BUILDS)
    assert (len(slow.rounds), slow.is_worse_than_release()) == (1 + DOUBT_ROUNDS, True)


def test_values_below_the_noise_count_as_equal():
    wait = Figure("value", "Wait, ms", noise=50)
    assert faults_of(scripted(wait, [40], release=0)) == []
    assert faults_of(scripted(wait, [70], release=0)) != []


def test_a_wrong_result_fails_the_run_and_the_later_benchmarks_still_run():
    def loses_rows(_builds):
        raise AssertionError("3 rows are missing")

    results, faults = run.run_all([Benchmark("lossy", loses_rows, [CPU]), scripted(CPU, [100])], BUILDS, "0.9.0", None)
    assert (len(results), faults) == (1, ["lossy: AssertionError: 3 rows are missing"])


def test_each_usual_figure_gets_one_row_of_the_page(monkeypatch):
    monkeypatch.setattr(run, "title", lambda: "A run.")
    results = [
        Result(benchmark, figure, [{OWN: {figure.key: 4321}}])
        for benchmark in run.USUAL
        for figure in benchmark.figures
    ]
    assert run.page_with(results, run.PAGE.read_text()).count(f"| {tables.number(4321)} |") == len(results)


@pytest.mark.parametrize("words", [[], ["tables"], ["no_such"]])
def test_module_that_is_not_a_benchmark_is_refused(words, capsys):
    with pytest.raises(SystemExit, match="2"):
        run.main(["--module", *words])
    assert "--module: expected one of arrival_time, " in capsys.readouterr().err
