"""Findings about a log engine."""

from typing import Any

from gateway.manage.doctor.engines import check
from gateway.manage.doctor.finding import finding_of


def codes(**row: Any) -> list[str]:
    return [finding.code for finding in map(finding_of, check(row))]


def test_local_log_has_no_engine_finding() -> None:
    assert codes(name="sqlite") == []


def test_healthy_engine_has_no_finding() -> None:
    assert codes(name="nats", state="up", log={"sync": "always", "replicas_behind": []}) == []


def test_engine_errors_are_reported() -> None:
    assert codes(name="nats", state="down", error="no answer", waiting=3, log={}) == ["engine_down"]
    assert codes(name="nats", state="refused", error="too old", log={}) == ["engine_down"]
    log = {"sync": "not always", "replicas": 3, "replicas_behind": ["n1"]}
    assert codes(name="nats", state="up", log=log) == ["engine_sync", "engine_replicas"]
    assert codes(name="nats", state="up", log={"sync": "unknown"}) == ["engine_sync_unknown"]


def test_engine_outage_finding_names_the_local_backlog_and_its_space_limit() -> None:
    (finding,) = map(
        finding_of, check({"name": "nats", "state": "down", "error": "no answer", "waiting": 3, "log": {}})
    )
    assert "3 messages are queued locally" in finding.why
    assert finding.only_while == "the local store has space"


def test_kafka_durability_risks_are_reported() -> None:
    log = {"replicas": 1, "replicas_behind": [], "fallen_off": 7}
    found = list(map(finding_of, check({"name": "kafka", "state": "up", "log": log})))
    assert [one.code for one in found] == ["engine_one_replica", "engine_fallen_off"]
    assert "7 messages" in found[1].what
    assert codes(name="kafka", state="up", log={"replicas": 3, "replicas_behind": [], "fallen_off": 0}) == []
    assert codes(name="kafka", state="up", log={"replicas": 3, "replicas_behind": ["server 2"]}) == ["engine_replicas"]


def test_too_few_required_in_sync_replicas_are_reported() -> None:
    assert codes(name="kafka", state="up", log={"replicas": 3, "min_insync_replicas": 1}) == ["engine_min_insync"]
    assert codes(name="kafka", state="up", log={"replicas": 3, "min_insync_replicas": 2}) == []


def test_stalled_engine_and_stalled_readers_are_reported() -> None:
    assert codes(name="nats", state="stalled", error="denied", log={}) == ["engine_down"]
    applications = [{"client_id": "a", "error": "cannot read: no codec"}, {"client_id": "b", "error": None}]
    (finding,) = map(finding_of, check({"name": "kafka", "state": "degraded", "log": {}, "applications": applications}))
    assert finding.what == "a gets no messages from kafka: cannot read: no codec"


def test_each_loss_in_nats_is_reported_and_an_outage_explains_its_readers() -> None:
    found = codes(
        name="nats",
        state="down",
        dead_letters=1,
        log={"fallen_off": 2, "warnings": ["w"], "replicas": 1},
        applications=[{"client_id": "a", "error": "down"}],
    )
    assert found == ["engine_down", "engine_dead_letters", "engine_limits", "engine_fallen_off"]
