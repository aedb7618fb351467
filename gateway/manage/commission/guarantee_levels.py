"""Determine a node's delivery guarantee level, its remaining risk, and the advice for the device.

From best to worst: the device retransmits (DEVICE); it has its own store-and-forward (NATIVE); QoS 0 data is stored on
arrival (INGEST, which applies at every level); a rebirth restores current values but no history (REBIRTH); a dead link
is only detected sooner (KEEP_ALIVE). A level counts only if a probe or the traffic has shown it; a profile, a QoS
flag or a retransmission is no proof of a buffer.
"""

import dataclasses
import enum
from typing import Final, final

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.problems.problem import argument
from gateway.manage.commission import link_loss
from gateway.manage.commission.profiles import Ncmd, Profile, Upgrade

RESENT: Final = ("qos1_persistent", "qos1_ram")
LOSSY: Final = ("qos1_no_retry", "qos0_lossy")


class Step(enum.Enum):
    """A guarantee level. The value is its name in profiles and output."""

    DEVICE = "device"
    NATIVE = "native"
    INGEST = "ingest"
    REBIRTH = "rebirth"
    KEEP_ALIVE = "keep_alive"


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Probed:
    """The result of a probe of this node."""

    verdict: str
    date: str
    firmware: str = ""
    is_sure: bool = True  # it has counted the values of an outage


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Advice:
    """A recommendation for a device. ``upgrade`` means that it changes the device's QoS; ``ncmd`` is the node command
    for that, if any.
    """

    to: Step
    text: str
    ncmd: Ncmd | None = None
    upgrade: bool = False


@final
@dataclasses.dataclass(frozen=True, slots=True)
class NodeLevel:
    """A node's guarantee level. ``why`` gives the reason for each higher level that it does not reach."""

    step: Step
    verdict: str
    source: str  # "probe", "wire", "profile" or "nothing"
    why: tuple[str, ...]
    remains: str  # what may still be lost
    advice: tuple[Advice, ...]


def stand(profile: Profile | None, facts: NodeFacts | None, probed: Probed | None, host_id: str = "") -> NodeLevel:
    """Return a node's delivery guarantee level.

    ``host_id`` is the gateway's own Sparkplug host id, used in the advice.
    """
    why: list[str] = []
    verdict, source = _verdict(profile, facts, probed, why)
    advice: list[Advice] = []
    if _device(verdict, source, facts, why):
        step = Step.DEVICE
    else:
        _advise_device(profile, facts, verdict, source, advice)
        if _native(verdict, source, facts, why):
            step = Step.NATIVE
        else:
            _advise_native(profile, host_id, advice)
            step = _below(profile, facts, why)
    if step is not Step.DEVICE:
        _advise_keep_alive(profile, facts, advice)
    if source in ("profile", "nothing"):
        node = argument(facts.node) if facts is not None else "GROUP/NODE"
        advice.append(Advice(Step.DEVICE, f"run the probe: forebay sparkplug probe {node}"))
    remains = _remains(step, verdict, source, profile, facts)
    return NodeLevel(step, verdict, source, tuple(why), remains, tuple(advice))


def _verdict(
    profile: Profile | None, facts: NodeFacts | None, probed: Probed | None, why: list[str]
) -> tuple[str, str]:
    """Return the verdict with the best evidence, and that evidence."""
    firmware = facts.firmware if facts is not None else ""
    if probed is not None and probed.verdict != "unknown":
        if firmware and probed.firmware and firmware != probed.firmware:
            why.append(f"the probe of {probed.date} was on firmware {probed.firmware}, now it is {firmware}")
        elif probed.verdict == "qos0_lossy" and facts is not None and facts.data_qos():
            why.append(f"the probe of {probed.date} was at QoS 0")
            return "unknown", "nothing"
        elif probed.verdict in RESENT and not probed.is_sure:
            why.append(f"the probe of {probed.date} saw retransmissions, but could not count the values of an outage")
        elif probed.verdict == "qos0_lossy" and _has_buffered(facts):
            why.append(f"the device has sent history since the probe of {probed.date}")
        else:
            return probed.verdict, "probe"
    if facts is not None and facts.data_qos() == 0 and _has_buffered(facts):
        return "qos0_native_sf", "wire"
    if profile is None:
        why.append("no profile matches and the node has not been probed")
        return "unknown", "nothing"
    if profile.expired(firmware):
        seen = profile.evidence.firmware_seen
        why.append(f"profile {profile.name} describes firmware {seen}, now it is {firmware}")
        return "unknown", "nothing"
    return profile.evidence.verdict, "profile"


def _device(verdict: str, source: str, facts: NodeFacts | None, why: list[str]) -> bool:
    """Tell whether the node reaches the level DEVICE, and add the reason to ``why``."""
    qos = facts.data_qos() if facts is not None else None
    if qos == 0:
        why.append("data arrives at QoS 0, so the device does not retransmit")
        return False
    if verdict not in RESENT:
        if qos and verdict == "qos1_no_retry" and source == "probe":
            why.append(f"data arrives at QoS {qos}, but the probe has shown a loss")
        elif qos and facts is not None and facts.resends:
            why.append("the device retransmits unacknowledged messages, but may publish nothing while it is offline")
        elif qos:
            why.append(f"data arrives at QoS {qos}, but no retransmission was observed")
        return False
    if source == "profile":
        why.append("the profile claims retransmission, but this is unverified")
        return False
    why.append("the device retransmits unacknowledged messages, and keeps its data while offline: probed")
    return True


