"""Turn a probe's findings into a verdict, its evidence, and a draft profile of the node."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from gateway.manage.commission.outage_analysis import Outage
from gateway.manage.commission.probe import Findings

BUFFERED_SHARE: Final = 0.9  # a device that delivers this share of its data after an outage has a buffer
MAKE: Final = "properties/hardware make"
MODEL: Final = "properties/hardware model"
FIRMWARE: Final = ("properties/fw", "properties/firmware version")
DATATYPES: Final = {4: "Int64", 8: "UInt64", 1: "Int8"}  # of bdSeq, as profiles name them


@final
@dataclass(frozen=True, slots=True)
class ProbeVerdict:
    verdict: str
    confidence: str  # "high", "medium", "low", "none"
    evidence: tuple[str, ...]  # a line for each step


def judge(findings: Findings) -> ProbeVerdict:
    """Return the verdict, which is "unknown" if the probe could not be completed."""
    qos = findings.data_qos()
    evidence = _evidence(findings)
    if qos is None or (findings.failed and findings.outage is None):
        return ProbeVerdict("unknown", "none", evidence)
    stores = _stores(findings.outage)
    if qos == 0:
        if stores is None:
            return ProbeVerdict("qos0_lossy", "low", evidence)
        sure = "high" if findings.counter else "medium"
        return ProbeVerdict("qos0_native_sf" if stores else "qos0_lossy", sure, evidence)
    if findings.unacked is None or findings.resent is None:
        return ProbeVerdict("unknown", "low", evidence)
    outage = findings.outage
    if findings.resent < findings.unacked or (outage is not None and outage.complete is False):
        return ProbeVerdict("qos1_no_retry", "high", evidence)
    survived = _survived(findings)
    sure = "high" if outage is not None and outage.complete else "medium"
    return ProbeVerdict("qos1_persistent" if survived else "qos1_ram", sure, evidence)


def figures(findings: Findings) -> dict[str, int | None]:
    """Return the figures that the gateway keeps with the node; see ``Measured``."""
    outage, dead_link = findings.outage or Outage(), findings.half_open or Outage()
    return {
        "outage_s": _seconds(outage.away_ms),
        "made": outage.made_away or outage.made,
        "lost": outage.missing,
        "dead_link_s": _seconds(findings.noticed_ms),
        "dead_link_lost": dead_link.missing,
        "unnoticed_s": _seconds(findings.unnoticed_ms),
    }


def _seconds(ms: int | None) -> int | None:
    return round(ms / 1000) if ms else None


def _stores(outage: Outage | None) -> bool | None:
    """Tell whether the node buffers its data while offline."""
    if outage is None:
        return None
    if outage.made is not None and outage.missing is not None:
        return outage.late > 0 and outage.made - outage.missing >= BUFFERED_SHARE * outage.made
    return True if outage.late and outage.historical else None


def _survived(findings: Findings) -> bool | None:
    """Tell whether the node's buffered data survived its restart."""
    outage, before = findings.reboot, findings.outage
    if outage is None or (before is not None and before.idle):
        return None
    if outage.late == 0:
        return False
    return True if outage.late and not outage.missing else None


def _evidence(findings: Findings) -> tuple[str, ...]:
    lines = []
    qos = findings.data_qos()
    if qos is not None:
        by = f"counter {findings.counter}" if findings.counter else "timestamps (no counter metric)"
        lines.append(f"data at QoS {qos}, usually every {findings.interval_ms} ms; judged by {by}")
    if findings.unacked is not None:
        again = f"{findings.resent} of {findings.unacked} unacknowledged messages were retransmitted"
        if findings.resent:
            place = (findings.replay_order or "without a birth").replace("_", " ")
            again += f", {'with' if findings.resent_dup else 'without'} DUP, {place}"
        lines.append(again)
    for name, outage in (("outage", findings.outage), ("dead link", findings.half_open)):
        if outage is not None:
            lines.append(f"{name} of {outage.away_ms / 1000:.1f} s: {_outage_result(outage)}")
    if findings.noticed_ms is not None:
        lines.append(f"link failure detected after {findings.noticed_ms / 1000:.1f} s")
    if findings.unnoticed_ms is not None:
        lines.append(f"the node had not noticed the dead link after {findings.unnoticed_ms // 1000} s")
    if findings.reboot is not None:
        survived = {True: "buffered data", False: "no buffered data", None: ("an unknown part of the buffered data")}
        lines.append(f"restart in an outage: {survived[_survived(findings)]} arrived afterwards")
    if findings.overflow is not None:
        dropped = f", the {findings.overflow.dropped} were dropped" if findings.overflow.dropped else ""
        lines.append(f"outage of {findings.overflow.away_ms / 1000:.0f} s: {findings.overflow.late} kept{dropped}")
    lines += [f"{step.replace('_', '-')} skipped: {why}" for step, why in findings.skipped.items()]
    if findings.failed:
        lines.append(f"ended early: {findings.failed}")
    return tuple(lines)


def _outage_result(outage: Outage) -> str:
    if outage.idle:
        return "inconclusive, the counter did not advance: choose one that keeps counting offline"
    if outage.made is None or outage.missing is None:
        return f"{outage.late} messages arrived afterwards, of an unknown total"
    text = f"{outage.missing} of its {outage.made_away or outage.made} values lost"
    if outage.historical:
        text += f", {outage.historical} marked is_historical"
    if outage.late and outage.before_birth:
        text += f", {outage.before_birth} before the birth"
    return text


