"""Doctor finds each deliberate misconfiguration and its fix, and an outage then loses exactly the messages that doctor
predicted.

In the outage the collector disconnects, messages arrive, the gateway is killed, the publisher continues, the gateway
starts and the collector reconnects.
"""

import contextlib
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.server.snapshot import Ask
from gateway.broker_access.control_client import ask
from gateway.manage.doctor.report import report
from tests.support.peers.required import require
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.doctor.drivers import Loop, Node
from tests.system.doctor.planted import CASES, COMMON, Case, CaseClients, CaseContext
from tests.system.drivers import install_npm

ASK = Ask(outage_s=8 * 3600, unacked_s=5)  # longer than a busy machine holds up one that answers
AWAY_S = 2.5  # longer than the limits that the cases set
AWAY, DOWN, LAST = range(100, 200), range(200, 205), 999
NOTICED_S = 1.1  # before that no rate is known
NOTHING_COMES = ("subscription_refused", "subscription_missing", "duplicate_client_id")  # not the last one, either
QUIET_S = 0.3  # after the last that is expected: what comes now would be too much

pytestmark = pytest.mark.timeout(400)


class Stage:
    """Runs all test deployments through one outage, on as few gateways as possible."""

    def __init__(self, folder: Path) -> None:
        self.site = CaseContext(Loop(), Node())
        self.brokers: dict[str, Broker] = {}
        self.plants: dict[str, CaseClients] = {}
        self.reports: dict[str, dict[str, Any]] = {}
        self.faults: dict[str, str] = {}
        for case in CASES:
            key = case.name if case.settings else "common"
            if key not in self.brokers:
                self.brokers[key] = Broker(folder / key, {**COMMON, **case.settings})
        self.threads = ThreadPoolExecutor(8)

    def broker(self, case: Case) -> Broker:
        return self.brokers[case.name if case.settings else "common"]

    def each(self, work: Any) -> None:
        """Run a step for all cases in parallel. A failure is reported by name and ends only its case."""

        def one(case: Case) -> None:
            try:
                work(case, self.plants[case.name])
            except Exception as error:
                self.faults[case.name] = repr(error)

        list(self.threads.map(one, CASES))

    def run(self) -> None:
        self.start_all()
        for case in CASES:
            self.site.port = self.broker(case).port
            self.plants[case.name] = case.build(self.site, case.name)
        self.each(start)
        time.sleep(NOTICED_S)
        with contextlib.suppress(TimeoutError):  # told case by case
            wait_for(self.all_found, "all that was planted")
        self.each(leave)
        time.sleep(AWAY_S)
        for broker in self.brokers.values():
            broker.kill9()
        self.each(cut_off)
        self.start_all()
        self.each(lambda case, plant: come_back(case, plant, losses(self, case)))

    def all_found(self) -> bool:
        """Run doctor until all expected findings appear, since some appear only after a delay."""
        for name, broker in self.brokers.items():
            self.reports[name] = report(ask(broker.data_dir / "control.sock", {"cmd": "doctor"}), ASK).as_dict()
        return all(not case.code or case.code in codes(self, case) for case in CASES)

    def report(self, case: Case) -> dict[str, Any]:
        return self.reports[case.name if case.settings else "common"]

    def start_all(self) -> None:
        """Start the gateways two at a time, since more would only slow each other down."""
        with ThreadPoolExecutor(2) as starting:
            list(starting.map(lambda broker: broker.start(), self.brokers.values()))

    def close(self) -> None:
        for plant in self.plants.values():
            for device in (plant.publisher, plant.collector, *plant.others, *([plant.rival] if plant.rival else [])):
                with contextlib.suppress(Exception):
                    device.close()
        self.site.loop.close()
        self.site.node.close()
        self.threads.shutdown()
        for broker in self.brokers.values():
            broker.kill9()


def is_in(name: str, text: str) -> bool:
    """Match a whole word, since a name such as a05 can occur inside a generated id."""
    return re.search(rf"(?<![0-9A-Za-z]){re.escape(name)}(?![0-9A-Za-z])", text) is not None


def findings(stage: Stage, case: Case) -> list[dict[str, Any]]:
    """Return the findings for this case's clients, or all findings if the case has its own gateway."""
    report = stage.report(case)
    ids = {case.name}
    for flow in report["flows"]:  # a client id that is made up does not tell whose it is
        ends = (flow["publisher"], flow["collector"])
        if any(is_in(case.name, end) for end in ends):
            ids.update(ends)
    return [
        finding
        for finding in report["findings"]
        if case.settings or any(is_in(one, finding["publisher"]) or is_in(one, finding["collector"]) for one in ids)
    ]


