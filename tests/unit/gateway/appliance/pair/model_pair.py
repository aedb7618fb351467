"""Two boxes that follow the real rules, with models of their supervisors, of VRRP and of the cables."""

import math
from collections import Counter
from collections.abc import Generator
from contextlib import contextmanager
from random import Random

from gateway.appliance.pair.rules import Action, Condition, Disk, Link, Peer, Phase, Rules, View, can_switch
from gateway.appliance.pair.supervisor import FAILURE_S, SILENT_S
from tests.unit.gateway.appliance.pair.model_drbd import Drbd, Medium, declare_equal, shake_hands

TICK_S = 0.5
MASTER_DOWN_S = 1.5
UNNOTICED_S = 3.0  # the other box may notice a cut 1 s earlier, and its word holds for 2 s more
Work = Generator[None, None, bool]  # yields once per tick, and returns whether it has succeeded


class Box:
    def __init__(self, letter: str, pair: Pair) -> None:
        self.letter, self.pair = letter, pair
        self.drbd = Drbd(Medium())
        self.has_cable = True
        self.knows_volume = self.was_mirror = self.served_alone = False  # its memory
        self.voucher: Box | None = None  # to which DRBD was last connected
        self.power_off()

    def power_off(self) -> None:
        self.drbd.medium.has_crashed_as_primary |= self.drbd.is_primary and self.drbd.is_attached
        self.drbd = Drbd(self.drbd.medium)
        self.is_on = self.kernel_runs = self.programs_run = False
        self.has_address = self.gateway_runs = self.switch_asked = self.is_ending = False
        self.work: Work | None = None
        self.inbox: Peer | None = None
        self.heard: Peer | None = None
        self.heard_at = self.failed_at = -math.inf
        self.unopposed_s = 0.0

    def resume(self) -> None:
        """Boot, or continue after a freeze."""
        if not self.is_on:
            self.boot_id = f"{self.letter} {self.pair.random.random()}"
            self.rules = Rules(self.letter == "a", self.served_alone, self.pair.now)
        self.is_on = self.kernel_runs = self.programs_run = True

    @property
    def other(self) -> Box:
        return self.pair.boxes["b" if self.letter == "a" else "a"]

    @property
    def waits_for_peer(self) -> bool:
        """DRBD still counts on a peer that does not answer."""
        return self.drbd.peer is not None and not (self.pair.is_linked and self.drbd.is_joined_with(self.other.drbd))

    def elect(self) -> None:
        """VRRP without preemption."""
        other = self.other
        hears_master = self.pair.has_plant and other.programs_run and other.has_cable and other.has_address
        if not (self.rules.is_candidate and self.has_cable):
            self.has_address, self.unopposed_s = False, 0
        elif hears_master:
            self.unopposed_s = 0
            self.has_address &= self.rules.priority > other.rules.priority
        else:
            self.unopposed_s += TICK_S
            self.has_address |= self.unopposed_s >= MASTER_DOWN_S

    def supervise(self) -> None:
        now, rules = self.pair.now, self.rules
        if self.work is not None:
            try:
                next(self.work)
            except StopIteration as end:
                self.work = None
                rules.finished(end.value, now)
        view = self._observe(now)
        action = rules.step(view, now)
        self.switch_asked &= rules.phase == Phase.SERVING and can_switch(view)
        if self.pair.is_linked:
            self.other.inbox = Peer(self.boot_id, rules.phase, rules.priority, view.own)
        if action is not None:
            self.pair.check_action(self, action)
            self.work = self._perform(action)
        if action == Action.REBOOT or (self.is_ending and rules.phase == Phase.STANDBY):
            self.power_off()
            self.resume()

    def _observe(self, now: float) -> View:
        if self.inbox is not None:  # after a freeze, it is an old one
            self.heard, self.heard_at, self.inbox = self.inbox, now, None
            self.knows_volume |= self.other.knows_volume
        peer = self.heard if now - self.heard_at <= SILENT_S else None
        mirror = self.drbd.mirror()
        own = Condition(self.has_address, self.has_cable, now - self.failed_at >= FAILURE_S, self.was_mirror)
        self.served_alone = self.rules.served_alone
        if not self.was_mirror and peer is not None:
            self.was_mirror = mirror.is_equal and Phase.SERVING in (self.rules.phase, peer.phase)
        has_volume = self.knows_volume or (mirror.disk == Disk.WHOLE and mirror.link != Link.CONNECTED)
        return View(mirror, own, peer, has_volume, self.is_ending, self.switch_asked)

    def write(self, messages: set[tuple[float, str]]) -> bool:
        """Return whether the gateway has committed them."""
        if not (self.gateway_runs and self.programs_run) or self.waits_for_peer:
            return False
        media = [side.medium for side in (self.drbd, self.drbd.peer) if side and side.disk == Disk.WHOLE]
        for medium in media:
            medium.messages |= messages
        return bool(media)

    def _perform(self, action: Action) -> Work:
        yield from self._take(0, 0, 1)
        match action:
            case Action.CONNECT | Action.DISCARD:
                return self.drbd.connect(discards=action == Action.DISCARD)
            case Action.START | Action.START_IN_DOUBT:
                return (yield from self._start())
            case Action.RESCUE:
                succeeded = yield from self._rescue()
                self.drbd.is_primary = False
                return succeeded
            case Action.STOP:
                yield from self._take(0, 1, 8)
                self.gateway_runs = self.drbd.is_primary = False
            case Action.DISCONNECT:
                self.drbd.drop_peer(Link.OFF)
            case Action.CREATE:
                with self.pair.losing_nothing():
                    declare_equal(self.drbd, self.other.drbd)
                self.knows_volume = True
            case Action.ERASE:
                with self.pair.losing_nothing():
                    self.drbd = Drbd(Medium())
        return True

    def _start(self) -> Work:
        while self.waits_for_peer:
            yield
        if self.drbd.promote():
            yield from self._take(0.5, 2, 10)
            self.gateway_runs = self.pair.starts_work
        if not self.gateway_runs:
            self.failed_at = self.pair.now
        return self.gateway_runs

    def _rescue(self) -> Work:
        if not self.drbd.promote():
            return False
        yield from self._take(0, 2)  # to mount; the box that answers then may be another
        receiver = self.other.drbd
        yield from self._take(0.5, 3, 15)
        if not (self.pair.rescues_work and self.pair.is_linked and self.drbd.is_attached):
            return False
        is_queued = self.other.drbd is receiver and self.other.write(self.drbd.medium.messages)
        yield from self._take(0, 2)
        return is_queued

    def _take(self, *seconds: float) -> Generator[None]:
        for _ in range(int(self.pair.random.choice(seconds) / TICK_S)):
            yield


