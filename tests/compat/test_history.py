"""The history of 0.5.0 survives an update and its rollback. A store of 0.4.0 gets a history only on request."""

import json
import random
import time

import pytest

from gateway.broker.server.snapshot import Ask
from gateway.manage.doctor.report import report
from tests.compat.release import Gateway, configure
from tests.compat.scenario import put, resume, session
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import spb_bytes as spb

COLLECTOR = '\n[[collector]]\nname = "historian"\ntopics = ["line/#"]\n'


def site(tmp_path):
    folder = configure(tmp_path / "site")
    with (folder / "forebay.toml").open("a") as file:
        file.write(COLLECTOR)
    return folder


def history(gateway):
    return json.loads(gateway.cli("history show --json -c forebay.toml"))


@pytest.mark.parametrize("version", ["0.4.0"])
def test_rollback_delivers_the_queues_of_a_store_full_of_history(released, tmp_path):
    folder, chance = site(tmp_path), random.Random(1)
    queued = [b"%d" % number for number in range(50)]
    with Gateway(gateway_root(), folder) as new:
        historian, plc = session(new, "historian"), new.connect("plc")
        historian.subscribe("line/#", qos=1)
        for _ in range(250):  # more than the quota
            plc.publish("line/a", chance.randbytes(20_000), 1)
            historian.take()
        historian.disconnect()
        for payload in queued:
            put(new.connect("oven"), "line/a", payload)
        new.control(cmd="history_flush")
        wait_for(lambda: is_full(new.control(cmd="history")["result"]), "the oldest files are deleted")
        assert history(new)["holes"] == []
        new.control(cmd="resend", destination="historian", since="0")  # it waits for room, so its row stays stored
        wait_for(lambda: new.control(cmd="resend_progress")["result"]["messages"], "copies are queued")
        commit = new.control(cmd="history_flush")["result"]
        wait_for(lambda: new.control(cmd="is_saved", id=commit)["result"], "the copies are stored")
    with Gateway(released, folder) as old:
        messages = [got.payload for got in iter_until(resume(old, "historian"), queued[-1])]
        assert [payload for payload in messages if len(payload) < 10] == queued
        assert len(messages) < 100, "the history was delivered again"
    with Gateway(gateway_root(), folder) as new:
        assert (history(new)["state"], history(new)["holes"][-1]["cause"]) == ("on", "reset")


def is_full(history):
    return history["limited_by"] == "quota" and 2_000_000 < history["bytes"] < 4 * 1024 * 1024


def iter_until(client, last):
    while True:
        got = client.take()
        yield got
        if got.payload == last:
            return


@pytest.mark.parametrize("version", ["0.4.0"])
def test_doctor_offers_history_to_a_store_of_an_earlier_release(released, tmp_path):
    folder = site(tmp_path)
    with Gateway(released, folder) as old:
        put(old.connect("oven"), "line/a", b"0")
        assert old.broker.sigterm() == 0
    with Gateway(gateway_root(), folder) as new:
        assert (history(new)["state"], history(new)["offered"]) == ("off", True)
        assert "history_off" in [
            finding.code for finding in report(new.control(cmd="doctor")["result"], Ask()).findings
        ]
        new.cli("config set application_log.history=on -c forebay.toml")
        wait_for(lambda: history(new)["state"] == "on", "history is on")


def deliver(gateway, messages):
    historian, plc = session(gateway, "historian"), gateway.connect("plc")
    historian.subscribe("line/#", qos=1)
    historian.subscribe("spBv1.0/#", qos=1)
    for topic, payload in messages:
        plc.publish(topic, payload, 1)
        historian.take()
    historian.disconnect()


def values(gateway):
    rows = [
        line.split(",") for line in gateway.cli("history export --since 1h --format csv -c forebay.toml").splitlines()
    ]
    return [(row[2], row[3]) for row in rows if row[2] in ("count", "force") and row[3] != "0"]


@pytest.mark.parametrize("version", ["0.5.0"])
def test_full_history_of_an_earlier_release_survives_a_rollback_and_is_moved_once_confirmed(released, tmp_path):
    folder, chance, now = site(tmp_path), random.Random(1), time.time_ns() // 10**6
    traffic = [("spBv1.0/g/NBIRTH/press", spb.nbirth(0, 0, now, spb.metric("force", 0, alias=1)))]
    for number in range(1, 101):
        traffic += [
            ("line/a", chance.randbytes(45_000)),
            ("spBv1.0/g/NDATA/press", spb.data(number, number, now + number)),
        ]
    traffic.append(("spBv1.0/g/NBIRTH/press", spb.nbirth(0, 0, now + 200, spb.metric("heat", 0, alias=1))))
    with Gateway(released, folder) as old:
        deliver(old, traffic)
        assert old.broker.sigterm() == 0
        old.broker.start()
        kept = values(old)
        assert (history(old)["limited_by"], 40 < len(kept) < 100) == ("quota", True)
        assert old.broker.sigterm() == 0
    with Gateway(gateway_root(), folder) as trial:
        deliver(trial, [("line/count", b"1")])
        assert (values(trial), history(trial)["moving"]) == ([*kept, ("count", "1")], True)
        assert trial.broker.sigterm() == 0
    with Gateway(released, folder) as old:
        deliver(old, [("line/count", b"2")])
        assert values(old) == [*kept, ("count", "2")]
        assert [hole["cause"] for hole in history(old)["holes"]] == ["a later release was running"]
        assert old.broker.sigterm() == 0
        old.cli("config set store.format=compressed -c forebay.toml")  # which confirms an update at once
    with Gateway(gateway_root(), folder) as new:
        wait_for(lambda: not new.control(cmd="history")["result"]["moving"], "the history is moved")
        assert (values(new), history(new)["holes"]) == ([*kept, ("count", "1"), ("count", "2")], [])
        wait_for(lambda: not new.control(cmd="status")["result"]["store"]["kept_bytes"], "it has left the store")
