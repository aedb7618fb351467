"""Test the benchmark's load generator against a real broker, and its results and targets."""

import io
import json
import re
from pathlib import Path

import pytest

from gateway.common.base.limits import Limits
from tests.bench import dressed, logins, micro_core, micro_sparkplug
from tests.bench.core_rig import Rig
from tests.bench.extended import applications, backlog, commits, replay, scale, sweep, uplinks
from tests.bench.extended.report import show
from tests.bench.extended.run import compare, main, summary
from tests.bench.extended.targets import TARGETS, paired, verdicts
from tests.bench.measuring import Bench
from tests.bench.workloads import FOREBAY, GROUPS, INTERPRETED, MOSQUITTO, ROWS, selected

pytestmark = [pytest.mark.no_fork, pytest.mark.slow]

RUN = {"seconds": 2.0, "messages": 1000, "total": 1200, "cpu_s": 0.01, "written": 5000, "rss": 4_000_000}


@pytest.fixture(scope="module")
def bench(tmp_path_factory: pytest.TempPathFactory) -> Bench:
    return Bench(tmp_path_factory.mktemp("bench"))


def test_benchmark_rows_have_unique_names_and_known_groups() -> None:
    assert len({row.name for row in ROWS}) == len(ROWS)
    assert {row.group for row in ROWS} == set(GROUPS)
    assert [row.name for row in selected("W8,W1")] == ["W1", "W8"]
    assert selected("") == ROWS


def test_results_are_medians_and_ratios_compare_paired_runs() -> None:
    slow = {**RUN, "messages": 100, "delivery_us": [1, 2, 3]}
    found = summary([{**RUN, "delivery_us": [5, 6, 7]}, slow, {**RUN, "delivery_us": [9, 9, 9]}])
    assert found["rate"] == 500
    assert found["written_each"] == 5
    assert found["cpu_s_per_million"] == pytest.approx(10)
    assert found["delivery_us"] == [5, 6, 7]
    assert paired([10, 100, 30], [5, 50, 10]) == 2


def test_target_is_reported_as_met_missed_or_not_measured() -> None:
    ours, theirs = summary([RUN]), summary([{**RUN, "messages": 100}])
    figures = {
        "title": "",
        "interpreted": [],
        "ceilings": {},
        "scale": {},
        "gil": {},
        "rows": {"W1": {MOSQUITTO: theirs, FOREBAY: ours}, "W8": {MOSQUITTO: theirs, FOREBAY: ours}},
    }
    assert [(target.text, value) for target, value in verdicts(figures)] == [
        ("W1 rate / mosquitto", 10),
        ("W8 rate / mosquitto", 10),
    ]
    out = io.StringIO()
    assert not show(figures, out)
    assert "MISSED W1 rate / mosquitto: 10.00 (>= 20)" in out.getvalue()
    assert "info   W8 rate / mosquitto: 10.00\n" in out.getvalue()
    assert show({**figures, "rows": {"W7": {MOSQUITTO: theirs, FOREBAY: ours}}}, out)
    assert "holds  W7 rate / mosquitto: 10.00 (>= 1)" in out.getvalue()
    assert {target.least for target in TARGETS} == {True, False}


@pytest.mark.parametrize("name", ["W1", "W4/20", "on/20x1", "off/20x20", "spb", "slow", "W6/0", "W6/kept"])
def test_every_kind_of_load_runs_against_the_broker(bench: Bench, name: str) -> None:
    (row,) = selected(name)
    found = bench.measure(FOREBAY, row, 150)
    assert found["messages"] > 0
    assert found["total"] >= found["messages"]
    assert ("delivery_us" in found) == ("rate" in row.load)
    assert ("puback_us" in found) == (name == "W6/kept")


def test_benchmark_load_passes_the_acl_when_optional_features_are_enabled(bench: Bench) -> None:
    (row,) = selected("W4/20")
    found = dressed.measure(bench, row, 1, 150)
    assert found["plain"] > 0 and found["dressed"] > 0
    assert found.keys() >= {"rate", "cpu", "page_cpu"}


def test_interpreted_benchmark_runs_an_uncompiled_broker(bench: Bench) -> None:
    with bench.serving(INTERPRETED, {}, 20) as broker:
        assert "(interpreted)" in broker.log()


def test_load_that_the_generator_refuses_raises_an_error(bench: Bench) -> None:
    (row,) = selected("W1")
    with pytest.raises(RuntimeError, match="W1 forebay: load: what is haste=1"):
        compare(bench, [row._replace(load={**row.load, "haste": 1})], [FOREBAY], 1, 100)


