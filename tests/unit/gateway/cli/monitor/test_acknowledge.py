"""An acknowledgement closes only the gaps that the user has seen."""

import json

from gateway.common.status.report import GapRow
from gateway.manage.doctor.gaps import check
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.records import whole
from tests.unit.gateway.cli.scripted import Scripted


def test_a_script_closes_only_the_gaps_that_it_was_shown(forebay, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))

    def report(*options):
        return json.loads(forebay("report", "--json", "--data-dir", str(tmp_path / "data"), *options).out)

    def acknowledge(*options):
        done = report("--acknowledge", "seen", *options)
        return [[gap["messages"] for gap in done[key]] for key in ("gaps", "still_open")]

    def lose(topic, count):
        with Wire.connect(broker.port, "pub") as wire:
            for _ in range(count):
                wire.publish(topic, b"dropped")
            wire.ping()

    with Broker(tmp_path / "data") as broker:
        with Wire.connect(broker.port, "away", clean=False) as wire:
            wire.subscribe("t/#", qos=1)
            wire.send(b"\xe0\0")
            wire.expect_closed()
        lose("t/a", 7)
        report()
        lose("t/b", 5)
        assert acknowledge() == [[7], [5]]
        lose("t/b", 1)
        assert acknowledge() == [[], [6]], "it has grown"
        lose("t/c", 2)
        assert acknowledge("--gap", report()["gaps"][-1]["id"]) == [[2], [6]]
        assert acknowledge() == [[6], []]
        lose("t/d", 3)
        assert acknowledge() == [[3], []], "nothing was shown"


def test_gaps_are_closed_in_batches_and_one_that_has_grown_meanwhile_stays(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr("gateway.cli.monitor.acknowledge.IDS_PER_REQUEST", 2)
    *gaps, grown = (whole(GapRow, {"id": id, "open": True}) for id in ("a-1", "b-1", "c-1", "c-2"))
    gateway = Scripted({"report.report": ({"gaps": gaps}, {"gaps": [grown]}), "report.acknowledge": (2, 0)})
    assert json.loads(gateway.run("report --acknowledge seen --json").out) == {
        "acknowledged": 2,
        "gaps": gaps[:2],
        "still_open": [grown],
    }
    assert [sent["gaps"] for sent in gateway.sent("report.acknowledge")] == [["a-1", "b-1"], ["c-1"]]


def test_a_printed_step_closes_only_the_gaps_of_its_own_problem(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    common = {"open": True, "source": "g/n", "from": 1, "to": 2, "messages": 1, "dead_lettered": False}
    gaps = [
        common | {"id": "a-1", "destination": None, "cause": "misdated"},
        common | {"id": "b-1", "destination": "output:db", "cause": "misdated"},
        common | {"id": "c-1", "destination": None, "cause": "seq_gap"},
        common | {"id": "d-1", "destination": "output:db", "cause": "table_lost"},
        common | {"id": "e-1", "destination": "output:db", "cause": "evicted"},
        common | {"id": "f-1", "destination": "-Bob's PC", "cause": "evicted"},
    ]
    gateway = Scripted({"report.report": {"gaps": gaps}, "report.acknowledge": 1})
    for found in check(gaps, [], True):
        gateway.run(found.step.rpartition("forebay ")[2] + " --json")
    closed = [sent["gaps"] for sent in gateway.sent("report.acknowledge")]
    assert closed == [["a-1"], ["b-1"], ["c-1"], ["d-1", "e-1"], ["f-1"]]


def test_a_name_without_an_open_gap_is_pointed_out():
    gateway = Scripted({"report.report": {"gaps": []}})
    assert "no open gap matches --gap evictd@a" in gateway.run("report --acknowledge seen --gap evictd@a").out