def _firmware(texts: Mapping[str, str]) -> str | None:
    """Prefer the property that the broker reads from each birth, since a different text would void the probe."""
    watched = [value for name, value in texts.items() if name in FIRMWARE]
    if watched:
        return watched[-1]
    return next((value for name, value in texts.items() if "firmware" in name or "/fw" in name), None)


def draft(
    node: str,
    findings: Findings,
    judged: ProbeVerdict,
    properties: dict[str, str],
    aliases: bool,
    date: str,
    qos_metric: tuple[str, str] | None = None,
) -> dict[str, Any]:
    """Return a draft profile of this node, without the properties that the probe did not determine.

    ``properties`` are the text properties of the node's births, ``aliases`` tells whether its data used aliases, and
    ``date`` is today, as in 2026-11-30. ``qos_metric`` is the name and datatype of the metric that sets the node's QoS.
    """
    texts = {name.lower(): value for name, value in properties.items() if value}
    make, model = texts.get(MAKE), texts.get(MODEL)
    firmware = _firmware(texts)
    evidence = {
        "date": date,
        "method": "probe",
        "verdict": judged.verdict,
        "confidence": judged.confidence,
        "source": [f"probe of {node}", *judged.evidence],
        "expires_on_firmware_change": True,
        "fallback": "native" if judged.verdict == "qos0_native_sf" else "ingest",
    }
    if firmware:
        evidence["firmware_seen"] = firmware
    sections: dict[str, Mapping[str, object]] = {
        "transport": _transport(findings),
        "retry": _retry(findings),
        "native": _native(findings, judged),
        "session": _session(findings),
        "codec": {"aliases": aliases},
    }
    known = {name: {key: item for key, item in values.items() if item is not None} for name, values in sections.items()}
    return {
        "name": name_of(node),
        "title": f"{node}, as probed",
        "identity": {"vendor": make or "not said", "model": model or "not said", "firmware": firmware or "any"},
        "match": {"topic": [node.replace("*", "?")]},  # a Sparkplug id may contain *, which matches any text
        **{name: values for name, values in known.items() if values},
        "evidence": evidence,
        "upgrade": _upgrade(findings, qos_metric),
    }


def name_of(node: str) -> str:
    """Return the name of the profile that is specific to this node."""
    return re.sub(r"[^a-z0-9]+", "-", node.lower()).strip("-") or "node"


def _transport(findings: Findings) -> dict[str, int | dict[str, int] | None]:
    levels = {name: qos for name, qos in findings.qos.items() if name[1:] in ("BIRTH", "DATA", "DEATH")} or None
    if (connect := findings.connect) is None:
        return {"qos": levels}
    return {
        "qos": levels,
        "keep_alive_s": connect.keep_alive_s,
        "clean": connect.clean,
        "will_qos": connect.will_qos,
        "client_id_stable": len(findings.client_ids) == 1,
    }


def _retry(findings: Findings) -> dict[str, bool | str | None]:
    survived = _survived(findings)
    resends = None if findings.unacked is None else findings.resent == findings.unacked
    late = findings.outage is not None and findings.outage.late > 0
    overflow = findings.overflow
    full = overflow is not None and bool(overflow.missing)
    queue = None
    if late and survived is not None:
        queue = "disk" if survived else "ram"
    return {
        "resends": resends,
        "sets_dup": findings.resent_dup,
        "replay_order": findings.replay_order,
        "queue": queue,
        "queue_limit": f"{overflow.late} messages" if overflow is not None and full else None,
        "drop_policy": overflow.dropped if overflow is not None and full else None,
        "survives_reboot": survived,
    }


def _native(findings: Findings, judged: ProbeVerdict) -> dict[str, bool | str | list[str] | None]:
    outage = findings.outage
    if judged.verdict != "qos0_native_sf" or outage is None:
        return {}
    covers = findings.half_open.complete if findings.half_open is not None else None
    return {
        "available": True,
        "trigger": ["link"],
        "is_historical": outage.historical > 0,
        "original_timestamps": outage.original_timestamps,
        "order": outage.order,
        "covers_keep_alive": covers,
        "how": "Already enabled.",
    }


def _session(findings: Findings) -> dict[str, bool | str | None]:
    outage = findings.outage
    return {
        "bdseq_matches": findings.bdseq_matches,
        "bdseq_type": DATATYPES.get(findings.bdseq_type),
        "seq_given": outage.seq_given if outage is not None else None,
        "seq_gaps_after_outage": outage.seq_gaps if outage is not None else None,
    }


def _upgrade(findings: Findings, qos_metric: tuple[str, str] | None) -> dict[str, bool | str | dict[str, str | int]]:
    if qos_metric is not None:
        name, datatype = qos_metric
        ncmd: dict[str, str | int] = {"metric": name, "datatype": datatype, "value": 1}
        return {"possible": True, "text": f"Write 1 to {name} with forebay sparkplug upgrade.", "ncmd": ncmd}
    if findings.data_qos():
        return {"possible": True, "text": f"The device already publishes data at QoS {findings.data_qos()}."}
    return {
        "possible": False,
        "text": "Not known: look for a QoS setting of the device, and probe again once it is set.",
    }
