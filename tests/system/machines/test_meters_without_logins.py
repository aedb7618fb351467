"""Replace meters that were not added and that stay connected, with a typing error or a used meter. Time is virtual."""

import itertools
import json
import time

import pytest

from gateway.manage.operations import replacement
from gateway.web.views.advice import reason_of
from tests.support.aged import life
from tests.support.aged.table_rig import Plant


class Meters:
    def __init__(self, plant):
        self.plant, self.run, self._wires = plant, plant.run, {}

    def count(self, **totals):
        for name, total in totals.items():
            if name not in self._wires:
                self._wires[name] = self.plant.gateway.wire(f"em-{name}")
            self._wires[name].publish_done(f"plant/{name}/energy", json.dumps({"kwh": total, "power": total}).encode())
        time.sleep(10)

    def change(self, line):
        """A reload disconnects the clients that have no login."""
        done = self.plant.gateway.json(line)
        self._wires = {}
        time.sleep(6)
        return done

    def resend(self, command):
        self.run(command.removeprefix("forebay "))
        time.sleep(20)

    def rows(self, name):
        """Leave out the ends, and the repetitions that are the first rows after a change."""
        own = (value for series, _, value in self.plant.tables["db"].values("kwh") if series == f"plant/{name}/energy")
        return [value for value, _ in itertools.groupby(filter(None, own))]


@pytest.fixture
def meters(tmp_path):
    """The meter a1 has just been swapped for c3. Its neighbour b2 goes on."""
    life.make_new(tmp_path)
    with Plant(tmp_path, "db") as plant:
        made = Meters(plant)
        made.count(a1=6000)
        for step in range(1, 7):
            made.count(a1=6000 + step, b2=7000 + step)
        made.count(b2=7007)
        made.count(b2=7008, c3=1)
        yield made


def test_only_the_running_neighbour_gets_a_warning_and_is_never_suggested(meters):
    warning = meters.run("source replace em-a1 --topic plant/b2/# --dry-run").err
    assert "em-b2 is probably another machine" in warning and "Its own series would stop" in warning
    assert "another machine" not in meters.run("source replace em-a1 --topic plant/c3/# --dry-run").err
    outlook = meters.plant.call(replacement.outlook, "em-a1")
    assert outlook["successor"].startswith("plant/c3/")
    assert [counter["name"] for counter in outlook["counters"]] == ["kwh"]


def mistype_and_undo(meters):
    meters.change("source replace em-a1 --topic plant/b2/#")
    meters.count(b2=7009, c3=2)
    meters.count(b2=7010, c3=3)
    undone = meters.change("undo")
    meters.count(b2=7011, c3=4)
    return undone


def test_undo_offers_the_resend_that_gives_the_neighbour_its_rows_back(meters):
    [resend] = mistype_and_undo(meters)["resends"]
    wrong = meters.rows("a1")
    assert 7009 not in meters.rows("b2")
    meters.resend(resend)
    assert meters.rows("b2") == list(range(7001, 7012)) and meters.rows("a1") == wrong


def test_no_resend_copies_an_undone_device_into_the_series(meters):
    mistype_and_undo(meters)
    [resend] = meters.change("source replace em-a1 --topic plant/c3/# --counter kwh")["resends"]
    table = meters.plant.tables["db"]

    def wrong_rows():
        return [row for row in table.values("kwh") if row[0] == "plant/a1/energy" and (row[2] or 0) > 7000]

    wrong = wrong_rows()
    for command in (resend, resend, "resend db --since 1h --reread *"):
        meters.resend(command)
        assert [row for row in wrong_rows() if row not in wrong] == [] and len(wrong_rows()) <= len(wrong)
    assert meters.rows("b2") == list(range(7001, 7012))
    assert {6007, 6008, 6009, 6010} <= set(meters.rows("a1"))


@pytest.mark.parametrize("topic", ["plant/a1/#", "plant/a1/energy"])
@pytest.mark.parametrize("reread", ["*", "em-b2"])
def test_used_meter_continues_the_count_and_brings_no_earlier_rows_along(meters, topic, reread):
    meters.resend(*meters.change("source replace em-a1 --topic plant/c3/# --counter kwh")["resends"])
    meters.count(b2=7009, c3=2)
    meters.count(c3=3)
    meters.count(a1=6010, c3=4)
    meters.count(a1=6011, c3=5)
    assert "another machine" not in meters.run("source replace em-b2 --topic plant/a1/# --dry-run").err
    meters.change(f"source replace em-b2 --topic {topic} --counter kwh")
    meters.count(a1=6012, c3=6)
    for _ in range(2):  # the first resend rewrites the revisions
        meters.resend(f"resend db --since 1h --reread {reread}")
        assert meters.rows("b2") == list(range(7001, 7012))
    assert meters.rows("a1") == list(range(6000, 6013))


def test_preview_of_a_wrong_id_has_no_doubled_count_and_its_correction_continues_the_series(meters):
    change = meters.change("source replace em-a1 --topic plant/x9/# --counter kwh")["change"]
    assert "12012" not in json.dumps(change["rows"])
    preview = meters.run("source replace em-a1 --topic plant/c3/# --dry-run").out
    assert "its existing series" in preview and "new series" not in preview


def test_count_that_has_restarted_has_a_button(meters):
    meters.change("source replace em-b2 --topic plant/d4/# --counter kwh")
    meters.count(b2=7009)
    meters.count(d4=1)
    meters.count(d4=2)
    reasons = meters.plant.gateway.json("status")["health"]["reasons"]
    [shown] = [reason_of(reason, True) for reason in reasons if reason["code"] == "count_restarted"]
    assert shown["href"] == "/sources/replace?name=em-b2&counters=kwh" and shown["step"].startswith("Continue the")
    time.sleep(120)
    of_machine = meters.plant.gateway.json("source show em-b2")["reasons"]
    assert shown["href"] in [reason_of(reason, True)["href"] for reason in of_machine]
