"""Crashes inside the commit window (while writes are deferred): messages acknowledged without a write have reached
every collector.

FOREBAY_WINDOWS is the number of kills and also of power cuts (default 3, full run 100). FOREBAY_SEED is the random
seed.
"""

import os
import random
import shutil
from pathlib import Path

import pytest

from tests.campaigns.crash.powercut import MODES, rebuild
from tests.campaigns.crash.shimlog import Record, build_shim, read_log, shim_env
from tests.campaigns.crash.traffic import WITH_HISTORY
from tests.campaigns.crash.window import Window, kill_after
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.required import require
from tests.support.process.full_history import fill_history
from tests.support.process.harness import Broker

ROUNDS = int(os.environ.get("FOREBAY_WINDOWS", "3"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
HASTY = (str(Path(__file__).with_name("mutant_held_early.py")),)
SANE = ("-m", "gateway")
AT_LEAST = 15  # acknowledged before a kill


@pytest.fixture(scope="module")
def shim(tmp_path_factory: pytest.TempPathFactory) -> Path:
    require("cc")
    return build_shim(tmp_path_factory.mktemp("shim"))


def killed(broker: Broker, chance: random.Random, first: int) -> Window:
    """Run traffic and kill the broker at a random moment."""
    window = Window(broker, chance, first)
    window.run(AT_LEAST)
    timer = kill_after(broker, chance.uniform(0.05, 1.0))
    window.run(10_000)
    timer.join()
    window.close()
    broker.kill9()
    return window


@pytest.mark.timeout(120 + 30 * ROUNDS)
def test_kill_9_in_the_commit_window_loses_no_acknowledged_message(tmp_path: Path) -> None:
    chance = random.Random(SEED)
    acknowledged, first = 0, 1
    with Broker(tmp_path / "data", WITH_HISTORY) as broker:
        fill_history(broker, 16_000)
        for turn in range(ROUNDS):
            window = killed(broker, chance, first)
            first = window.next
            acknowledged += len(window.acknowledged)
            broker.start()
            try:
                window.verify_kill(broker)
            except AssertionError as error:
                pytest.fail(f"seed {SEED}, kill {turn}: {error}")
    assert acknowledged >= AT_LEAST * ROUNDS


def record(
    shim: Path, directory: Path, count: int, entry: tuple[str, ...], shares_commits: bool = False
) -> tuple[Window, list[Record]]:
    """Run traffic on a broker whose I/O the shim logs, then kill the broker."""
    log = directory / "shim.log"
    env = shim_env(directory / "data", log=log, sync_delay_ms=3)
    settings = {**WITH_HISTORY, "store.share_commits": shares_commits}
    with Broker(directory / "data", settings, env=env, preload=[shim], entry=entry) as broker:
        window = Window(broker, random.Random(SEED))
        window.run(count)
        broker.kill9()
        window.close()
    return window, read_log(log)


def answers(records: list[Record], window: Window) -> list[int]:
    """Return the log positions of the publisher's acknowledgements."""
    port = window.port
    return [at for at, one in enumerate(records) if one.kind == "A" and one.number == mqtt.PUBACK and one.port == port]


@pytest.mark.timeout(120 + 30 * ROUNDS)
def test_power_cut_in_the_commit_window_loses_no_acknowledged_message(shim: Path, tmp_path: Path) -> None:
    cut_power(*record(shim, tmp_path, 300, SANE), tmp_path)


def cut_power(window: Window, records: list[Record], tmp_path: Path) -> None:
    """Cut the power right after an acknowledgement, or anywhere between the first and the last."""
    told = answers(records, window)
    chance = random.Random(SEED)
    for turn in range(ROUNDS):
        upto = chance.choice(told) + 1 if chance.random() < 0.5 else chance.randint(told[0], len(records))
        mode = MODES[turn % len(MODES)]
        data = tmp_path / f"cut{turn}"
        rebuild(records, upto, data, mode, chance)
        try:
            with Broker(data, WITH_HISTORY) as broker:
                window.verify_cut(broker, records[:upto])
        except (AssertionError, RuntimeError) as error:
            pytest.fail(f"seed {SEED}, cut {turn} ({mode}) behind record {upto} of {len(records)}: {error}")
        shutil.rmtree(data)


@pytest.mark.timeout(120 + 30 * ROUNDS)
def test_power_cut_with_held_pubacks_loses_no_acknowledged_message(shim: Path, tmp_path: Path) -> None:
    cut_power(*record(shim, tmp_path, 3000, SANE, shares_commits=True), tmp_path)


def test_broker_that_acknowledges_deferred_writes_too_early_is_caught(shim: Path, tmp_path: Path) -> None:
    """A power cut right after an acknowledgement must reveal this mutant's loss at least once."""
    window, records = record(shim, tmp_path, 100, HASTY)
    told = answers(records, window)
    losses = 0
    for turn, at in enumerate(told[:3]):
        data = tmp_path / f"cut{turn}"
        rebuild(records, at + 1, data, "keep", random.Random(SEED))
        with Broker(data, WITH_HISTORY) as broker:
            try:
                window.verify_cut(broker, records[: at + 1])
            except AssertionError:
                losses += 1
    assert losses