def _has_buffered(facts: NodeFacts | None) -> bool:
    return facts is not None and facts.has_buffered()


def _native(verdict: str, source: str, facts: NodeFacts | None, why: list[str]) -> bool:
    """Tell whether the node reaches the level NATIVE, and add the reason to ``why``."""
    if verdict == "qos0_native_sf" and source != "profile":
        why.append(
            "the device has its own store-and-forward: " + ("probed" if source == "probe" else "seen on the wire")
        )
        return True
    if _has_buffered(facts):
        why.append("the device has its own store-and-forward: seen on the wire")
        return True
    if verdict == "qos0_native_sf":
        why.append("the profile claims store-and-forward, but this is unverified")
    return False


def _below(profile: Profile | None, facts: NodeFacts | None, why: list[str]) -> Step:
    """Choose among the three lowest levels, and add the reasons to ``why``."""
    if facts is not None and facts.loss_windows:
        why.append(f"periods in which messages may have been lost: {len(facts.loss_windows)}")
    if facts is None or not facts.seq_gaps:
        why.append("messages are stored on arrival, and no sequence gap was seen")
        return Step.INGEST
    why.append(f"{facts.seq_gaps} sequence gaps: messages were lost on the way to the gateway")
    silent = facts.rebirths_asked > 0 and facts.rebirths_answered == 0
    if silent or (profile is not None and profile.session.rebirth is False and not facts.rebirths_answered):
        why.append("the device does not respond to rebirth requests")
        return Step.KEEP_ALIVE
    return Step.REBIRTH


def _advise_device(
    profile: Profile | None, facts: NodeFacts | None, verdict: str, source: str, advice: list[Advice]
) -> None:
    upgrade = profile.upgrade if profile is not None and profile.upgrade.possible else None
    offered = None if facts is None else facts.upgrade or facts.qos_setting
    is_agreed = facts is not None and facts.upgrade is not None
    if offered is not None and (is_agreed or upgrade is None or upgrade.ncmd is None):
        upgrade = Upgrade(possible=True, text=f"Write {offered['value']} to {offered['metric']}.", ncmd=Ncmd(**offered))
    qos = facts.data_qos() if facts is not None else None
    if upgrade is None:
        return
    if qos or (qos is None and (verdict == "qos1_no_retry" or (source == "probe" and verdict in RESENT))):
        return  # it is set already
    text = upgrade.text
    if facts is not None and facts.upgrade_failed():
        text = "the upgrade was written and had no effect: set the QoS on the device itself, or correct its profile"
    advice.append(Advice(Step.DEVICE, text, upgrade.ncmd, True))


def _advise_native(profile: Profile | None, host_id: str, advice: list[Advice]) -> None:
    if profile is None or not profile.native.available:
        return
    text = profile.native.how or "enable the device's store-and-forward"
    if host_id and ("primary_host" in profile.native.trigger or not profile.native.trigger):
        text += f" The gateway's id is {host_id}."
    advice.append(Advice(Step.NATIVE, text))


def _advise_keep_alive(profile: Profile | None, facts: NodeFacts | None, advice: list[Advice]) -> None:
    seconds = facts.keep_alive_s if facts is not None else None
    least = profile.transport.keep_alive_min_s if profile is not None else None
    if seconds is None or (seconds and seconds <= max(least or 0, 5)):
        return
    window = f"about {seconds * 1.5:g} s of data" if seconds else "an unlimited amount of data"
    goal = f"{max(least or 5, 5)} s"
    advice.append(
        Advice(Step.KEEP_ALIVE, f"set its keep alive to {goal}: now {window} can be lost before a failure is detected")
    )


def _remains(step: Step, verdict: str, source: str, profile: Profile | None, facts: NodeFacts | None) -> str:
    measured = facts.measured if facts is not None else None
    if measured is not None and source != "probe":  # the node has changed, but it watches its link as before
        measured = measured | {"lost": None, "dead_link_lost": None}
    if step is Step.DEVICE:
        return link_loss.of_device(verdict == "qos1_persistent", facts, measured)
    if step is Step.NATIVE:
        return link_loss.of_native(profile, facts, measured)
    return link_loss.of_unbuffered(facts, measured)


def outcome(before: NodeFacts, after: NodeFacts, least: int = 1) -> tuple[bool | None, str]:
    """Return whether data arrived at QoS 1 or 2 after the device was commanded to raise its QoS, and the reason to
    show.

    ``before`` is the node's observed state at the time of the command, and ``after`` its current state. The result is
    None if fewer than ``least`` messages have arrived since the command.
    """
    at = [0, 0, 0]
    for name in ("NDATA", "DDATA"):
        was, now = before.qos.get(name, [0, 0, 0]), after.qos.get(name, [0, 0, 0])
        at = [sum_ + b - a for sum_, a, b in zip(at, was, now, strict=True)]
    if sum(at) < least:
        return None, f"{sum(at)} of {least} messages received so far"
    if at[0]:
        return False, f"{at[0]} of {sum(at)} messages still arrived at QoS 0"
    return True, f"all {sum(at)} messages arrived at QoS 1 or 2"
