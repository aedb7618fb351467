"""The takeover rules of one box, as a state machine without I/O.

1. A box stands for election if its disk is whole and the other box does not serve. After a boot, or if the other has
   served without it, it first waits two minutes for the other disk, unless it last served alone.
2. The elected box serves. Unless the other disk has just vouched for its own, it records a gap first.
3. It stops if its volume fails, or if it is outvoted. For any lesser reason, it stops only if the other can take over.
4. If DRBD refuses to join the disks, the standby is overwritten only after the active box has queued its messages.
"""

import math
from enum import StrEnum
from typing import Final, NamedTuple, final

from gateway.common.base.backoff import backoff

ALONE_S: Final = 120.0  # after a boot, for the other disk, which may be newer
VOUCHED_S: Final = 2.0  # if the election takes longer after the link's loss, the other box may have served meanwhile
FROZEN_S: Final = 2.0  # between two steps; the other box's DRBD may have dropped this one meanwhile
THAW_S: Final = 5.0  # until DRBD here has noticed that too
OUTVOTED_S: Final = 10.0  # without the address; keepalived also drops it briefly when its port is reconfigured
UNPLUGGED_S: Final = 5.0  # a port is also down briefly when it is reconfigured
YIELD_S: Final = 15.0  # out of the election after a stop
ABANDON_S: Final = 30.0  # for a box of which only the kernel still answers
REDIAL_S: Final = 2.0
RETRY_S: Final = 30.0  # after a failed rescue; it doubles
RETRY_MAX_S: Final = 600.0
REFUSALS: Final = 2  # in a row show that the disks have diverged


class Disk(StrEnum):
    WHOLE = "whole"
    PARTIAL = "partial"  # blank or half copied
    NONE = "none"  # failed, or not known


class Link(StrEnum):
    OFF = "off"  # DRBD also ends up here when it refuses the other disk
    DIALING = "dialing"
    CONNECTED = "connected"


class Phase(StrEnum):
    STANDBY = "standby"
    STARTING = "starting"
    SERVING = "serving"
    STOPPING = "stopping"


class Action(StrEnum):
    CREATE = "creating the volume"
    CONNECT = "connecting"
    DISCONNECT = "disconnecting"
    START = "starting the gateway"
    START_IN_DOUBT = "starting the gateway without proof that this disk is the newest"
    STOP = "stopping the gateway"
    RESCUE = "sending this disk's messages to the active box"
    DISCARD = "connecting, and discarding this disk's changes"
    ERASE = "erasing this disk for a full copy"
    REBOOT = "rebooting"


class Mirror(NamedTuple):
    """The state of DRBD."""

    link: Link
    disk: Disk
    peer_disk: Disk = Disk.NONE
    peer_is_primary: bool = False

    @property
    def is_equal(self) -> bool:
        return self.link == Link.CONNECTED and self.disk == self.peer_disk == Disk.WHOLE


class Condition(NamedTuple):
    """What a box observes about itself, and tells the other."""

    has_address: bool  # keepalived has elected it
    has_cable: bool  # to the plant
    is_sound: bool  # it has had no recent failure
    was_mirror: bool  # its disk has been a whole copy of the gateway, unlike a spare's


class Peer(NamedTuple):
    boot_id: str
    phase: Phase
    priority: int
    condition: Condition


class View(NamedTuple):
    mirror: Mirror
    own: Condition
    peer: Peer | None  # None while it is silent or refused
    has_volume: bool = True  # the pair's volume has been created, on whichever disk
    must_stop: bool = False  # the box shuts down, or the file system has errors
    switch_asked: bool = False


