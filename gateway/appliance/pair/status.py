"""Describe the pair to its owner."""

from gateway.appliance.pair.heartbeat import Heartbeat
from gateway.appliance.pair.rules import Disk, Link, Mirror, Phase
from gateway.appliance.provisioning.pair_section import PairSection
from gateway.appliance.updates.update_history import release_numbers
from gateway.common.status.pair import ABSENT, ACTIVE, PROTECTED, SPLIT, STANDBY, UNPROTECTED, PairBox, PairStatus


def describe(
    section: PairSection, mirror: Mirror, own: Heartbeat, other: Heartbeat | None, refusal: str, copied_percent: int
) -> PairStatus:
    other_letter = "b" if section.box == "a" else "a"
    if other is None:
        state, reason = UNPROTECTED, refusal or f"box {other_letter} does not answer on the link ({section.link})"
    elif own.is_split or other.is_split:
        error = own.rescue_error or other.rescue_error
        state, reason = SPLIT, f"nothing is overwritten: {error}" if error else "the standby's messages are being saved"
    else:
        reason = (
            _trouble(section.box, own)
            or _trouble(other_letter, other)
            or _mirror_trouble(mirror, copied_percent, has_volume=bool(own.volume_id or other.volume_id))
            or _role_trouble(own, other)
        )
        state = UNPROTECTED if reason else PROTECTED
    return {
        "state": state,
        "reason": reason,
        "addresses": section.ips,
        "can_switch": own.phase == Phase.SERVING and mirror.is_equal and other is not None and other.has_cable,
        "this": _box(section.box, own),
        "other": _box(other_letter, other),
    }


def _trouble(letter: str, box: Heartbeat) -> str:
    if not box.has_disk:
        return f"the disk of box {letter} has failed"
    if not box.has_cable:
        return f"box {letter} has no connection to the plant network"
    return f"box {letter} has failed: {box.failure}" if box.failure else ""


def _mirror_trouble(mirror: Mirror, copied_percent: int, has_volume: bool) -> str:
    if mirror.link != Link.CONNECTED:
        return "the disks are not connected"
    if not has_volume:
        return "the pair is being set up"
    if mirror.disk == mirror.peer_disk == Disk.PARTIAL:
        return "neither disk has a whole copy: if that lasts, switch both boxes off and flash both"
    return "" if mirror.is_equal else f"the standby's disk is being copied: {copied_percent // 10 * 10}%"


def _role_trouble(own: Heartbeat, other: Heartbeat) -> str:
    active, standby = (own, other) if own.phase == Phase.SERVING else (other, own)
    if active.phase != Phase.SERVING:
        return "no box is active yet"
    if not active.broker_answers:
        return "the broker of the active box does not answer yet"
    if standby.may_change_version:
        return "the standby is being updated"
    if release_numbers(standby.version) < release_numbers(active.version):
        advice = "reboot the active box" if active.may_change_version else "install the update again"
        return f"the standby runs the older version {standby.version}: {advice}"
    return ""


def _box(letter: str, box: Heartbeat | None) -> PairBox:
    if box is None:
        return {"box": letter, "role": ABSENT, "hostname": "", "version": ""}
    role = ACTIVE if box.phase == Phase.SERVING else STANDBY
    return {"box": letter, "role": role, "hostname": box.hostname, "version": box.version}
