"""The plant benchmark: its data, its load against a real broker, and its report."""

import shutil
from pathlib import Path

import pytest

from sparkplug.payload import decode
from tests.bench.plant import chores, report
from tests.bench.plant.rows import BROKERS, ROWS, measure
from tests.bench.plant.sensors import METRICS, Sensors
from tests.bench.workloads import FOREBAY
from tests.support.process.harness import REPO

pytestmark = pytest.mark.no_fork

try:
    from compression import zstd
except ImportError:
    from backports import zstd

RUN = {
    "rate": 100.0,
    "cpu_us": 50.0,
    "delay_ms": 1.0,
    "drain": 1000.0,
    "written": 90.0,
    "day_gb": 0.1,
    "stored": 300.0,
    "payload": 1259.0,
    "predicted": 1.1,
}


def test_generated_sensor_data_compresses_like_recorded_data() -> None:
    batch = [Sensors(node).sparkplug(1_700_000_000_000 + 2 * node, 1) for node in range(50)]
    assert len(decode(batch[0]).metrics) == METRICS
    assert len(batch[0]) == pytest.approx(1259, rel=0.02)
    assert 5 < len(b"".join(batch)) / len(zstd.compress(b"".join(batch), 1)) < 7


@pytest.mark.slow
@pytest.mark.parametrize("name", ["spb", "away-1", "tls"])
def test_benchmark_row_produces_measurements(tmp_path: Path, name: str) -> None:
    [row] = [row for row in ROWS if row.name == name]
    found = measure(row._replace(shape=row.shape._replace(devices=2)), FOREBAY, 0.3, tmp_path)
    assert found["rate"] > 0 and found["cpu_us"] > 0 and found["stored"] > 0


@pytest.mark.slow
def test_cpu_time_of_logins_and_status_requests_is_measured(tmp_path: Path) -> None:
    assert chores.logins_cpu_s(tmp_path, 300) > 0  # enough for several clock ticks
    assert chores.status_cpu_s(tmp_path, 1) > 0


@pytest.mark.slow
@pytest.mark.no_fork
def test_idle_memory_is_measured(tmp_path: Path) -> None:
    assert chores.idle_rss_mb(tmp_path, 1, 0) > 1


def test_report_checks_the_targets_and_updates_the_docs(tmp_path: Path) -> None:
    runs = {row.name: {broker: [RUN] for broker in BROKERS} for row in ROWS}
    figures = {"title": "A run.", "interpreted": [], "runs": runs}
    assert "| away-50: rate over nats-server | 1 | ≥ 13 | missed |" in report.judged(figures)
    assert "| json: CPU over mosquitto | 1 | ≤ 1.15 | met |" in report.judged(figures)
    assert "| json: CPU over mosquitto | 1 |\n" in report.markdown(figures)
    assert report.passes(figures)
    assert not report.passes({**figures, "logins": 50})
    assert "| idle: RSS, MB | 50 | | |" in report.judged({**figures, "idle": 50})
    (tmp_path / "docs/reference").mkdir(parents=True)
    shutil.copy(REPO / "docs/reference/benchmarks.md", tmp_path / "docs/reference")
    report.update_docs(figures, tmp_path)
    page = (tmp_path / "docs/reference/benchmarks.md").read_text()
    assert report.comparison(figures) in page
    assert "| away-50 | messages/s |" in page and "| spb-slow |" not in page