@final
class Rules:
    """Call ``step`` regularly, and ``finished`` when the action that it returned has ended. Times are in seconds."""

    def __init__(self, is_box_a: bool, served_alone: bool, now: float) -> None:
        self.phase = Phase.STANDBY
        self.is_candidate = False
        self.served_alone = served_alone  # since the disks were last equal; the caller keeps it for the next boot
        self._is_box_a = is_box_a
        self._action: Action | None = None
        self._waits_until = now if served_alone else now + ALONE_S
        self._yields_until = now
        self._is_vouched = False
        self._is_behind = False  # the other box has served without the link
        self._is_stale = False  # it serves from a disk that had probably fallen behind
        # when each of these was last true
        self._stepped_at = now
        self._frozen_at = -math.inf
        self._vouched_at = -math.inf
        self._unopposed_at = now
        self._unblocked_at = now
        self._plugged_at = now
        self._undefeated_at = now
        self._served_at = now
        # joining the disks
        self._has_dialed = False
        self._refusals = 0
        self._next_try = now
        self._retry_s = RETRY_S
        self._rescuer = ""  # the boot id of the box that has queued this disk's messages

    @property
    def priority(self) -> int:
        """Of two serving boxes, the higher one stays."""
        return (0 if self._is_stale else 2) + (1 if self._is_box_a else 0)

    @property
    def is_split(self) -> bool:
        return self._refusals >= REFUSALS

    def step(self, view: View, now: float) -> Action | None:
        if now - self._stepped_at > FROZEN_S:
            self._frozen_at = now
        self._stepped_at = now
        self._remember(view, now)
        self._wait_if_behind(view, now)
        action = None
        if self._action is None:
            action = self._as_standby(view, now) if self.phase == Phase.STANDBY else self._as_active(view, now)
        if action is not None:
            self._begin(action, view)
        self.is_candidate = self.phase != Phase.STANDBY or self._may_serve(view, now)
        return action

    def finished(self, succeeded: bool, now: float) -> None:
        action, self._action = self._action, None
        self._next_try = now + REDIAL_S
        if action in (Action.START, Action.START_IN_DOUBT):
            self.phase = Phase.SERVING if succeeded else Phase.STOPPING
        elif action == Action.STOP:  # it cannot fail: a box that cannot unmount reboots
            self.phase, self._yields_until = Phase.STANDBY, now + YIELD_S
        elif action in (Action.CONNECT, Action.DISCARD):
            self._has_dialed = succeeded
        elif action == Action.RESCUE and not succeeded:
            self._rescuer = ""
            self._next_try = now + self._retry_s
            self._retry_s = backoff(self._retry_s, RETRY_MAX_S)
        elif action in (Action.RESCUE, Action.ERASE):
            self._refusals = 0
        elif action == Action.DISCONNECT and succeeded:
            self._rescuer, self._has_dialed = "", False

    def _is_thawing(self, now: float) -> bool:
        return now - self._frozen_at < THAW_S

    def _may_serve(self, view: View, now: float) -> bool:
        if view.must_stop or not view.has_volume or view.mirror.disk != Disk.WHOLE:
            return False
        if self._action in (Action.CREATE, Action.RESCUE, Action.ERASE):
            return False
        if view.peer is not None and view.peer.phase in (Phase.STARTING, Phase.SERVING):
            return False
        return now >= max(self._waits_until, self._yields_until)

    def _as_standby(self, view: View, now: float) -> Action | None:
        mirror, peer, active = view.mirror, view.peer, _serving_peer(view)
        if mirror.disk == Disk.NONE:  # only a boot tries the disk again
            return Action.REBOOT if now - self._served_at >= ALONE_S else None
        if self._rescuer and (active is None or active.boot_id != self._rescuer):
            return Action.DISCONNECT  # no other disk may overwrite this one
        if view.own.has_address and self._may_serve(view, now):
            if mirror.peer_is_primary or (mirror.link == Link.CONNECTED and self._is_thawing(now)):
                return Action.DISCONNECT if now - self._unblocked_at >= ABANDON_S else None
            return Action.START if now - self._vouched_at <= VOUCHED_S else Action.START_IN_DOUBT
        if peer is None or now < self._next_try:
            return None
        if mirror.link != Link.OFF:
            creates = self._is_box_a and not view.has_volume and mirror.disk == mirror.peer_disk
            return Action.CREATE if creates else None
        if active is not None and self.is_split:
            return Action.ERASE if self._rescuer or mirror.disk == Disk.PARTIAL else Action.RESCUE
        return Action.DISCARD if self._rescuer else Action.CONNECT

    def _as_active(self, view: View, now: float) -> Action | None:
        mirror, own, peer, rival = view.mirror, view.own, view.peer, _serving_peer(view)
        if self.phase == Phase.STOPPING or view.must_stop or mirror.disk != Disk.WHOLE:
            return Action.STOP
        if now - self._unopposed_at >= OUTVOTED_S:
            return Action.STOP
        if rival is not None and (rival.condition.has_cable, rival.priority) > (own.has_cable, self.priority):
            return Action.STOP
        if peer is None:
            return None
        peer_is_sounder = peer.condition.is_sound and not own.is_sound
        if can_switch(view) and (view.switch_asked or peer_is_sounder or now - self._plugged_at >= UNPLUGGED_S):
            return Action.STOP
        return Action.CONNECT if mirror.link == Link.OFF and now >= self._next_try else None

    def _begin(self, action: Action, view: View) -> None:
        self._action = action
        if action in (Action.START, Action.START_IN_DOUBT):
            self.phase = Phase.STARTING
            self._is_stale |= action == Action.START_IN_DOUBT and not self.served_alone
        elif action == Action.STOP:
            self.phase = Phase.STOPPING
        elif action == Action.RESCUE and view.peer is not None:
            self._rescuer = view.peer.boot_id

    def _remember(self, view: View, now: float) -> None:
        mirror, own, peer = view.mirror, view.own, view.peer
        if mirror.link == Link.CONNECTED:
            self._has_dialed, self._refusals, self._rescuer, self._retry_s = False, 0, "", RETRY_S
        if mirror.link != Link.CONNECTED or self._is_thawing(now):
            self._is_vouched = False
        elif mirror.peer_disk != Disk.NONE and peer is not None:
            # DRBD has compared the disks. If this one is whole now, it is not the older.
            self._is_vouched = peer.condition.was_mirror
        if mirror.link == Link.OFF and self._has_dialed and self._action is None:
            self._has_dialed = False
            self._refusals += 1

        if mirror.is_equal:
            self.served_alone = self._is_stale = False
        elif self.phase == Phase.SERVING and mirror.disk == Disk.WHOLE:
            self.served_alone = True
        if _serving_peer(view) is not None:
            self._served_at = self._yields_until = now
        elif self.phase != Phase.STANDBY and mirror.peer_disk == Disk.WHOLE:  # the other box can take over
            self._served_at = now
        if self._is_vouched:
            self._vouched_at = now
        if own.has_cable:
            self._plugged_at = now
        if own.has_address or not own.has_cable:
            self._unopposed_at = now
        if peer is not None or not own.has_address:
            self._unblocked_at = now

    def _wait_if_behind(self, view: View, now: float) -> None:
        """Without the link, a reboot of the active box or of a switch must not hand the gateway to an old disk."""
        is_losing = self.is_candidate and view.own.has_cable and not view.own.has_address
        if not is_losing or self.served_alone:
            self._undefeated_at = now
        if view.mirror.link == Link.CONNECTED or (self.is_split and view.peer is not None):
            self._is_behind, self._waits_until = False, now
        elif now - self._undefeated_at >= OUTVOTED_S:
            self._is_behind = True
        elif self._is_behind and view.own.has_address:
            self._is_behind, self._waits_until = False, now + ALONE_S


def can_switch(view: View) -> bool:
    """Tell whether the other box could take over with everything."""
    return view.mirror.is_equal and view.peer is not None and view.peer.condition.has_cable


def _serving_peer(view: View) -> Peer | None:
    return view.peer if view.peer is not None and view.peer.phase == Phase.SERVING else None
