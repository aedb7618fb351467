"""Drive two boxes' rules through random faults. FOREBAY_SEEDS (150) is the number of runs.

The model checks all along that no message is overwritten, that only whole disks serve, and that doubt is recorded.
"""

import os

import pytest

from gateway.appliance.pair.rules import RETRY_MAX_S, Action, Disk, Phase
from gateway.appliance.pair.supervisor import FAILURE_S
from tests.unit.gateway.appliance.pair.model_pair import TICK_S, Box, Pair

SEEDS = range(int(os.environ.get("FOREBAY_SEEDS", "150")))
EVENTS = 30
PAUSES_S = (0, 0.5, 1, 2, 3, 5, 8, 12, 20, 40)


def cut_link(pair: Pair, _: Box) -> None:
    pair.has_link = False


def cut_plant(pair: Pair, _: Box) -> None:
    pair.has_plant = False


def cut_both(pair: Pair, _: Box) -> None:
    pair.has_link = pair.has_plant = False


def lose_carrier(_: Pair, box: Box) -> None:
    box.has_cable = False


def freeze(_: Pair, box: Box) -> None:
    box.kernel_runs = box.programs_run = False


def freeze_programs(_: Pair, box: Box) -> None:
    box.programs_run = False


def cut_power(_: Pair, box: Box) -> None:
    box.power_off()


def cut_all_power_and_boot_one(pair: Pair, box: Box) -> None:
    box.other.power_off()
    box.power_off()
    box.resume()
    pair.run(pair.random.choice([0, 0, 120]))


def resume_and_cut_other(_: Pair, box: Box) -> None:
    box.other.power_off()
    box.resume()


def reboot(_: Pair, box: Box) -> None:
    box.is_ending = box.is_on


def fail_disk(_: Pair, box: Box) -> None:
    box.drbd.is_attached = False


def fail_broker(pair: Pair, box: Box) -> None:
    box.failed_at = pair.now


def fail_starts(pair: Pair, _: Box) -> None:
    pair.starts_work = False


def fail_rescues(pair: Pair, _: Box) -> None:
    pair.rescues_work = False


def switch(_: Pair, box: Box) -> None:
    box.switch_asked = True


def replace_box(pair: Pair, box: Box) -> None:
    """Put in a blank spare, or a box that was replaced earlier."""
    earlier = [shelved for shelved in pair.shelf if shelved.letter == box.letter]
    put_in(pair, pair.random.choice([Box(box.letter, pair), *earlier]))


def put_in(pair: Pair, box: Box) -> None:
    replaced, pair.boxes[box.letter] = pair.boxes[box.letter], box
    replaced.power_off()
    pair.shelf = [shelved for shelved in (*pair.shelf, replaced) if shelved is not box]
    pair.run(5)
    box.resume()


def mend_cables(pair: Pair, box: Box) -> None:
    pair.has_link = pair.has_plant = box.has_cable = box.other.has_cable = True


def mend_box(_: Pair, box: Box) -> None:
    if box.drbd.disk == Disk.NONE:
        box.power_off()
    box.resume()


def mend_all(pair: Pair, box: Box) -> None:
    pair.starts_work = pair.rescues_work = True
    mend_cables(pair, box)
    mend_box(pair, box)
    mend_box(pair, box.other)


FAULTS = (
    *(cut_link, cut_plant, cut_both, lose_carrier, freeze, freeze_programs, switch, replace_box),
    *(cut_power, cut_all_power_and_boot_one, resume_and_cut_other, reboot),
    *(fail_disk, fail_broker, fail_starts, fail_rescues),
)


def pause(pair: Pair) -> None:
    """Half of the pauses end as soon as a certain action begins, so that faults also hit the short states."""
    if pair.random.random() < 0.5:
        pair.run(pair.random.choice(PAUSES_S))
        return
    action = pair.random.choice([Action.DISCARD, Action.DISCARD, Action.RESCUE, Action.START, Action.STOP])
    count, end = pair.counts[action], pair.now + 30
    while pair.counts[action] == count and pair.now < end:
        pair.run(TICK_S)


def is_protected(pair: Pair) -> bool:
    standby, active = sorted(pair.boxes.values(), key=lambda box: box.has_address)
    return (
        (standby.rules.phase, active.rules.phase) == (Phase.STANDBY, Phase.SERVING)
        and (standby.has_address, active.has_address) == (False, True)
        and standby.drbd.mirror().is_equal
        and standby.drbd.medium.messages == active.drbd.medium.messages
    )


def heal(pair: Pair) -> None:
    pair.log("healing")
    if pair.shelf and not any(box.drbd.medium.is_whole for box in pair.boxes.values()):
        put_in(pair, next(box for box in pair.shelf if box.drbd.medium.is_whole))
    mend_all(pair, pair.boxes["a"])
    end = pair.now + RETRY_MAX_S + FAILURE_S
    calm_s = 0
    while calm_s < 30 and pair.now < end:
        actions = pair.counts.total()
        pair.run(5)
        calm_s = calm_s + 5 if is_protected(pair) and pair.counts.total() == actions else 0


@pytest.mark.parametrize("seed", SEEDS)
def test_faults_lose_nothing_and_the_pair_heals(seed):
    pair = Pair(seed)
    heal(pair)
    assert is_protected(pair)

    # With a few kinds of fault in each run, they meet each other more often.
    events = [*pair.random.sample(FAULTS, 4), cut_both, mend_cables, mend_box, mend_all]
    for _ in range(EVENTS):
        event, letter = pair.random.choice(events), pair.random.choice("ab")
        pair.log(f"{event.__name__} {letter}")
        event(pair, pair.boxes[letter])
        pause(pair)

    stops = pair.counts[Action.STOP]
    heal(pair)
    assert is_protected(pair)
    assert pair.counts[Action.STOP] - stops <= 4
    kept = [box.drbd.medium.messages for box in (pair.boxes["a"], *pair.shelf)]
    assert not pair.acknowledged.difference(*kept)
