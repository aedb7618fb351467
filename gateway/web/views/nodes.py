"""Template values for Sparkplug nodes."""

from collections.abc import Iterable, Mapping
from typing import Final

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.status.sparkplug import WITHOUT_BIRTH, NodeRow
from gateway.manage.commission.guarantee_levels import Step
from gateway.manage.commission.profiles import Profile
from gateway.manage.commission.protection import protection_of
from gateway.manage.operations.probe_runs import run_of
from gateway.web.render import Values
from gateway.web.views.values import NodeValues

NODES_MAX: Final = 100  # in the list
DEVICES_MAX: Final = 20  # of each
STEPS: Final = {
    Step.DEVICE: "the device retransmits",
    Step.NATIVE: "the device stores and forwards",
    Step.INGEST: "messages are stored on arrival",
    Step.REBIRTH: "rebirth after sequence gaps",
    Step.KEEP_ALIVE: "link failure detection only",
}
VERDICTS: Final = {
    "qos1_persistent": "QoS 1, stored on the device",
    "qos1_ram": "QoS 1, buffered in device RAM",
    "qos1_no_retry": "QoS 1, no retransmission",
    "qos0_native_sf": "QoS 0, native store and forward",
    "qos0_lossy": "QoS 0, no buffering",
    "unknown": "buffering unknown",
}
SOURCES: Final = {
    "probe": "Based on a probe",
    "wire": "Based on observed traffic",
    "profile": "Based on the device profile",
    "nothing": "Device buffering not tested",
}
WHY: Final = {
    "seq_gap": "sequence gap",
    "connection": "connection lost",
    "restart": "the gateway was restarted",
}


def tree(
    rows: Iterable[NodeRow], online: Mapping[str, bool], text: str, known: dict[str, Profile], host_id: str
) -> Values:
    """Return the groups with their nodes. ``rows`` are the first of those whose names contain ``text``."""
    groups: dict[str, list[Values]] = {}
    for row in rows:
        group, _, edge = row["node"].partition("/")
        groups.setdefault(group, []).append(brief(row, known, host_id) | {"edge": edge})
    matches = sum(text.casefold() in key.casefold() for key in online)
    return {
        "groups": [{"group": group, "nodes": nodes} for group, nodes in groups.items()],
        "total": len(online),
        "online": sum(online.values()),
        "more": max(0, matches - NODES_MAX),
    }


def brief(row: NodeRow, known: dict[str, Profile], host_id: str) -> Values:
    """Return the template values of a node in a list."""
    facts = NodeFacts.from_dict(row)
    found = protection_of(known.values(), facts, host_id)
    stands = found.level
    return {
        "row": row,
        "node": row["node"],
        "online": _online(row) or row.get("without_birth", False),
        "state": _state(row),
        "verdict": VERDICTS.get(stands.verdict, stands.verdict),
        "safe": stands.step in (Step.DEVICE, Step.NATIVE),
        "step": STEPS[stands.step],
        "qos": "-" if facts.data_qos() is None else str(facts.data_qos()),
        "devices": sorted(row["devices"])[:DEVICES_MAX],
        "more_devices": max(0, len(row["devices"]) - DEVICES_MAX),
        "answer": found.answer,
        "next": found.next_step,
        "is_upgraded": facts.upgrade is not None,
    }


def node(row: NodeRow, known: dict[str, Profile], host_id: str, values: NodeValues) -> Values:
    """Return the template values of a node's page."""
    facts = NodeFacts.from_dict(row)
    found = protection_of(known.values(), facts, host_id)
    stands = found.level
    return brief(row, known, host_id) | {
        "why": stands.why,
        "no_birth": WITHOUT_BIRTH if row.get("without_birth") else "",
        "product": found.product and found.product.title,
        "product_advice": _product_advice(found.product),
        "can_upgrade": any(advice.ncmd for advice in stands.advice) or facts.data_qos() == 0,
        "has_fallen": facts.has_fallen(),
        "run": run_of(facts.node),
        "source": SOURCES.get(stands.source, stands.source),
        "advice": [advice.text for advice in stands.advice if advice.to is Step.KEEP_ALIVE],
        "made": " ".join(filter(None, (row["make"], row["model"], row["firmware"]))),
        "version": {3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5.0"}.get(row["mqtt_version"] or 0, ""),
        "clean": {None: "not seen", True: "clean", False: "persistent"}[row["clean"]],
        "causes": WHY,
        "upgrade": facts.upgrade,
        "read": values,
        "values": _current(values.rows(), facts),
    }


def _current(devices: list[Values], facts: NodeFacts) -> list[Values]:
    """Leave out the birth's value of the QoS setting once the upgrade has replaced it."""
    if facts.upgrade is None or not facts.data_qos():
        return devices
    outdated = {"name": facts.upgrade["metric"], "updated": False}
    for device in devices:
        if not device["device"]:
            device["metrics"] = [metric for metric in device["metrics"] if not outdated.items() <= metric.items()]
    return devices


def _product_advice(product: Profile | None) -> list[str]:
    if product is None:
        return []
    buffer = [f"Its own buffer: {product.native.how}"] if product.native.how else []
    return [*buffer, f"QoS 1: {product.upgrade.text}"]


def _online(row: NodeRow) -> bool:
    return bool(row["connected"] and row["born"])


def _state(row: NodeRow) -> str:
    if row.get("without_birth"):
        return "online, no birth"
    if _online(row):
        return "online"
    return "connected, no birth yet" if row["connected"] else "offline"
