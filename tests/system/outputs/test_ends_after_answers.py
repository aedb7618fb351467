"""After an answer, a topic has the rows of its twin, which has had that answer from the start. That includes the rows
with which the gateway has ended and begun series.
"""

import json
from collections import Counter

import pytest

from tests.support.aged.fixtures import NEW
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import Postgres
from tests.system.outputs.traffic import kill_and_start

FIELDS = {"several": "id", "one": "none"}
MACHINES = ("late", "twin")


class Twins:
    def __init__(self, site, postgres):
        self.site, self.postgres, self.wires = site, postgres, {}

    def add(self, devices, silence="never"):
        (wrong,) = FIELDS.keys() - {devices}
        for name, field in zip(MACHINES, (FIELDS[wrong], FIELDS[devices]), strict=True):
            self.site.run(f"source add {name} --topic 'plant/{name}/#' --device-field {field} --silence {silence}")

    def send(self, *ovens):
        for name in MACHINES:
            if name not in self.wires:
                self.wires[name] = Wire.connect(self.site.broker.port, name)
            for oven in ovens:
                reading = {"id": oven, "ai1": int(oven[1]) + 0.5, "ai2": 7.5}
                self.wires[name].publish(f"plant/{name}/ovens", json.dumps(reading).encode(), 1)
                self.wires[name].expect(mqtt.PUBACK)
        self.site.drains()

    def run(self, line):
        for name in MACHINES:
            self.site.run(line.format(name))

    def set_tags(self, *rows):
        table = self.site.folder / "tags.csv"
        table.write_text("\n".join(["address,name,store", *rows]))
        self.run(f"source tags {{}} --file {table} --yes")

    def rows(self, machine, view="forebay_values"):
        query = f"SELECT name, value, quality FROM {view} WHERE source = 'plant/{machine}/ovens'"
        return Counter(self.postgres.query(query))

    def await_ends(self, *counts):
        def ends(machine):
            return sum(count for (_, _, quality), count in self.rows(machine).items() if quality == 0)

        self.site.until(lambda: tuple(map(ends, MACHINES)) == counts, f"the series have {counts} ends")

    def answer(self, devices):
        self.site.run(f"source devices plant/late/ovens --{devices} --field id --yes")

    def assert_equal(self):
        self.site.drains()
        assert self.rows("late", "forebay_values_last") == self.rows("twin", "forebay_values_last")
        assert self.rows("late") == self.rows("twin")


@pytest.fixture
def age():
    return NEW


@pytest.fixture
def twins(site, shared_databases):
    postgres = shared_databases.as_new(Postgres)
    site.add_output(postgres)
    made = Twins(site, postgres)
    yield made
    for wire in made.wires.values():
        wire.close()


@pytest.mark.parametrize(("devices", "ends"), [("several", (3, 4)), ("one", (4, 3))])
def test_a_silent_machine_also_if_the_answer_is_taken_back_and_repeated(twins, devices, ends):
    twins.add(devices, silence="3s")
    twins.send("o1", "o2")
    twins.await_ends(*ends)
    twins.answer(devices)
    twins.assert_equal()
    for changed_mind in (*(FIELDS.keys() - {devices}), devices, devices):
        twins.answer(changed_mind)
    twins.assert_equal()


def test_a_machine_that_has_returned_without_one_of_its_devices(twins):
    twins.add("several", silence="3s")
    twins.send("o1", "o2")
    twins.await_ends(3, 4)
    twins.run("source set {} --silence never")
    twins.send("o1")
    twins.answer("several")
    twins.assert_equal()


def test_a_retired_machine_also_after_a_crash_and_a_resend(twins):
    twins.add("several")
    twins.send("o1", "o2")
    twins.run("source retire {} --yes")
    twins.await_ends(3, 4)
    twins.answer("several")
    twins.assert_equal()
    kill_and_start(twins.site)
    twins.site.run("resend history --since 1h --yes", None)  # the crash has left a gap
    twins.assert_equal()


@pytest.mark.parametrize(("devices", "ends"), [("several", (2, 4)), ("one", (4, 2))])
def test_renamed_and_dropped_tags(twins, devices, ends):
    twins.add(devices)
    twins.send("o1", "o2")
    twins.set_tags("ai1,heat,yes", "o1/ai1,heat1,yes", "ai2,ai2,no")
    twins.await_ends(*ends)
    twins.answer(devices)
    twins.assert_equal()
    twins.set_tags("ai1,warmth,yes", "o1/ai1,warmth1,yes", "ai2,ai2,no")
    twins.site.until(lambda: any("warmth" in name for name, _, _ in twins.rows("twin")), "the new series begins")
    twins.assert_equal()


def test_row_without_a_prefix_ends_the_former_series_of_each_device(twins):
    twins.add("several")
    twins.send("o1", "o2")
    twins.set_tags("ai1,heat,yes")
    twins.await_ends(1, 2)
    twins.send("o1", "o2")
    twins.answer("several")
    twins.assert_equal()
    last = {name: quality for name, _, quality in twins.rows("late", "forebay_values_last") if "ai2" not in name}
    assert last == {"o1/ai1": 0, "o2/ai1": 0, "o1/heat": 192, "o2/heat": 192}
