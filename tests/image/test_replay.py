"""Cut the power at any block write of the real image: see "Replay of the image's writes" in docs/campaigns.md."""

import itertools
import os
import random
import re
import tempfile
from collections import Counter
from pathlib import Path

import pytest

from tests.image.laptop import Laptop
from tests.image.machine import Machine, machine
from tests.image.replay.inspection import Slot, inspect, partitions
from tests.image.replay.recording import COLLECTOR, FAULTY, MARKER, Recorder, Recording, connect
from tests.image.replay.write_log import BLOCK, BLOCKS, NONE, WRITES, Cut, Replayer, copy_disk, read_windows
from tests.support.mqtt import wire_format as mqtt

pytestmark = pytest.mark.timeout(3 * 3600)
REPO = Path(__file__).parents[2]
STATES = int(os.environ.get("FOREBAY_STATES", "300"))
BOOTS = int(os.environ.get("FOREBAY_BOOTS", "10"))
DELIVERIES = int(os.environ.get("FOREBAY_DELIVERIES", "2"))  # of the boots, which go on until the broker delivers
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
KEPT = os.environ.get("FOREBAY_RECORDING")  # a folder in which the recording stays, and is used again


@pytest.fixture(scope="module")
def slot(built):
    return Slot(*((built.folder / "slot" / name).read_bytes() for name in ("vmlinuz", "initrd.img", "root.squashfs")))


@pytest.fixture(scope="module")
def recording(built, tmp_path_factory):
    folder = Path(KEPT or tmp_path_factory.mktemp("recording"))
    recording = Recording(folder)
    if not recording.story_file.exists():
        with machine(folder, built.image, "amd64", built.manifest) as gateway:
            Laptop(folder).run(f"image bundle --board x86-64 --out {built.folder.parent} --tree {REPO}")
            recorder = Recorder(gateway, recording)
            recorder.first_boot()
            recorder.backlog()
            recorder.checkpoints()
            recorder.settings_and_users()
            recorder.update(next(built.folder.glob("*.raucb")))
            recorder.without_fdatasync()
            recorder.finish()
    return recording


def states(recording, cuts):
    """Yield each cut with its disk, which is in RAM."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        replayer = Replayer(recording.before, recording.log, Path(folder, "disk.img"))
        for cut in sorted(cuts):
            with replayer.at(cut):
                yield cut, replayer.disk


def cuts_by_kind(recording, is_faulty=False):
    """Return the possible cuts in a seeded order, for each phase and each set of partitions with unflushed writes."""
    story, table, kinds = recording.story(), partitions(recording.before), {}
    starts = {0: "table"} | {extent.start: name for name, extent in table.items()}
    starts[recording.before.stat().st_size - 33 * 512] = "table"  # its second copy
    for window in read_windows(recording.log):
        places = {starts[max(start for start in starts if start <= write.offset)] for write in window.writes}
        cuts = [Cut(window.end)]
        if len(window.writes) > 1:
            cuts += [Cut(window.end, WRITES, SEED + number) for number in range(2)]
        if any(write.size > BLOCK for write in window.writes):
            cuts += [Cut(window.end, BLOCKS, SEED + number) for number in range(2)]
        phase = story.phase_at(window.end)
        if places and (phase == FAULTY) == is_faulty:
            kinds.setdefault((phase, " ".join(sorted(places))), []).extend(cuts)
    for cuts in kinds.values():
        random.Random(SEED).shuffle(cuts)
    return kinds


def in_turn(groups, count):
    """Take one of each group in turn, so that rare kinds of write are all tried."""
    return [cut for cuts in itertools.zip_longest(*groups) for cut in cuts if cut is not None][:count]


def check(recording, cuts, slot):
    """Return a line for each state that fails, and the stores of the others."""
    story, faults, stores = recording.story(), [], []
    for cut, disk in states(recording, cuts):
        try:
            stores.append(inspect(disk, story, cut.position, slot))
        except AssertionError as error:
            faults.append(f"{story.phase_at(cut.position)}: {cut}: {error}")
            print(faults[-1], flush=True)
    return faults, stores


def test_each_state_has_all_that_was_confirmed(recording, slot):
    kinds = cuts_by_kind(recording)
    cuts = in_turn(kinds.values(), STATES)
    for (phase, places), possible in kinds.items():
        print(f"{phase}, writes to {places}: {len(set(possible) & set(cuts))} of {len(possible)} states")
    print(f"surviving unflushed writes: {dict(Counter(cut.keeps for cut in cuts))}")
    faults, stores = check(recording, cuts, slot)
    assert not faults
    assert len(stores) == STATES
    assert {store.is_checkpointed for store in stores if store.messages} == {False, True}


def test_a_removed_fdatasync_is_found(recording, slot):
    faults, _ = check(recording, in_turn(cuts_by_kind(recording, is_faulty=True).values(), 20), slot)
    assert any("acknowledged messages are lost" in fault for fault in faults)
    assert all("messages are lost" in fault for fault in faults)  # the store itself may report a torn commit


def check_delivery(gateway, story, position):
    missing = story.messages_at(position)
    with connect(gateway, COLLECTOR, clean=False) as wire:
        assert bool(wire.connack["present"]) in story.allowed_at(position, "session")
        while missing:
            packet = wire.wait_for(mqtt.PUBLISH)
            wire.puback(packet["pid"])
            missing.discard(int(MARKER.match(packet["payload"])[1]))
        wire.subscribe("line/#", qos=1)
        wire.publish_done("line/1", b"the store can be written", qos=1)


def test_a_sample_of_the_states_boots(recording, built, tmp_path):
    """Each phase has its turn, first with the states in which a partition table or a FAT is half written."""
    story, phases = recording.story(), {}
    for (phase, places), cuts in cuts_by_kind(recording).items():
        torn = [cut for cut in cuts if cut.keeps != NONE] or cuts
        phases.setdefault(phase, []).append((places == "data", torn[0]))
    sample = sorted(in_turn([[cut for _, cut in sorted(cuts)] for cuts in phases.values()], BOOTS))
    assert len(sample) == BOOTS
    for cut, disk in states(recording, sample):
        gateway = Machine(tmp_path, "amd64", built.manifest)
        gateway.kernel_options.append("systemd.show_status=1")
        gateway.log.unlink(missing_ok=True)
        copy_disk(disk, gateway.disk)
        gateway.start()
        try:
            console = gateway.wait_for("Welcome to")  # systemd, after the initrd has checked and mounted everything
            assert "cannot" not in "".join(re.findall(r"forebay: .*", console))
            print(f"{story.phase_at(cut.position)}: {cut}: systemd has started", flush=True)
            if cut in sample[BOOTS - DELIVERIES :]:
                check_delivery(gateway, story, cut.position)
                print(f"{len(story.messages_at(cut.position))} messages were delivered", flush=True)
        finally:
            gateway.kill()
            gateway.disk.unlink()
