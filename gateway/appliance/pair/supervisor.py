"""The loop of forebay-pair.service: observe the box, exchange heartbeats, and run the actions that the rules choose."""

import contextlib
import json
import math
import select
import socket
import time
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, final

from gateway.appliance.pair import election, memory, status
from gateway.appliance.pair.box import Box, say
from gateway.appliance.pair.heartbeat import INTERVAL_S, Heartbeat, Heartbeats, bound_socket
from gateway.appliance.pair.jobs import Job
from gateway.appliance.pair.rules import Action, Disk, Mirror, Phase, Rules, View
from gateway.appliance.updates.update_history import release_numbers
from gateway.common.installation import pair as files
from gateway.common.installation.slots import SWITCHING, TRIAL
from gateway.common.status.pair import PairStatus
from gateway.common.util.files import replace

ELECTION_STEP_S: Final = 0.1
SILENT_S: Final = 0.9  # then the rules do without the other box
ABSENT_S: Final = 5.0  # then the status does
FAILURE_S: Final = 300.0  # for so long after a failure, a box gets the gateway only as a last resort
REELECTION_S: Final = 60.0
STOP_S: Final = 120.0
HANDOVER_S: Final = 15.0  # for which a box that shuts down stays connected, to vouch for the other
SAVE_MS: Final = 600_000  # between two saves while only the time has changed
REQUESTS_MAX: Final = 4
_STARTS: Final = (Action.START, Action.START_IN_DOUBT)


class Running(NamedTuple):
    action: Action
    job: Job
    since: float