class Pair:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now = 0.0
        self.has_link = self.has_plant = self.starts_work = self.rescues_work = True
        self.boxes = {letter: Box(letter, self) for letter in "ab"}
        self.shelf: list[Box] = []  # replaced boxes
        self.acknowledged: set[tuple[float, str]] = set()
        self.counts: Counter[str] = Counter()
        for box in self.boxes.values():
            box.resume()

    @property
    def is_linked(self) -> bool:
        return self.has_link and self.boxes["a"].kernel_runs and self.boxes["b"].kernel_runs

    def log(self, event: str) -> None:
        print(f"{self.now:7.1f} {event}")

    def run(self, seconds: float) -> None:
        boxes = list(self.boxes.values())
        self.random.shuffle(boxes)
        for _ in range(int(seconds / TICK_S)):
            self.now += TICK_S
            self._replicate(*boxes)
            for box in boxes:
                if box.programs_run:
                    box.elect()
                    box.supervise()
                message = (self.now, box.letter)
                if box.has_address and box.write({message}):
                    assert box.drbd.disk != Disk.PARTIAL, "a half-copied disk serves"
                    self.acknowledged.add(message)

    def _replicate(self, one: Box, other: Box) -> None:
        for box in (one, other):
            if box.kernel_runs and box.waits_for_peer:
                box.drbd.miss_peer(TICK_S)
            elif box.kernel_runs and box.drbd.peer is not None:
                box.drbd.hear_peer(TICK_S, self.random)
        if one.drbd.link == other.drbd.link == Link.DIALING and self.is_linked and self.random.random() < 0.3:
            with self.losing_nothing():
                shake_hands(one.drbd, other.drbd, self.random)
            self.log(f"handshake: {one.letter} {one.drbd.link} {one.drbd.disk}, {other.letter} {other.drbd.disk}")
            if one.drbd.is_joined_with(other.drbd):
                one.voucher, other.voucher = other, one

    @contextmanager
    def losing_nothing(self) -> Generator[None]:
        yield
        kept = [box.drbd.medium.messages for box in (*self.boxes.values(), *self.shelf)]
        lost = len(self.acknowledged.difference(*kept))
        assert lost == 0, "the only copy of a message is overwritten"

    def check_action(self, box: Box, action: Action) -> None:
        self.log(f"{box.letter}: {action.name}")
        self.counts[action] += 1
        if action in (Action.START, Action.START_IN_DOUBT):
            assert box.drbd.disk == Disk.WHOLE, "a disk starts that is not whole"
        if action == Action.START:
            self._check_certainty(box)

    def _check_certainty(self, box: Box) -> None:
        """A start without a gap lacks no acknowledged message, with two exceptions that no box can know of."""
        for message in self.acknowledged - box.drbd.medium.messages:
            acknowledged_at, _ = message
            # The link was cut just now, and the other box has gone on alone.
            is_unnoticed = self.now - acknowledged_at <= UNNOTICED_S
            # Two former mirrors agree, and only a third disk has the message.
            is_on_third_disk = box.voucher.was_mirror and message not in box.voucher.drbd.medium.messages
            assert is_unnoticed or is_on_third_disk, f"a start without a gap lacks {message}"
