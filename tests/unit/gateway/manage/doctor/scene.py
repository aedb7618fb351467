"""A correctly configured plant, in which a test changes one thing."""

import dataclasses
from typing import Any

from gateway.broker.server.snapshot import Ask, Gateway, Snapshot
from gateway.common.status.diagnostics import Client, Route, Session
from gateway.manage.doctor.doctor import examine
from gateway.manage.doctor.finding import Finding, Report
from gateway.manage.doctor.snapshot_index import Case

PLC, HISTORIAN = "plc", "historian"


def scene(
    publisher: dict[str, Any] | None = None,
    collector: dict[str, Any] | None = None,
    session: dict[str, Any] | None = None,
    route: dict[str, Any] | None = None,
    gateway: dict[str, Any] | None = None,
    **others: Any,
) -> Snapshot:
    """Build a plant snapshot: ``plc`` publishes ``line/1`` and ``historian`` subscribes to ``line/#``, both at QoS 1.
    Each argument overrides fields.
    """
    plc = Client(client_id=PLC, peer="10.0.0.1:4711", publishes=True, largest=100)
    historian = Client(client_id=HISTORIAN, peer="10.0.0.2:4712", asked={"line/#": 1})
    held = Session(client_id=HISTORIAN, subscriptions={"line/#": 1}, window=32)
    topic = Route(publisher=PLC, topic="line/1", qos=(1,), targets={HISTORIAN: 1})
    plc, historian = dataclasses.replace(plc, **publisher or {}), dataclasses.replace(historian, **collector or {})
    held = dataclasses.replace(held, **{"client_id": historian.client_id, **(session or {})})
    topic = dataclasses.replace(topic, **{"publisher": plc.client_id, "targets": {held.client_id: 1}, **(route or {})})
    sessions = {held.client_id: held, **others.get("sessions", {})}
    declared = [rule.client_id for rule in (gateway or {}).get("collectors", ())]
    return Snapshot(
        gateway=dataclasses.replace(Gateway(message_bytes=60), **gateway or {}),
        clients={plc.client_id: plc, historian.client_id: historian, **others.get("clients", {})},
        sessions=sessions,
        timestamped=frozenset([*sessions, *declared]),
        routes=(topic, *others.get("routes", ())),
        nodes=others.get("nodes", ()),
        uplinks=others.get("uplinks", ()),
    )


def case(snapshot: Snapshot, **ask: Any) -> Case:
    return Case(snapshot, Ask(**ask))


def report(snapshot: Snapshot, **ask: Any) -> Report:
    return examine(snapshot, Ask(**ask))


def only(snapshot: Snapshot, **ask: Any) -> Finding:
    """Return the only finding."""
    findings = report(snapshot, **ask).findings
    assert len(findings) == 1, [(f.code, f.what) for f in findings]
    return findings[0]


def codes(snapshot: Snapshot, **ask: Any) -> list[str]:
    return [finding.code for finding in report(snapshot, **ask).findings]