def codes(stage: Stage, case: Case) -> list[str]:
    return [finding["code"] for finding in findings(stage, case) if finding["severity"] != "note"]


def losses(stage: Stage, case: Case) -> set[str]:
    return {loss for finding in findings(stage, case) for loss in finding["loses"]}


# One outage


def start(case: Case, plant: CaseClients) -> None:
    for device in plant.others:
        device.open()
    if plant.rival is not None:
        plant.rival.open()
    plant.collector.open()
    plant.publisher.open()
    for number in range(3):
        plant.publisher.publish(number, case.size)
    plant.publisher.settle(range(3))


def leave(case: Case, plant: CaseClients) -> None:
    plant.collector.close()
    if plant.rival is not None:
        plant.rival.close()
    numbers = range(AWAY.start, AWAY.start + case.count)
    for number in numbers:
        plant.publisher.publish(number, case.size)
    plant.publisher.settle(numbers)


def cut_off(case: Case, plant: CaseClients) -> None:
    wait_for(lambda: not plant.publisher.is_connected(), "the publisher knows that the gateway is gone")
    for number in DOWN:
        plant.publisher.publish(number)


def come_back(case: Case, plant: CaseClients, loses: set[str]) -> None:
    wait_for(plant.publisher.is_connected, "the publisher is back")
    if not loses & {"always", "gateway_down"}:
        plant.publisher.settle(DOWN)
    if plant.rival is not None:  # it gets what was for both
        plant.rival.open()
        wait_for(lambda: AWAY.start in plant.rival.received, "the rival has the queue")  # type: ignore[union-attr]
    if plant.returns is not None:
        plant.collector = plant.returns()
    plant.collector.open()
    plant.publisher.publish(LAST)
    wanted = kept(case, loses)
    if wanted:
        wait_for(lambda: wanted <= plant.collector.received.keys(), f"what is to be kept: {sorted(wanted)}")
    elif case.code not in NOTHING_COMES:
        wait_for(lambda: LAST in plant.collector.received, "what comes when all are there")
    time.sleep(QUIET_S)


def kept(case: Case, loses: set[str]) -> set[int]:
    """Return the messages that the collector must receive, according to doctor."""
    if loses & {"always", "collector_away", "collector_away_too_long", "gateway_killed"}:
        return set()
    away = set(range(AWAY.start, AWAY.start + case.count))
    return away if "gateway_down" in loses else away | set(DOWN)


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    require(missing=install_npm("mqtt"))
    made = Stage(tmp_path_factory.mktemp("doctor"))
    try:
        made.run()
        yield made
    finally:
        made.close()


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.name}-{case.code or 'right'}")
def test_doctor_finds_only_the_deliberate_misconfiguration(stage: Stage, case: Case) -> None:
    found = [finding for finding in findings(stage, case) if finding["severity"] != "note"]
    assert [finding["code"] for finding in found] == ([case.code] if case.code else [])
    if case.code:
        assert case.setting in found[0]["setting"]
        assert found[0]["where"] == case.where


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.name}-{case.code or 'right'}")
def test_outage_losses_match_the_prediction_of_doctor(stage: Stage, case: Case) -> None:
    assert case.name not in stage.faults, stage.faults[case.name]
    loses, got = losses(stage, case), stage.plants[case.name].collector.received
    away = set(range(AWAY.start, AWAY.start + case.count))
    if loses & {"always", "collector_away"} and case.code != "duplicate_client_id":
        assert not away & got.keys(), "some came, though the doctor said that all would be lost"
    elif loses & {"always", "collector_away_too_long"}:
        assert away - got.keys(), "all came, though the doctor said that some would be lost"
    else:
        assert away <= got.keys()
    if "gateway_down" in loses:
        assert not set(DOWN) & got.keys(), "what was made while the gateway was down came after all"
    elif not loses & {"always", "collector_away", "collector_away_too_long"}:
        assert set(DOWN) <= got.keys()


def test_doctor_has_no_gateway_wide_warning_or_error_on_the_shared_gateway(stage: Stage) -> None:
    general = [f for f in stage.reports["common"]["findings"] if not f["publisher"] and not f["collector"]]
    assert [f["code"] for f in general if f["severity"] != "note"] == []


def test_doctor_reports_message_loss_with_error_severity(stage: Stage) -> None:
    assert stage.reports["common"]["counts"]["error"] > 10
