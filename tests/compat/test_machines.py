"""A machine's label, link, pause, tags and series across an update from an earlier release, and a rollback."""

import json
import re

import pytest

from gateway.cli.common.target import gateway_at
from gateway.common.installation import settings_gate
from gateway.common.installation.slots import TRIAL
from gateway.common.settings.table import SettingsError
from gateway.manage.operations import (
    copies,
    groups,
    inputs,
    pauses,
    replacement,
    source_changes,
    source_topics,
    sources,
    tags,
)
from tests.compat.release import Gateway, configure
from tests.compat.scenario import birth, login, put
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

FILE = "-c forebay.toml"
SETTINGS = """
[[source]]
name = "meter"
topic = "line/meter"
[[input]]
name = "oven"
address = "modbus://127.0.0.1:9"
tags = "name,address\\na,40001\\n"
"""
NEED_NEW_KEYS = [
    (sources.set_, {"name": "meter", "label": "Zähler"}),
    (sources.set_, {"name": "oven", "label": "Härteofen 1"}),
    (sources.set_, {"name": "stamper", "label": "Presse Süd"}),
    (sources.set_, {"name": "shed/saw", "label": "Säge"}),
    (pauses.pause, {"all": True, "until": "14d", "stop_polling": True}),
    (pauses.pause, {"name": "meter", "until": "14d"}),
    (pauses.pause, {"name": "oven", "until": "14d", "stop_polling": True}),
    (tags.set_, {"names": ["meter"], "text": "field,name\nai1,Pressure\n"}),
    (replacement.replace, {"name": "meter", "topic": "line/meter2"}),
    (copies.copy, {"name": "oven", "to": "oven3", "address": "modbus://127.0.0.1:7", "label": "Härteofen 3"}),
]
NEW_SOURCE_KEY = re.compile(r'(?m)^((label|login|paused_until|series|also) = .*|tags = """[^"]*""")\n')


class Site:
    """A declared meter, a PLC, a press with a login, and a Sparkplug node that nobody has added."""

    def __init__(self, folder):
        self.folder = configure(folder)
        self.settings = folder / "forebay.toml"
        self.settings.write_text(self.settings.read_text() + SETTINGS)

    def call(self, operation, **arguments):
        return gateway_at(self.settings, None).call(operation, **arguments)

    def publish(self, gateway):
        put(gateway.connect("meter"), "line/meter", b'{"ai1": 1}')
        put(gateway.connect("press", **login("press")), "line/press", b'{"bar": 1}')
        put(gateway.connect("saw"), "spBv1.0/shed/NBIRTH/saw", birth("rpm"), 0)

    def listed(self, gateway):
        return {row["name"]: row for row in json.loads(gateway.cli(f"source list --json {FILE}"))["all"]}

    def remove_new_keys(self):
        """Do what the upgrade notes say."""
        tables = re.split(r"(?m)^(?=\[)", self.settings.read_text())
        without_topic = [table for table in tables if table.startswith("[[source]]") and "\ntopic =" not in table]
        kept = [table for table in tables if table not in without_topic and not table.startswith("[pause]")]
        text = "".join(NEW_SOURCE_KEY.sub("", table) if table.startswith("[[source]]") else table for table in kept)
        self.settings.write_text(text)


def pauses_in_report(gateway):
    report = json.loads(gateway.cli(f"report --json {FILE}", codes=(0, 1)))
    return [row for row in report["interruptions"] if row["cause"] == "paused"]


def stop(gateway):
    gateway.peer.close()
    assert gateway.broker.sigterm() == 0


@pytest.mark.parametrize("version", ["0.7.0"])
def test_the_keys_wait_for_the_confirmation_and_must_go_before_a_rollback_by_hand(released, tmp_path, monkeypatch):
    site = Site(tmp_path / "site")
    monkeypatch.chdir(site.folder)
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    with Gateway(released, site.folder) as old:
        old.cli(f"user add press --role device --password-file password {FILE}")
        stop(old)

    (tmp_path / TRIAL).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / TRIAL).touch()
    with Gateway(gateway_root(), site.folder) as new:
        site.publish(new)
        wait_for(lambda: {"press", "shed/saw"} <= site.listed(new).keys(), new.broker.log)
        site.call(sources.add, name="press", topic="line/press")
        site.call(source_changes.rename, name="press", to="stamper")
        site.call(sources.set_, name="stamper", silence="1h")
        site.call(copies.copy, name="oven", to="oven2", address="modbus://127.0.0.1:8")
        before = site.settings.read_text()
        for operation, arguments in NEED_NEW_KEYS:
            with pytest.raises(SettingsError, match="not confirmed yet"):
                site.call(operation, **arguments)
        assert site.settings.read_text() == before
        stop(new)
    with Gateway(released, site.folder) as old:  # the automatic rollback
        assert {"meter", "stamper", "oven", "oven2"} <= site.listed(old).keys()
        stop(old)

    (tmp_path / TRIAL).unlink()
    with Gateway(gateway_root(), site.folder) as new:
        for operation, arguments in NEED_NEW_KEYS:
            site.call(operation, **arguments)
        labels = {row["label"] for row in site.listed(new).values()}
        assert labels >= {"Zähler", "Härteofen 1", "Härteofen 3", "Presse Süd", "Säge"}
        wait_for(lambda: pauses_in_report(new), new.broker.log)
        stop(new)

    old.cli(f"config check {FILE}", codes=(1, 2))
    site.remove_new_keys()
    with Gateway(released, site.folder) as old:
        site.publish(old)
        assert {"meter", "stamper", "oven", "oven2", "oven3"} <= site.listed(old).keys()
        assert pauses_in_report(old)
        assert not old.control(cmd="status")["result"]["store"]["error"]
        stop(old)
    with Gateway(gateway_root(), site.folder) as new:
        assert pauses_in_report(new)


@pytest.mark.parametrize("version", ["0.8.0"])
def test_further_topics_groups_and_rows_for_arrays_wait_for_the_confirmation(released, tmp_path, monkeypatch):
    site = Site(tmp_path / "site")
    monkeypatch.chdir(site.folder)
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    changes = [
        (replacement.replace, {"name": "meter", "topic": "line/meter2"}),
        (source_topics.set_, {"name": "meter", "topics": ["line/meter2", "line/meter2-status"]}),
        (tags.set_, {"names": ["meter"], "text": "field,scale\nZones/*,0.1\n"}),
        (groups.set_, {"names": ["meter"], "group": "Line 1"}),
        (inputs.set_, {"name": "oven", "changes": {}, "group": "Line 2"}),
    ]
    with Gateway(released, site.folder) as old:
        put(old.connect("meter"), "line/meter", b'{"ai1": 1}')
        old.cli(f"source tags meter --add Pressure=ai1 {FILE}")
        old.cli(f"source set meter --series line/first {FILE}")
        stop(old)
    (tmp_path / TRIAL).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / TRIAL).touch()
    with Gateway(gateway_root(), site.folder) as new:
        site.call(tags.set_, names=["meter"], text="field,scale\nai1,0.1\n")
        for operation, arguments in changes:
            with pytest.raises(SettingsError, match="not confirmed yet"):
                site.call(operation, **arguments)
        stop(new)
    with Gateway(released, site.folder) as old:  # the automatic rollback
        assert "Pressure,0.1" in old.cli(f"source tags meter --csv {FILE}")
        stop(old)
    (tmp_path / TRIAL).unlink()
    with Gateway(gateway_root(), site.folder) as new:
        for operation, arguments in changes:
            site.call(operation, **arguments)
        stop(new)
