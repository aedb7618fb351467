"""Random swaps of a Modbus meter, with a gateway that is a real process and gets SIGKILL, and a real PostgreSQL.

The series must have each count once the gateway has polled it, and no other. FOREBAY_PLANT_SEEDS=100 runs more seeds.
"""

import itertools
import json
import os
import random
import time
from decimal import Decimal

import pytest

from tests.support.peers.databases import PASSWORD, USER
from tests.support.peers.plc.modbus_meter import ModbusMeter
from tests.support.process.configured_gateway import ConfiguredGateway

SEEDS = int(os.environ.get("FOREBAY_PLANT_SEEDS", "2"))
CHANGES = 4
SETTLED_S = 6  # after which the gateway compares a PLC's counts again, once its tag has changed


class Site(ConfiguredGateway):
    """``expected`` has the values of the series, without repetitions."""

    def __init__(self, folder, database):
        super().__init__(folder)
        self.database, self.meter = database, self.enter_context(ModbusMeter(12_345))
        self.carried, self.scale, self.expected, self.steps = 0, Decimal(1), [], []
        self.config.write_text(f"""{self.config.read_text()}\
[[output]]
name = "db"
type = "postgresql"
url = "{database.url()}"
database = "plant"
user = "{USER}"
password = "{PASSWORD}"
topics = ["inputs/#"]
[[input]]
name = "meter"
address = "{self.meter.address}"
interval = "250ms"
tags = "name,address,type\\nEnergy,40001,uint32\\n"
""")
        self.start_with_child_processes()
        self.await_count()

    def diagnosis(self):
        return "\n".join([*self.steps, f"{self.stored()} != {self.expected}", super().diagnosis()])

    def change(self, line):
        self.steps.append(line)
        return json.loads(self.run(f"{line} --json").out)

    def stored(self):
        rows = sorted((row.time_ms, row.value) for row in self.database.rows() if row.source == "inputs/meter")
        return [value for value, _ in itertools.groupby(float(value) for _, value in rows if value is not None)]

    def value_of(self, count):
        return float((self.carried + count) * self.scale)

    def await_count(self):
        self.expected.append(self.value_of(self.meter.count))
        self.until(lambda: self.stored() == self.expected, "the series has each count")

    def count(self, by=1000):
        self.meter.count += by
        self.await_count()

    # The steps

    def swap_at_same_address(self):
        """The health asks, and the resend that the result offers corrects the rows since the swap."""
        last, right = self.meter.count, len(self.expected)
        self.meter.count = 1
        self.await_count()
        self.count(by=2)
        assert "count_restarted" in self._problems(), self.diagnosis()
        replaced = self.change("source replace meter --counter Energy")
        self.carried += last
        self.expected[right:] = map(self.value_of, (1, 3))
        [resend] = replaced["resends"]
        self.run(resend.removeprefix("forebay "), None)
        self.until(lambda: self.stored() == self.expected, "the rows since the swap are corrected")
        assert "count_restarted" not in self._problems(), self.diagnosis()

    def _problems(self):
        return [reason["code"] for reason in self.json("status")["health"]["reasons"]]

    def swap_to_another_address(self):
        self.carried += self.meter.count
        self.meter = self.enter_context(ModbusMeter(5))
        change = self.change(f"source replace meter --address {self.meter.address} --counter Energy")["change"]
        [row] = change["rows"][0]["rows"]
        assert (row["before"]["value"], row["after"]["value"]) == (self.expected[-1], self.value_of(5))
        assert change["effects"]
        self.await_count()

    def rescale(self):
        self.scale /= 10
        self.change(f"source tags meter --set Energy,scale={self.scale}")
        self.await_count()
        time.sleep(SETTLED_S)

    def kill(self):
        self.steps.append("kill")
        self.broker.restart()


@pytest.mark.parametrize("seed", range(SEEDS))
def test_series_of_a_plc_goes_on_through_swaps_scales_and_kills(tmp_path, postgresql, seed):
    with Site(tmp_path, postgresql) as site:
        steps = [site.swap_at_same_address, site.swap_to_another_address, site.rescale, site.kill]
        chance = random.Random(seed)
        for step in chance.choices(steps, k=CHANGES) if seed else steps:
            step()
            site.count()
        if any("--counter" in step for step in site.steps):
            site.run("resend db --since 1h --reread meter", None)
            site.count()


def test_login_cannot_get_the_name_of_a_plc(tmp_path):
    with ConfiguredGateway(tmp_path) as gateway:
        gateway.run("input add press modbus://127.0.0.1:9 --tag Speed=40001")
        assert "a PLC has this name" in gateway.run("user add press --generate", 2).err


def test_plc_that_was_added_as_the_new_meter_is_merged(tmp_path):
    with ConfiguredGateway(tmp_path) as gateway, ModbusMeter(5) as new:
        gateway.run("input add meter modbus://127.0.0.1:9 --tag Energy=40001")
        gateway.run(f"input add meternew {new.address} --tag Energy=40001")
        gateway.run(f"source replace meter --address {new.address}")
        assert [(row["name"], row["address"]) for row in gateway.json("input list")] == [("meter", new.address)]