def test_queue_benchmark_measures_disk_use_restart_time_and_drain_rate(bench: Bench) -> None:
    found = scale.queued(bench, FOREBAY, 3000, 200)
    assert found["drain_rate"] > 0
    assert 200 < found["disk_each"] < 4000
    assert found["start_s"] > 0


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*found in sys.modules")
def test_backlog_benchmark_writes_a_store_that_the_broker_delivers(capsys) -> None:
    backlog.main([0.002])
    [queued] = re.findall(r"(\d+) messages .* first PUBACK after", capsys.readouterr().out)
    assert int(queued) > backlog.SAMPLE


def test_replay_benchmark_measures_a_sparkplug_backlog_replay(bench: Bench) -> None:
    found = replay.catch_up(bench, 3, nodes=5)
    assert found["backlog"] == 3000
    assert found["rate"] > 0
    assert found["peak_rss"] > 0


def test_uplink_benchmarks_measure_drain_rate_and_disk_writes(bench: Bench) -> None:
    found = {**uplinks.drain(bench, 3000), **uplinks.disk(bench, 1000)}
    assert found["uplink"] > 0
    assert found["local"] > 0
    assert found["written_1"] > 0
    assert found["written_3"] > 0


def test_application_benchmarks_measure_reading_and_draining_a_stream(bench: Bench) -> None:
    found = applications.readers(bench, 2000, 1000)
    assert all(found[f"{where}_{number}"] > 0 for where in ("away", "here") for number in applications.READERS)
    drained = applications.drain(bench, 3000, 300, 1)
    paced = drained["paced"]
    assert drained["rate"] > 0 and paced["rate"] > 0 and paced["pace"] > 0
    for live in (drained["before"], drained["beside"], paced["before"], paced["beside"]):
        assert live["delivery_us"][1] >= live["transit_us"][1] >= live["transit_us"][0] > 0
    assert applications.harm({**paced, "rate": paced["pace"] / 2}) == float("inf")


def test_commit_benchmark_measures_the_memory_of_queued_messages() -> None:
    assert commits.queue(2000, 10)["rss"] > 1_000_000


def test_microbenchmark_times_every_hot_function() -> None:
    names = [name for name, ns in micro_core.rows() if ns > 0]
    assert len(names) == len(set(names)) == 10


@pytest.mark.parametrize(("qos", "bridge"), [(1, False), (1, True), (0, True)])
def test_sparkplug_microbenchmark_commits_every_message(qos: int, bridge: bool) -> None:
    assert micro_sparkplug.ingest_ns(qos, bridge) > 0  # it checks each batch itself


def test_parameter_sweep_benchmark_measures_write_batching(bench: Bench) -> None:
    found = sweep.measure(bench, 200, (50,), (1000,))
    assert list(found) == [f"{path}/50/1000" for path in sweep.PATHS]
    for name in ("direct/50/1000", "device/50/1000"):
        assert found[name]["delivery_us"][0] > 5_000  # 50 messages at 1,000/s take 50 ms to gather
    out = io.StringIO()
    sweep.show(found, out)
    assert "| application | 1,000 | 50 |" in out.getvalue()


def test_connection_benchmark_measures_memory_per_connection(bench: Bench) -> None:
    found = scale.connections(bench, FOREBAY, (50,))
    assert found["idle_rss"] > 1_000_000
    assert "50_bytes_each" in found


def test_benchmark_command_writes_its_results(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = tmp_path / "figures.json"
    main(["--only", "W8", "--broker", FOREBAY, "--rounds", "1", "--seconds", "0.1", "--json", str(target)])
    assert "W8: QoS 1, 1 -> 1, one at a time" in capsys.readouterr().out
    assert json.loads(target.read_text())["rows"]["W8"][FOREBAY]["rate"] > 0


def test_microbenchmark_fixture_delivers_and_commits_messages() -> None:
    rig = Rig(Limits())
    rig.subscriber("taker", "a/#", 0, False)
    frames = rig.publisher("giver", b"a/b", 0, b"hello", 3)
    rig.feed("giver", frames)
    assert rig.take() == {"taker": frames}
    rig.subscriber("keeper", "b", 1, True)
    rig.leave("keeper")
    rig.commit()
    rig.feed("other", rig.publisher("other", b"b", 1, b"kept", 2))
    assert rig.take() == {}
    batch = rig.router.take_batch(rig.now)
    assert batch is not None
    assert batch.records.count(b"kept") == 2
    rig.router.on_committed(batch.number, rig.now)
    assert rig.take() == {"other": b"\x40\x02\x00\x01\x40\x02\x00\x02"}


def test_login_flood_is_answered_and_live_messages_are_still_delivered() -> None:
    found = logins.measure(50, 0.3)
    assert set(found) == {"before_us", "during_us", "after_us", "p99_ratio", "broker_cpu", "codes"}
    codes = found["codes"]
    assert isinstance(codes, dict)
    assert codes.pop("none") == 0
    assert codes.keys() <= {str(0x86), str(0x9F)}
    assert sum(codes.values()) > 0