@final
class Supervisor:
    def __init__(self, box: Box, version: str, boot_id: str) -> None:
        self._box = box
        self._version_markers = (box.root / TRIAL, box.root / SWITCHING)
        self._switch_request = box.root / files.SWITCH
        self._version = version
        self._boot_id = boot_id
        self._memory = self._saved = memory.load(box.folder)
        self._rules = Rules(box.section.box == "a", self._memory.served_alone, time.monotonic())
        self._heartbeats = Heartbeats(box.ends)
        self._listener = bound_socket(box.ends, socket.SOCK_STREAM)
        self._listener.listen()
        self._running: Running | None = None
        self._last_action: Action | None = None
        self._saving: Job | None = None
        self._requests: list[Job] = []
        self._failure, self._failed_at = "", -math.inf
        self._rescue_error = ""
        self._is_ending = False
        self._served_at = -math.inf
        self._priority: int | None = None  # that keepalived has
        self._next_reelection = -math.inf
        self._status: PairStatus | None = None

    def run(self, keep_alive: Callable[[], None]) -> None:
        """Return after ``end``, when the gateway is handed over."""
        while not self._has_ended(time.monotonic()):
            self._step(time.monotonic())
            keep_alive()
            select.select(self._wakeups(time.monotonic()), [], [], self._pause_s())
        for job in [*self._requests, *([self._running.job] if self._running else [])]:
            job.interrupt()

    def end(self) -> None:
        self._is_ending = True

    def _wakeups(self, now: float) -> list[int]:
        """Return the descriptors that end a pause early.

        The standby must learn at once that the active box stops. Each step sends a heartbeat, so only one of the
        boxes may wake for them.
        """
        descriptors = [self._running.job.answer.fileno()] if self._running else []
        other = self._heartbeats.heard_since(now - SILENT_S)
        if self._rules.phase == Phase.STANDBY and other is not None and other.phase == Phase.SERVING:
            descriptors.append(self._heartbeats.fileno())
        return descriptors

    def _pause_s(self) -> float:
        """Look more often when a takeover is near."""
        is_waiting = self._rules.is_candidate and self._rules.phase == Phase.STANDBY
        return ELECTION_STEP_S if is_waiting and self._box.mirror().is_equal else INTERVAL_S

    def _has_ended(self, now: float) -> bool:
        if not self._is_ending or self._rules.phase != Phase.STANDBY:
            return False
        mirror = self._box.mirror()
        return not mirror.is_equal or mirror.peer_is_primary or now - self._served_at > HANDOVER_S

    def _step(self, now: float) -> None:
        box, rules = self._box, self._rules
        self._finish_action(now)
        if box.is_disk_hung(now):
            box.reboot("the disk does not answer")
        if failure := box.take_failure():
            self._note_failure(failure, now)

        mirror = box.mirror()
        own = self._own_heartbeat(mirror, now)
        self._heartbeats.receive(own, now)
        other = self._heartbeats.heard_since(now - SILENT_S)
        self._remember(mirror, own, other)
        self._set_settings_gate(now)
        if action := rules.step(self._view(mirror, own, other), now):
            self._begin(action, other, now)

        own = own._replace(phase=rules.phase, priority=rules.priority)
        self._heartbeats.send(own)
        self._tell_keepalived(own, now)
        self._publish_status(mirror, own, now)
        self._answer_requests()
        if rules.phase != Phase.STANDBY:
            self._served_at = now
        elif (fresh := self._heartbeats.heard_since(now)) and fresh.phase == Phase.SERVING:
            has_new_time = box.follow_clock(fresh)
            if has_new_time and len(self._requests) < REQUESTS_MAX:
                self._requests.append(Job(box.save_clock))

    def _note_failure(self, failure: str, now: float) -> None:
        """A failure that has just driven the gateway from the other box is no reason to hand it back."""
        other = self._heartbeats.heard_since(now - ABSENT_S)
        if other is None or other.failure != failure:
            self._failure, self._failed_at = failure, now

    def _own_heartbeat(self, mirror: Mirror, now: float) -> Heartbeat:
        box, rules = self._box, self._rules
        return Heartbeat(
            boot_id=self._boot_id,
            hostname=socket.gethostname(),
            version=self._version,
            may_change_version=any(marker.exists() for marker in self._version_markers),
            volume_id=self._memory.volume_id,
            volume_bytes=box.volume_bytes() if mirror.disk == Disk.WHOLE else 0,
            partition_bytes=box.partition_bytes(),
            phase=rules.phase,
            priority=rules.priority,
            has_address=election.is_elected(box.section),
            has_cable=box.has_cable(),
            has_disk=mirror.disk != Disk.NONE,
            failure=self._failure if now - self._failed_at < FAILURE_S else box.defect(),
            is_split=rules.is_split and rules.phase == Phase.STANDBY,
            rescue_error=self._rescue_error,
            equal_at_ms=self._memory.equal_at_ms,
            clock_ms=time.time_ns() // 1_000_000,
            clock_is_valid=box.has_valid_clock(),
            broker_answers=box.broker_answers(),
            is_on_trial=(box.root / TRIAL).exists(),
        )

    def _view(self, mirror: Mirror, own: Heartbeat, other: Heartbeat | None) -> View:
        return View(
            mirror,
            own.as_peer().condition,
            None if other is None else other.as_peer(),
            has_volume=bool(self._memory.volume_id),
            must_stop=self._is_ending or self._box.has_volume_errors(),
            switch_asked=self._switch_request.exists(),
        )

    def _remember(self, mirror: Mirror, own: Heartbeat, other: Heartbeat | None) -> None:
        known = self._memory._replace(served_alone=self._rules.served_alone)
        if other is not None:
            if other.volume_id and not known.volume_id:
                self._box.join()
            known = known._replace(
                volume_id=known.volume_id or other.volume_id,
                peer_hostname=other.hostname,
            )
        is_mirrored = mirror.is_equal and other is not None and Phase.SERVING in (own.phase, other.phase)
        if is_mirrored or own.clock_ms < known.equal_at_ms:  # a clock that is behind gives new messages earlier times
            known = known._replace(equal_at_ms=own.clock_ms)
        self._memory = known

        if mirror.is_equal and 0 <= known.equal_at_ms - self._saved.equal_at_ms < SAVE_MS:
            known = known._replace(equal_at_ms=self._saved.equal_at_ms)  # an earlier time only makes a rescue longer
        self._save(known)

    def _save(self, known: memory.Memory) -> None:
        """Save in a job, since this loop has to notice a disk that hangs."""
        if self._saving is not None and (result := self._saving.result()):
            self._saving = None
            if result.error:
                say(f"the pair's state cannot be saved: {result.error}")
        if self._saving is None and known != self._saved:
            self._saved, self._saving = known, Job(partial(memory.save, self._box.folder, known))

    def _set_settings_gate(self, now: float) -> None:
        """Keep the settings as they are while an older version may take over. A box that stays silent cannot."""
        other = self._heartbeats.heard_since(now - 60 * files.UNSETTLED_MINUTES)
        is_older = other is not None and release_numbers(other.version) < release_numbers(self._version)
        is_on_trial = other is not None and other.is_on_trial
        if is_older or is_on_trial:
            (self._box.root / files.UNSETTLED).touch()
        else:
            (self._box.root / files.UNSETTLED).unlink(missing_ok=True)

    def _begin(self, action: Action, other: Heartbeat | None, now: float) -> None:
        box = self._box
        if action != self._last_action:
            say(action)
        self._last_action = action
        if action == Action.STOP:
            for request in self._requests:  # they use the volume
                request.interrupt()
        # If a third disk has been in the pair meanwhile, only the earlier of the two times is right.
        equal_at_ms = min(self._memory.equal_at_ms, other.equal_at_ms) if other else 0
        work: dict[Action, Callable[[], str | None]] = {
            Action.CREATE: box.create_volume,
            Action.CONNECT: box.connect,
            Action.DISCONNECT: box.disconnect,
            Action.START: partial(box.start, in_doubt=False, peer_hostname=self._memory.peer_hostname),
            Action.START_IN_DOUBT: partial(box.start, in_doubt=True, peer_hostname=self._memory.peer_hostname),
            Action.STOP: box.stop,
            Action.RESCUE: partial(box.rescue, equal_at_ms),
            Action.DISCARD: partial(box.connect, discard=True),
            Action.ERASE: box.erase,
            Action.REBOOT: partial(box.reboot, "the disk has failed, and no box is active"),
        }
        self._running = Running(action, Job(work[action]), now)

    def _finish_action(self, now: float) -> None:
        if self._running is None:
            return
        action, job, since = self._running
        result = job.result()
        if action == Action.STOP and (result.error if result else now - since > STOP_S):
            self._box.reboot("the gateway does not stop")
        if result is None:
            return
        self._running = None
        self._rules.finished(not result.error, now)
        if result.error:
            say(f"{action} has failed: {result.error}")
        if action == Action.CREATE:
            self._memory = self._memory._replace(volume_id=result.value)
        elif action == Action.RESCUE:
            self._rescue_error = result.error
        elif action in _STARTS and result.error:
            self._failure, self._failed_at = result.error, now

    def _tell_keepalived(self, own: Heartbeat, now: float) -> None:
        priority = self._rules.priority if self._rules.is_candidate else None
        if own.has_address and now >= self._next_reelection and election.lacks_address(self._box.section):
            priority, self._next_reelection = None, now + REELECTION_S  # for one step
        if priority != self._priority:
            election.stand(self._box.root / files.RUNTIME, priority)
            self._priority = priority

    def _publish_status(self, mirror: Mirror, own: Heartbeat, now: float) -> None:
        box, since = self._box, now - ABSENT_S
        other, refusal = self._heartbeats.heard_since(since), self._heartbeats.refusal_since(since)
        new = status.describe(box.section, mirror, own, other, refusal, 0 if mirror.is_equal else box.copied_percent())
        if not new["can_switch"]:  # a request does not wait for a later chance
            self._switch_request.unlink(missing_ok=True)
        if new != self._status:
            self._status = new
            replace(box.root / files.STATUS, json.dumps(new).encode(), 0o644, lasting=False)
            say(f"{new['this']['role']}, {new['state']}: {new['reason']}".removesuffix(": "))

    def _answer_requests(self) -> None:
        self._requests = [request for request in self._requests if request.result() is None]
        if len(self._requests) < REQUESTS_MAX and self._rules.phase in (Phase.STANDBY, Phase.SERVING):
            with contextlib.suppress(OSError), self._listener.accept()[0] as accepted:
                self._requests.append(Job(partial(self._box.answer, accepted, self._rules.phase == Phase.SERVING)))
