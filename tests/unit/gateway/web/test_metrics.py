"""Prometheus metrics built from one broker status report."""

import json
import os
import re
from pathlib import Path

from prometheus_client import parser
from prometheus_client.openmetrics import parser as openmetrics

from gateway.web.metrics import ACKS, encode
from tests.support.appliance.pair_status import pair_status
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.web import metrics_page
from tests.unit.gateway.web.reports import engine, report, session, uplink

ROOT = Path(__file__).parents[4]


def samples(text: bytes) -> dict[str, float]:
    found = {}
    for family in parser.text_string_to_metric_families(text.decode()):
        for sample in family.samples:
            labels = ",".join(f"{name}={value}" for name, value in sorted(sample.labels.items()))
            found[sample.name + (f"{{{labels}}}" if labels else "")] = sample.value
    return found


def made(**more: object) -> dict[str, float]:
    return samples(encode(report(pid=os.getpid(), **more), "", 100)[0])


def test_counters_count_from_the_start_of_the_broker() -> None:
    found = made()
    assert found["forebay_messages_received_total{qos=0}"] == 100
    assert found["forebay_messages_sent_total{qos=2}"] == 100
    assert found["forebay_messages_dropped_total{reason=expired}"] == 5
    assert found["forebay_messages_dropped_total{reason=queue_full}"] == 3
    assert found["forebay_messages_dropped_total{reason=disk}"] == 0
    for kind in ACKS:
        assert found[f"forebay_acknowledgements_sent_total{{type={kind}}}"] == 100
    assert found["forebay_sparkplug_sequence_gaps_total"] == 3


def test_times_are_reported_in_seconds_and_sizes_in_bytes() -> None:
    found = made()
    assert found["forebay_queue_oldest_seconds"] == 72.0
    assert found["forebay_store_used_bytes"] == 250_000
    assert found["forebay_store_lasts_seconds"] == 97_200
    assert found["forebay_store_written_bytes_total"] == 800_000
    assert found["forebay_session_oldest_seconds{client_id=collector}"] == 5.6
    assert found["forebay_clock_synchronised"] == 1


def test_commit_times_are_a_histogram() -> None:
    found = made()
    assert found["forebay_store_commit_duration_seconds_bucket{le=0.001}"] == 20
    assert found["forebay_store_commit_duration_seconds_bucket{le=0.004}"] == 29
    assert found["forebay_store_commit_duration_seconds_bucket{le=+Inf}"] == 30
    assert found["forebay_store_commit_duration_seconds_count"] == 30
    assert found["forebay_store_commit_duration_seconds_sum"] == 5.1


def test_unknown_values_are_omitted() -> None:
    given = report(pid=os.getpid(), sessions=[session(eta_s=None)])
    given["status"]["drain"]["eta_s"] = None
    found = samples(encode(given, "", 100)[0])
    assert "forebay_drain_eta_seconds" not in found
    assert not [name for name in found if name.startswith("forebay_session_drain_eta")]


def test_number_of_sessions_with_gauges_is_limited() -> None:
    rows = [session(f"s{number}") for number in range(9)]
    found = samples(encode(report(pid=os.getpid(), sessions=rows), "", 2)[0])
    listed = [name for name in found if name.startswith("forebay_session_queue_messages{")]
    assert listed == ["forebay_session_queue_messages{client_id=s0}", "forebay_session_queue_messages{client_id=s1}"]


def test_label_values_with_special_characters_round_trip() -> None:
    name = 'a "b"\\c\nd{}=,ä'
    assert made(sessions=[session(name)])[f"forebay_session_connected{{client_id={name}}}"] == 1


def test_uplinks_have_gauges_of_their_own() -> None:
    given = report(pid=os.getpid())
    given["status"]["uplinks"] = [uplink(), uplink(name="hq", state="forwarding", eta_s=7, drops={})]
    found = samples(encode(given, "", 100)[0])
    assert (found["forebay_uplink_up{uplink=cloud}"], found["forebay_uplink_up{uplink=hq}"]) == (0, 1)
    assert found["forebay_uplink_oldest_seconds{uplink=cloud}"] == 61
    assert found["forebay_uplink_dropped_total{reason=retention,uplink=cloud}"] == 1
    assert found["forebay_uplink_drain_eta_seconds{uplink=hq}"] == 7
    assert "forebay_uplink_drain_eta_seconds{uplink=cloud}" not in found


