"""A model of DRBD 8.4 with protocol C and no fencing, after ``drbd_uuid_compare`` and ``drbd_sync_handshake``."""

import itertools
from dataclasses import dataclass, field
from random import Random

from gateway.appliance.pair.rules import Disk, Link, Mirror

NOTICE_S = (2.0, 3.0)  # until a silent peer is dropped: ping-timeout, and up to ping-int before it
_generations = itertools.count(1)


@dataclass
class Medium:
    """What outlasts a power cut. A message is named by the time of its acknowledgement and by its box."""

    messages: set[tuple[float, str]] = field(default_factory=set)
    is_whole: bool = False
    current: int | None = None  # the generation; None on a blank disk
    base: int | None = None  # the generation since which the bitmap has the changes
    history: tuple[int, ...] = ()
    has_crashed_as_primary: bool = False

    def begin_generation(self) -> None:
        if self.base is None:
            self.base, self.current = self.current, next(_generations)

    def replace_base(self, base: int | None) -> None:
        if self.base is not None:
            self.history = (self.base, *self.history)[:2]
        self.base = base

    def ancestors(self) -> set[int | None]:
        return {self.base, *self.history} - {None}

    def is_related(self, other: Medium) -> bool:
        if self.current is None or other.current is None:
            return True
        return bool({self.current, *self.ancestors()} & {other.current, *other.ancestors()})


@dataclass(eq=False)
class Drbd:
    """One box's driver, from a boot to the next. Its view of the peer stays as it was until it notices a silence."""

    medium: Medium
    link: Link = Link.OFF
    is_attached: bool = True
    is_primary: bool = False
    discards: bool = False
    peer: Drbd | None = None
    peer_disk: Disk = Disk.NONE
    peer_is_primary: bool = False
    patience_s: float = 0
    copy_left_s: float | None = None  # on the target of a copy

    @property
    def disk(self) -> Disk:
        if not self.is_attached:
            return Disk.NONE
        return Disk.WHOLE if self.medium.is_whole else Disk.PARTIAL

    def mirror(self) -> Mirror:
        return Mirror(self.link, self.disk, self.peer_disk, self.peer_is_primary)

    def is_joined_with(self, other: Drbd) -> bool:
        return self.peer is other and other.peer is self

    def connect(self, discards: bool) -> bool:
        if self.link != Link.OFF:
            return False
        self.link, self.discards = Link.DIALING, discards
        return True

    def drop_peer(self, link: Link) -> None:
        self.link, self.peer, self.copy_left_s = link, None, None
        self.peer_disk, self.peer_is_primary = Disk.NONE, False
        self._note_divergence()

    def promote(self) -> bool:
        """Like ``drbd.promote``, which also refuses the target of a copy."""
        if self.disk != Disk.WHOLE or self.peer_is_primary:
            return False
        self.is_primary, self.discards = True, False
        if self.peer is not None:
            self.peer.peer_is_primary = True
        self._note_divergence()
        return True

    def hear_peer(self, seconds: float, random: Random) -> None:
        self.peer_disk, self.peer_is_primary = self.peer.disk, self.peer.is_primary
        self.patience_s = random.choice(NOTICE_S)
        self._note_divergence()
        if self.copy_left_s is not None and self.is_attached and self.peer_disk == Disk.WHOLE:
            self.copy_left_s -= seconds
            if self.copy_left_s <= 0:
                source = self.peer.medium
                source.replace_base(None)
                source.has_crashed_as_primary = False
                self.medium = Medium(set(source.messages), True, source.current, None, source.history)
                self.copy_left_s, self.peer.peer_disk = None, Disk.WHOLE

    def miss_peer(self, seconds: float) -> None:
        self.patience_s -= seconds
        if self.patience_s <= 0:
            self.drop_peer(Link.DIALING)

    def _note_divergence(self) -> None:
        if self.disk == Disk.WHOLE and self.peer_disk == Disk.NONE and (self.is_primary or self.peer_is_primary):
            self.medium.begin_generation()


class RefusedError(Exception):
    pass


def declare_equal(one: Drbd, other: Drbd) -> None:
    generation = next(_generations)
    for side in (one, other):
        side.medium, side.peer_disk = Medium(is_whole=True, current=generation), Disk.WHOLE


def shake_hands(one: Drbd, other: Drbd, random: Random) -> None:
    """Join two dialing drivers, and begin the copy that is due."""
    try:
        target = _target(one, other)
    except RefusedError:  # the slower side may see only a closed connection, and dial on
        for side in random.choice([(one, other), (one, other), (one,), (other,)]):
            side.drop_peer(Link.OFF)
        return
    one.peer, other.peer = other, one
    if target is not None:
        source = target.peer.medium
        source.replace_base(next(_generations))
        target.medium = Medium(current=source.base, history=target.medium.history)
        target.copy_left_s = random.choice([0.5, 3, 20])
    for side in (one, other):
        side.link, side.discards = Link.CONNECTED, False
        side.hear_peer(0, random)


def _target(one: Drbd, other: Drbd) -> Drbd | None:
    if (one.is_primary and other.is_primary) or (one.discards and other.discards):
        raise RefusedError
    if not (one.is_attached and other.is_attached):
        has_diskless_primary = any(side.is_primary and not side.is_attached for side in (one, other))
        if has_diskless_primary and one.medium.current != other.medium.current:
            raise RefusedError
        return None
    if not one.medium.is_related(other.medium):
        raise RefusedError
    if one.disk != other.disk:
        return one if one.disk == Disk.PARTIAL else other
    target = _older(one, other)
    if target is not None and (target.is_primary or one.disk == Disk.PARTIAL):
        raise RefusedError
    return target


def _older(one: Drbd, other: Drbd) -> Drbd | None:
    directions = ((one, other), (other, one))
    if one.medium.current == other.medium.current:
        return next((target for target, source in directions if source.medium.has_crashed_as_primary), None)
    for target, source in directions:
        if target.medium.current in source.medium.ancestors():
            return target
    for target in (one, other):
        if target.discards:
            return target
    raise RefusedError
