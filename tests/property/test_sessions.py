"""Sessions, queues, the log and its store on a random walk; FOREBAY_WALKS=N walks N times as often."""

import gc
import os

import pytest

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.message import Message
from gateway.mqtt.packets import Ack, Publish
from tests.property.walk import Walk

pytestmark = pytest.mark.slow

WALKS = int(os.environ.get("FOREBAY_WALKS", "1"))
SEEDS = 40
STEPS = 150
KINDS: dict[str, set[str]] = {
    "plain": set(),
    "crashes": {"crashes"},
    "failures": {"failures"},
    "full": {"full"},
    "expiry": {"expiry"},
    "groups": {"groups"},
    "groups and crashes": {"groups", "crashes"},
    "gathering": {"gathers"},
    "gathering, groups and crashes": {"gathers", "groups", "crashes"},
    "priorities": {"ranks"},
    "priorities, groups and crashes": {"ranks", "groups", "crashes"},
    "priorities and all": {"ranks", "groups", "crashes", "failures", "full", "expiry", "gathers"},
    "uplinks": {"uplinks"},
    "uplinks and crashes": {"uplinks", "crashes"},
    "uplinks and all": {"uplinks", "ranks", "groups", "crashes", "failures", "full", "expiry", "gathers"},
    "all": {"groups", "crashes", "failures", "full", "expiry"},
}


def run(seed: int, kind: str) -> Walk:
    on = KINDS[kind]
    walk = Walk(
        seed,
        crashes="crashes" in on,
        failures="failures" in on,
        full="full" in on,
        expiry="expiry" in on,
        groups="groups" in on,
        gathers="gathers" in on,
        ranks="ranks" in on,
        uplinks="uplinks" in on,
    )
    try:
        for _ in range(STEPS):
            walk.step()
            walk.audit()
        walk.finish()
    except Exception as error:
        error.add_note(f"walk {kind!r} seed {seed}, step {len(walk.steps)}: {' '.join(walk.steps[-12:])}")
        raise
    return walk


@pytest.mark.timeout(60 + 30 * WALKS)
@pytest.mark.parametrize("first_seed", range(2))
@pytest.mark.parametrize("kind", list(KINDS))
def test_no_acknowledged_message_is_lost(kind: str, first_seed: int) -> None:
    for seed in range(first_seed, SEEDS * WALKS, 2):
        run(seed, kind)


@pytest.mark.fast
@pytest.mark.parametrize("kind", ["plain", "failures", "expiry", "groups", "gathering"])
def test_messages_are_freed_without_the_garbage_collector(kind: str) -> None:
    """The garbage collector does not track compiled objects, so cycles must be broken. Runs interpreted only."""
    gc.disable()
    try:
        for seed in range(5 * WALKS):
            gc.collect(0)  # the youngest generation will hold all objects of the walk, and no others
            gc.set_debug(gc.DEBUG_SAVEALL)
            walk = run(seed, kind)
            gc.collect(0)
            gc.set_debug(0)
            assert [one for one in gc.garbage if isinstance(one, Message | Delivery | PendingAck | Publish | Ack)] == []
            gc.garbage.clear()
            del walk  # a cycle as a whole
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