def test_a_sparkplug_replay_has_metrics() -> None:
    given = report(pid=os.getpid())
    given["status"]["replays"] = [status_row(), status_row(uplink=None, state="disconnected", backlog=9)]
    found = {name: value for name, value in samples(encode(given, "", 100)[0]).items() if "_replay_" in name}
    assert [value for name, value in found.items() if "_up{" in name] == [1, 0]
    assert [value for name, value in found.items() if "backlog" in name] == [0, 9]
    assert [value for name, value in found.items() if "history_messages_total" in name] == [5, 5]


def test_engine_gauges_exist_only_with_an_engine() -> None:
    found = made()
    assert found["forebay_engine_up{engine=nats}"] == 1
    assert found["forebay_engine_waiting_messages"] == 21
    assert found["forebay_engine_log_bytes"] == 3300
    assert found["forebay_engine_application_lag_messages{client_id=historian}"] == 17
    assert "forebay_engine_application_lag_messages{client_id=away}" not in found
    given = report(pid=os.getpid())
    given["status"]["engine"] = engine(state="down", log={})
    found = samples(encode(given, "", 100)[0])
    assert found["forebay_engine_up{engine=nats}"] == 0
    assert "forebay_engine_log_messages" not in found
    given["status"]["engine"] = {"name": "sqlite"}
    assert not [name for name in samples(encode(given, "", 100)[0]) if name.startswith("forebay_engine")]


def test_memory_is_reported_for_broker_and_web_process() -> None:
    found = made()
    assert found["forebay_process_resident_memory_bytes"] > 1_000_000
    assert found["forebay_web_process_resident_memory_bytes"] > 1_000_000


def test_openmetrics_is_served_on_request() -> None:
    text, kind = encode(report(pid=os.getpid()), "application/openmetrics-text; version=1.0.0", 100)
    assert kind.startswith("application/openmetrics-text")
    families = list(openmetrics.text_string_to_metric_families(text.decode()))  # type: ignore[no-untyped-call]
    assert {family.name for family in families} >= {
        "forebay_messages_received",
        "forebay_store_commit_duration_seconds",
    }


def documented() -> set[str]:
    text = (ROOT / "docs/reference/metrics.md").read_text()
    return set(re.findall(r"^\| `(forebay_\w+)`", text, re.MULTILINE))


def test_the_documentation_names_every_metric_and_no_other() -> None:
    assert (ROOT / "docs/reference/metrics.md").read_text() == metrics_page.page(), "run make docs"
    assert documented() == set(re.findall(r"^# TYPE (\w+) \w+$", metrics_page.all_metrics(), re.MULTILINE))


def test_every_expression_of_the_dashboard_names_metrics_that_exist() -> None:
    dashboard = json.loads((ROOT / "docs" / "grafana.json").read_text())
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    assert len(expressions) > 15
    text = encode(report(pid=os.getpid()), "", 100, {"verdict": "ok", "reasons": []})[0]
    found = {name.partition("{")[0] for name in samples(text)}
    for expression in expressions:
        names = re.findall(r"\bforebay_\w+", expression)
        assert names, expression
        assert set(names) <= found, expression


def test_dashboard_panels_fit_the_grid_without_overlap() -> None:
    dashboard = json.loads((ROOT / "docs" / "grafana.json").read_text())
    taken: set[tuple[int, int]] = set()
    for panel in dashboard["panels"]:
        at = panel["gridPos"]
        cells = {(x, y) for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])}
        assert at["x"] + at["w"] <= 24
        assert not taken & cells, panel["title"]
        taken |= cells
    ids = [panel["id"] for panel in dashboard["panels"]]
    assert len(set(ids)) == len(ids)


