"""The plant benchmark: its data, and its load against a real broker."""

import pytest

from sparkplug.payload import decode
from tests.bench.plant import chores
from tests.bench.plant.rows import ROWS, measure
from tests.bench.plant.sensors import METRICS, Sensors
from tests.bench.workloads import FOREBAY
from tests.support.process.harness import gateway_root

pytestmark = pytest.mark.no_fork

try:
    from compression import zstd
except ImportError:
    from backports import zstd


def test_generated_sensor_data_compresses_like_recorded_data() -> None:
    batch = [Sensors(node).sparkplug(1_700_000_000_000 + 2 * node, 1) for node in range(50)]
    assert len(decode(batch[0]).metrics) == METRICS
    assert len(batch[0]) == pytest.approx(1259, rel=0.02)
    assert 5 < len(b"".join(batch)) / len(zstd.compress(b"".join(batch), 1)) < 7


@pytest.mark.slow
@pytest.mark.parametrize("name", ["spb", "away-1", "tls"])
def test_benchmark_row_produces_measurements(name: str) -> None:
    [row] = [row for row in ROWS if row.name == name]
    found = measure(row._replace(shape=row.shape._replace(devices=2), seconds=0.3), FOREBAY, gateway_root())
    assert found["rate"] > 0 and found["cpu_us"] > 0 and found["stored"] > 0


@pytest.mark.slow
def test_each_figure_of_the_chores_is_measured(monkeypatch) -> None:
    monkeypatch.setattr(chores, "IDLE_S", 0)
    monkeypatch.setattr(chores, "STATUS_RUNS", 1)
    found = chores.measure(gateway_root())
    assert all(found[figure.key] > 0 for figure in chores.FIGURES)
