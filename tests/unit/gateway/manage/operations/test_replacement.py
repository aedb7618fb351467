"""What a replacement says of the values that are not in the series."""

from gateway.broker.services.report.traffic import Run, row_of
from gateway.common.base.destinations import output_id
from gateway.common.util.times import parse_time
from gateway.manage.operations import replacement, sources
from tests.unit.gateway.manage.prepared import prepared

METER = '[[source]]\nname = "meter"\ntopic = "m/SN1/#"\n'
SWAPPED = parse_time("2026-01-31T06:00:10Z", 0)


def replaced(folder, monkeypatch, *topics):
    runs = {topic: [Run(SWAPPED + 700, SWAPPED + 9000, 5, 0)] for topic in topics}
    old_runs = {"m/SN1/data": [Run(SWAPPED - 9000, SWAPPED - 5000, 5, 0)]}
    monkeypatch.setattr(replacement, "traffic_rows", lambda gateway: [row_of(SWAPPED // 3_600_000, old_runs | runs)])
    monkeypatch.setattr(sources, "queues_taking", lambda *_: [output_id("plantdb"), "scada"])
    return replacement.replace.run(prepared(folder, METER), {"name": "meter", "topic": "m/SN2/#"})


def test_device_that_has_sent_already_needs_a_resend(tmp_path, monkeypatch):
    result = replaced(tmp_path, monkeypatch, "m/SN2/data")
    assert result["resends"] == ["forebay resend plantdb --since 2026-01-31T06:00:10Z --reread meter"]
    assert "under its own topic, m/SN2/#" in result["notes"][-1]


def test_device_that_has_not_sent_needs_no_resend(tmp_path, monkeypatch):
    result = replaced(tmp_path, monkeypatch, "m/SN3/data")
    (note,) = result["notes"]
    assert "former device still sends on m/SN1/#" in note and not result["resends"]