def test_each_counter_has_its_own_source():
    status = report()["status"]
    status["counters"] = counters = {name: 7 * value for name, value in status["counters"].items()}
    found = made(status=status, before=report()["before"] | {"counters": {}})
    sources = {
        "messages_unmatched_total": "no_subscriber",
        "messages_doubtful_total": "qos2_doubtful",
        "connections_accepted_total": "connections",
    }
    for name in (
        "ties_guessed",
        "timestamps_omitted",
        "values_unconverted",
        "device_times_rejected",
        "connections_refused",
        "takeovers",
        "packets_sent",
        "packets_received",
    ):
        sources[f"{name}_total"] = name
    for way in ("sent", "received"):
        sources[f"network_{way}_bytes_total"] = f"bytes_{way}"
        sources[f"messages_{way}_total{{qos=2}}"] = f"{way}_qos2"
        sources[f"message_{way}_bytes_total{{qos=2}}"] = f"{way}_bytes_qos2"
        sources[f"acknowledgements_{way}_total{{type=pubrel}}"] = f"pubrel_{way}"
    for name, source in sources.items():
        assert found[f"forebay_{name}"] == counters[source], name


def test_gauges_follow_a_gateway_in_trouble():
    given = report(pid=os.getpid(), sessions=[session("c", connected=False)])
    delivery = {
        "ordered": 90,
        "good": 80,
        "shortfall": {"percent": 5},
        "interval_ms": 1500,
        "requests": 30,
        "timeouts": 4,
        "damaged_frames": 5,
    }
    given["status"]["store"] |= {"error": "I/O error", "full": True}
    given["status"] |= {
        "safe_mode": "crashes",
        "inputs": [{"name": "i", "state": "blocked", "failed_tags": 2, "values": 70, "gaps": 3, "delivery": delivery}],
        "outputs": [{"name": "o", "state": "failing", "values": 60, "dead_letters": 6}],
        "replays": [status_row(state="replaying")],
        "decoded": {"state": "failing", "queued": 1, "dead_letters": 2, "published": 3, "refused": 4},
    }
    wanted = {
        "health{verdict=failing}": 1,
        "health{verdict=ok}": 0,
        "safe_mode": 1,
        "read_only": 0,
        "store_up": 0,
        "store_full": 1,
        "store_evicting": 0,
        "store_full_in_seconds": 70,
        "store_free_bytes": 9_000_000,
        "store_limit_bytes": 1_000_000,
        "store_failed_commits_total": 1,
        "queue_messages": 70,
        "queue_bytes": 7100,
        "drain_eta_seconds": 9,
        "uptime_seconds": 7200,
        "clock_gateway_seconds": 123.456,
        "sessions{state=away}": 2,
        "sessions{state=connected}": 3,
        "session_connected{client_id=c}": 0,
        "session_drain_eta_seconds{client_id=c}": 7,
        "session_dropped_total{client_id=c,reason=expired}": 4,
        "sparkplug_nodes{state=away}": 1,
        "sparkplug_rebirths_asked_total": 2,
        "sparkplug_rebirths_answered_total": 1,
        "sparkplug_decoded_up": 0,
        "sparkplug_decoded_refused_messages_total": 4,
        "sparkplug_replay_up{primary_host=scada,uplink=wan}": 1,
        "disk_written_bytes_total": 77_000,
        "disk_life_left_ratio": 0.75,
        "disk_life_left_years": 3.5,
        "certificate_expiry_timestamp_seconds{certificate=tls.cert}": 1_900_000_000,
        "input_up{input=i}": 0,
        "input_failed_tags{input=i}": 2,
        "input_gaps_total{input=i}": 3,
        "input_interval_seconds{input=i}": 1.5,
        "input_shortfall{input=i}": 1,
        "input_good_values_total{input=i}": 80,
        "input_ordered_values_total{input=i}": 90,
        "input_timeouts_total{input=i}": 4,
        "output_up{output=o}": 0,
        "output_dead_letters{output=o}": 6,
        "output_values_total{output=o}": 60,
    }
    found = samples(encode(given, "", 100, {"verdict": "failing", "reasons": []})[0])
    assert {name: found[f"forebay_{name}"] for name in wanted} == wanted


def test_only_a_pair_reports_its_protection() -> None:
    assert "forebay_pair_protected" not in made()
    given = report(pid=os.getpid())
    for state, value in (("protected", 1), ("unprotected", 0), ("split", 0)):
        given["status"]["pair"] = pair_status(state)
        assert samples(encode(given, "", 100)[0])["forebay_pair_protected"] == value
