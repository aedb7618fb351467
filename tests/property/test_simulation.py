"""Fixed seeds of the simulation. FOREBAY_SIMULATION_SEEDS=START:STOP selects others."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from tests.property.simulation.compressed_disk import CompressedDisk
from tests.property.simulation.journaled_disk import ROW_BYTES, JournaledDisk
from tests.property.simulation.run import Simulation, seed_range

pytestmark = pytest.mark.both_builds

SEEDS = seed_range(os.environ.get("FOREBAY_SIMULATION_SEEDS", "0:300"))
CHUNKS = [SEEDS[at : at + 50] for at in range(0, len(SEEDS), 50)]


def split(chunks: list[range], at: int) -> list[range]:
    return [part for chunk in chunks for part in (chunk[:at], chunk[at:]) if part]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds",
    [pytest.param(CHUNKS[0], marks=pytest.mark.fast), *CHUNKS[1:]],
    ids=lambda seeds: f"{seeds.start}-{seeds.stop}",
)
def test_acknowledged_messages_are_delivered_or_counted(seeds: range) -> None:
    for seed in seeds:
        Simulation(seed).run()


@pytest.mark.slow
@pytest.mark.parametrize("seeds", CHUNKS[::3], ids=lambda seeds: f"{seeds.start}-{seeds.stop}")
def test_simulation_passes_with_the_compressed_format(seeds: range) -> None:
    for seed in seeds:
        disk = CompressedDisk()
        with closing(disk.index):
            Simulation(seed, disk=disk).run()


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split(CHUNKS[::6], 15), ids=lambda seeds: f"{seeds.start}-{seeds.stop}")
def test_simulation_passes_with_the_journaled_format(seeds: range, tmp_path: Path) -> None:
    for seed in seeds:
        with closing(JournaledDisk(tmp_path)) as disk:
            Simulation(seed, disk=disk, row_bytes=ROW_BYTES).run()
            disk.snapshot()


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split(CHUNKS[1::6], 25), ids=lambda seeds: f"{seeds.start}-{seeds.stop}")
def test_simulation_passes_with_commits_split_into_rows(seeds: range) -> None:
    for seed in seeds:
        disk = CompressedDisk()
        with closing(disk.index):
            Simulation(seed, disk=disk, row_bytes=ROW_BYTES).run()


def test_a_seed_always_gives_the_same_trace(capsys: pytest.CaptureFixture[str]) -> None:
    Simulation(1, tracing=True).run()
    trace = capsys.readouterr().out
    Simulation(1, tracing=True).run()
    assert "collector <- PUBLISH" in trace
    assert capsys.readouterr().out == trace


@pytest.mark.parametrize("seed", [6240, 6854, 8754])
def test_seeds_that_found_log_gap_faults_pass(seed: int) -> None:
    Simulation(seed).run()


@pytest.mark.parametrize("seed", [499, 568])
def test_seeds_with_unread_dead_letters_pass(seed: int) -> None:
    Simulation(seed).run()


def test_seed_with_an_unanswered_uplink_connect_passes() -> None:
    Simulation(684).run()
