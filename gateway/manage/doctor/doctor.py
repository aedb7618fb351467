"""Run all checks on a snapshot and decide whether each flow is buffered."""

import dataclasses
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, final

from gateway.broker.server.snapshot import Ask, Snapshot
from gateway.common.problems.findings import ALWAYS, COLLECTOR_AWAY, DEAD_LINK, GATEWAY_DOWN, NOTE
from gateway.common.status.diagnostics import Route
from gateway.manage.doctor import checks, generated_ids
from gateway.manage.doctor.finding import NO, ONLY_WHILE, YES, Finding, Flow, Report, finding_of, ranked
from gateway.manage.doctor.snapshot_index import Case

TOPICS_SHOWN: Final = 5  # of a flow
FLOWS_MAX: Final = 1000  # in a report
WORST: Final = (NO, ONLY_WHILE, YES)


def examine(snapshot: Snapshot, ask: Ask) -> Report:
    snapshot = generated_ids.merged(snapshot)
    case = Case(snapshot, ask)
    findings = _findings(case)
    if ask.errors_only:
        return Report(ask.outage_s, findings=findings)
    flows = sorted(_flows(case, findings), key=_rank)
    # Subscribers such as dashboards need no buffering: their flows get a verdict, but raise no findings.
    if case.sessions.keys() - case.names:
        others = Case(snapshot, ask, bystanders=True)
        if any(targets for _, targets in others.routes):
            flows += sorted(_flows(others, _findings(others)), key=_rank)
    left_out = max(0, len(flows) - FLOWS_MAX)
    return Report(ask.outage_s, flows[:FLOWS_MAX], findings, left_out, snapshot.routes_left_out, len(snapshot.routes))


def _findings(case: Case) -> list[Finding]:
    return ranked(
        finding_of(found) for found in checks.cheap.run(case) if found.raises_alarm or not case.ask.errors_only
    )


def _rank(flow: Flow) -> int:
    return WORST.index(flow.buffered)


class _FlowKey(NamedTuple):
    publisher: str
    collector: str
    published: tuple[int, ...]  # the QoS levels at which the topic is published
    subscribed: int  # the QoS of the subscription
    sparkplug: bool
    expiry_s: int | None


def _flows(case: Case, findings: list[Finding]) -> Iterator[Flow]:
    """Group topics with the same publisher, collector and QoS into flows."""
    together: dict[_FlowKey, list[Route]] = {}
    for route, targets in case.routes:
        for collector, qos in targets.items():
            key = _FlowKey(route.publisher, collector, route.qos, qos, route.sparkplug, case.expiry_of(route))
            together.setdefault(key, []).append(route)
    known = Index(list(filter(_touches_flows, findings)))
    sharing_node_id = {client for clients in case.snapshot.duplicate_nodes.values() for client in clients}
    for (publisher, collector, published, subscribed, sparkplug, expiry_s), routes in together.items():
        # By code: true if such a finding does not apply to this flow, although it is about one of its two ends.
        unaffected = {
            "publish_qos0": 0 not in published,
            "subscription_qos0": subscribed > 0,
            "publisher_message_expiry": expiry_s is None or expiry_s >= case.ask.outage_s,
            "message_expiry": expiry_s is not None,  # the setting is only a default
            "publish_denied": True,  # such topics have no flow
            "device_ttl": expiry_s is not None,  # likewise
            "duplicate_node_id": publisher not in sharing_node_id,
        }
        touching = [f for f in known.between(publisher, collector) if not unaffected.get(f.code)]
        queued = case.queues_qos0(collector, subscribed)
        if queued:  # what other collectors lose does not concern this one
            touching = [_in_transit(f) if f.code == "publish_qos0" else f for f in touching]
        troubles = [f for f in touching if f.severity != NOTE or f.loses]
        raised = (sparkplug and case.gateway.bridge) or queued
        lowest = min(published)
        qos = max(lowest, subscribed) if case.gateway.upgrade_qos else min(max(lowest, int(raised)), subscribed)
        flow = Flow(
            publisher,
            tuple(route.topic for route in routes[:TOPICS_SHOWN]),
            len(routes),
            collector,
            published,
            subscribed,
            qos,
            buffered=YES,
            because="the queue covers the outage; whether the source keeps its own values was not checked",
            loses=tuple(dict.fromkeys(loss for f in troubles for loss in f.loses)),
            findings=tuple(dict.fromkeys(f.code for f in touching)),
        )
        yield _judged(flow, troubles)


def _touches_flows(finding: Finding) -> bool:
    diagnosis = finding.found and finding.found.problem.diagnosis
    return not diagnosis or diagnosis.touches_flows


def _in_transit(finding: Finding) -> Finding:
    """Narrow a finding about QoS 0 to the loss on the way to the gateway."""
    return dataclasses.replace(finding, loses=(GATEWAY_DOWN, DEAD_LINK), only_while="the source is connected")


@final
class Index:
    """Findings indexed by publisher and collector, in their original order."""

    def __init__(self, findings: list[Finding]) -> None:
        self._findings = findings
        self._positions: dict[tuple[str, str], list[int]] = {}
        for position, finding in enumerate(findings):
            self._positions.setdefault((finding.publisher, finding.collector), []).append(position)

    def between(self, publisher: str, collector: str) -> list[Finding]:
        """Return the findings that affect this flow."""
        ways = ((publisher, collector), (publisher, ""), ("", collector), ("", ""))
        positions = [position for way in ways for position in self._positions.get(way, ())]
        return [self._findings[position] for position in sorted(positions)]


def _judged(flow: Flow, troubles: Iterable[Finding]) -> Flow:
    """A flow stays buffered unless one of these findings loses data."""
    losing = [f for f in troubles if f.loses]
    fatal = [f for f in losing if ALWAYS in f.loses or COLLECTOR_AWAY in f.loses]
    if fatal:
        faults = {f.what: f.what_parts for f in fatal}
        return dataclasses.replace(flow, buffered=NO, because="; ".join(faults), faults=tuple(faults.values()))
    if losing:
        condition = ", and ".join(dict.fromkeys(f.only_while or f"not: {f.what}" for f in losing))
        return dataclasses.replace(flow, buffered=ONLY_WHILE, because=f"only while {condition}", condition=condition)
    return flow
