"""The report is built from the broker's diagnostics after a round trip through JSON."""

import json
from typing import Any

from gateway.broker.core.status.diagnostics import facts
from gateway.broker.core.status.report import status
from gateway.broker.server.diagnostics import collect
from gateway.broker.server.snapshot import Ask
from gateway.common.settings.table import SettingsOrigins, load
from gateway.manage.doctor.report import report
from tests.support.core.core_rig import broker, connect, core_of


def read(collect: dict[str, Any]) -> Any:
    """Return the diagnostics after a round trip through JSON."""
    return json.loads(json.dumps(collect, default=list))


HISTORIAN = '{ name = "historian", timestamp = "payload", queue_qos0 = false }'


def examined(
    clean: bool,
    topic: str = "line/1",
    qos: int = 1,
    nodes: Any = (),
    ask: Ask | None = None,
    sets: tuple[str, ...] = (f"collector=[{HISTORIAN}]",),
    left: float = 1.0,
) -> dict[str, Any]:
    b = broker()
    client = connect(b, "historian", 4, clean=clean, keep_alive=30)
    client.subscribe("#", qos=1)
    plc = connect(b, "plc", 4, keep_alive=30)
    plc.put(topic, b"x" * 100, qos)
    found: dict[str, Any] = status(core_of(b), b.now)
    found["store"]["free_bytes"] = 1 << 40
    found["clock"] = {"synchronised": True}
    found["uplinks"] = []
    found["safe_mode"], found["read_only"] = None, None
    found["wear"] = {"life_left": left, "years_left": None, "day_bytes": None, "spares_low": False}
    settings = load(SettingsOrigins(sets=sets), {})
    return report(read(collect(facts(core_of(b), b.now), found, settings, nodes)), ask or Ask()).as_dict()


def test_only_a_misconfigured_setup_has_findings() -> None:
    assert examined(clean=False)["findings"] == []
    (finding,) = examined(clean=True)["findings"]
    assert finding["code"] == "collector_clean_session"


def test_queue_without_arrival_times_gets_a_note() -> None:
    for sets, fix in (
        ((), "--timestamp"),
        (('collector=[{ name = "historian", queue_qos0 = false }]',), "set historian --timestamp"),
    ):
        found = examined(clean=False, sets=sets)
        (finding,) = found["findings"]
        assert (finding["code"], finding["severity"]) == ("arrival_time_missing", "note")
        assert fix in finding["setting"] and found["flows"][0]["buffered"] == "yes"


def test_requested_outage_length_applies() -> None:
    assert examined(clean=False, ask=Ask(outage_s=60))["outage_s"] == 60


def test_declared_collectors_are_included() -> None:
    sets = (f'collector=[{HISTORIAN}, {{ name = "h", client_id = "nobody", topics = ["other/#", "#"] }}]',)
    (finding,) = examined(clean=False, sets=sets)["findings"]
    assert finding["code"] == "collector_missing"


def test_worn_storage_is_reported() -> None:
    (finding,) = examined(clean=False, left=0.1)["findings"]
    assert (finding["code"], finding["what"]) == ("flash_worn", "the storage is worn: 10 % of its life is left")


def test_report_includes_the_guarantee_level_of_each_sparkplug_node() -> None:
    topic = "spBv1.0/g/NDATA/n"
    found = examined(clean=False, topic=topic, qos=0, nodes=[{"node": "g/n", "qos": {"NDATA": [5, 0, 0]}}])
    (finding,) = found["findings"]
    assert (finding["code"], finding["severity"]) == ("sparkplug_qos0", "note")
    assert "probe" in finding["setting"]
