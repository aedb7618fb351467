"""``forebay queue export`` as CSV, and its choice of the format."""

import csv
import json
from pathlib import Path

from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.support.sparkplug.spb_bytes import data, metric, nbirth

T = 1_767_225_600_000


def test_export_names_sparkplug_values_and_reports_its_format(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "plc") as plc:
        with Wire.connect(broker.port, "s", clean=False) as wire:
            wire.subscribe("spBv1.0/+/NDATA/#", qos=1)  # so the births are only in the store
            wire.subscribe("line/#", qos=1)
        for number, name in ((1, "Before"), (2, "After")):
            plc.publish_done("spBv1.0/g/NBIRTH/e", nbirth(number, 0, T + 10 * number, metric(name, 0, 1)))
            plc.publish_done("spBv1.0/g/NDATA/e", data(1, number, T + 10 * number + 1))
        plc.publish_done("line/note", b"=1+1\nx")
        broker.kill9()
    export, at = ("queue", "export", "s"), ("--data-dir", str(broker.data_dir))
    file = tmp_path / "q.CSV"
    assert forebay(*export, str(file), *at) == (0, f"{file}: 3 messages\n", "")
    with file.open(newline="") as text:
        rows = list(csv.DictReader(text))
    assert [(row["metric"], row["value"]) for row in rows] == [("Before", "1"), ("After", "2"), ("", "'=1+1\nx")]
    assert [row["time"] for row in rows[:2]] == ["2026-01-01T00:00:00.011Z", "2026-01-01T00:00:00.021Z"]
    assert forebay(*export, "--format", "csv", *at).out.startswith("time,topic,metric,value,")

    assert "the format is JSON lines" in forebay(*export, str(tmp_path / "q.xlsx"), *at).err
    assert json.loads((tmp_path / "q.xlsx").read_text().splitlines()[0])["topic"] == "spBv1.0/g/NDATA/e"
    assert forebay(*export, str(tmp_path / "x.csv"), "--format", "jsonl", *at).code == 2
    assert not (tmp_path / "x.csv").exists()
