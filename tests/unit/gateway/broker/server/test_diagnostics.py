"""The broker's diagnostics include the settings, and import no analysis code."""

import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

from gateway.broker.server import diagnostics
from gateway.broker.server.diagnostics import gateway_of, topics_at_limit, value_samples
from gateway.broker_access.control_client import ask
from gateway.common.base.limits import NEVER
from gateway.common.base.value_options import DEFAULTS
from gateway.values.samples import STALE_MS, Sample, Samples
from tests.support.history_files import T0
from tests.support.process.harness import Broker, beside_env


def test_diagnostics_include_gateway_settings_and_state(tmp_path: Path) -> None:
    with Broker(
        tmp_path / "data", {"durability": "os", "mqtt.session_expiry_interval": 60, "mqtt.max_inflight": 7}
    ) as broker:
        told = ask(broker.data_dir / "control.sock", {"cmd": "doctor"})["gateway"]
    assert (told["durability"], told["session_expiry_s"], told["max_inflight"]) == ("os", 60, 7)
    assert told["max_session_expiry_s"] is None
    assert 0 < told["store_free"]
    assert told["message_bytes"] == 0


def test_broker_imports_no_analysis_code() -> None:
    line = "import sys, gateway.broker.server.diagnostics; print([m for m in sys.modules if 'gateway.manage' in m])"
    shown = subprocess.run([sys.executable, "-c", line], env=beside_env(), capture_output=True, text=True, check=True)
    assert shown.stdout.strip() == "[]"


def test_doctor_gets_each_figure_in_its_place_and_unit():
    status = {
        "store": {"used_bytes": 1, "max_bytes": 2, "free_bytes": 30, "history": {"bytes": 4}, "error": "full"},
        "counters": {f"received_qos{qos}": 2**qos for qos in range(3)}
        | {f"received_bytes_qos{qos}": 70 for qos in range(3)},
        "wear": {"life_left": 0.5, "years_left": 6, "day_bytes": 7, "spares_low": True},
        "read_only": "worn",
        "safe_mode": {"crashes": 3, "last_good": True},
        "clock": {"synchronised": False},
    }
    limits = Mock(push_back_ms=2500, session_expiry_s=0, max_session_expiry_s=NEVER)
    found = gateway_of(
        Mock(limits=lambda: limits, all_collectors=[], store_min_free_bytes=8), status, Mock(flush_evicted=9)
    )
    expected = {
        "store_used": 1,
        "store_max": 2,
        "store_free": 34,
        "store_min_free": 8,
        "store_error": "full",
        "read_only": "worn",
        "safe_mode": "after 3 crashes, with the last good settings",
        "synchronised": False,
        "push_back_s": 2.5,
        "session_expiry_s": 0,
        "flush_evicted": 9,
        "flash_left": 0.5,
        "flash_years": 6,
        "flash_day_bytes": 7,
        "flash_spares_low": True,
        "message_bytes": 30,
        "store_qos0": limits.mqueue_store_qos0_persistent,
        "device_limit": limits.device_limit,
        "device_ttl_s": limits.device_ttl_s,
    }
    assert {name: getattr(found, name) for name in expected} == expected


def test_samples_are_recent_and_limited_and_suspects_come_first(monkeypatch):
    monkeypatch.setattr(diagnostics, "SHOWN_BYTES_MAX", 250)
    monkeypatch.setattr(diagnostics, "SAMPLES_MAX", 4)
    samples = Samples()
    for taken, topic in enumerate(["stale", "large", "first", "second", "suspect"]):
        samples.by_topic[topic] = Sample(bytes(100), T0, True, DEFAULTS, taken)
    samples.by_topic["large"].verdict, samples.suspects = "", {"suspect"}
    assert [row["topic"] for row in value_samples(samples, STALE_MS)] == ["suspect", "first"]
    assert [topics_at_limit(samples, now) for now in (STALE_MS, STALE_MS + 1)] == [4, 0]
