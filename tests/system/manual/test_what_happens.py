"""The entries of docs/what-happens.md that are about the rows which a machine leaves in the database."""

import time
from collections import Counter

import pytest

from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.system.manual.plant import Robot
from tests.system.outputs.site import OutputGateway


@pytest.fixture
def site(postgresql, tmp_path):
    with OutputGateway(tmp_path) as gateway:
        gateway.add_output(postgresql, "-t 'spBv1.0/#' -t 'inputs/#'")
        yield gateway


@pytest.fixture
def oven(tmp_path):
    require(missing=Libmodbus.missing())
    with Libmodbus(tmp_path / "oven") as server:
        yield server


def rows_of(database, name):
    return sorted(row for row in database.rows() if row.name == name)


def problems(site):
    return {reason["code"]: reason["level"] for reason in site.json("status")["health"]["reasons"]}


def interruptions(site):
    return [one["source"] for one in site.json("report")["interruptions"]]


def test_a_rebooted_node_has_a_bad_row_until_its_birth_and_raises_no_alarm(site, postgresql):
    def readings():
        return postgresql.query("SELECT value, quality FROM forebay_values ORDER BY time, tie")

    robot = Robot(site.broker.port)
    site.until(lambda: rows_of(postgresql, "Speed"), "the birth is stored")
    robot.close()
    site.until(lambda: "Plant/robot" in interruptions(site), "the report lists the absence")
    site.until(lambda: len(readings()) == 2, "the death ends the series")
    assert problems(site) == {}

    site.callback(Robot(site.broker.port, boot=1).close)
    site.until(lambda: len(readings()) == 3, "the second birth is stored")
    assert readings() == [(1.5, 192), (None, 0), (1.5, 192)]


def test_a_lost_plc_gets_a_bad_row_and_is_read_again(site, postgresql, oven):
    def last_reading():
        return postgresql.has_table() and postgresql.query("SELECT value, quality FROM forebay_values_last")

    site.run(f"input add oven {oven.address} --tag Temperature=30008,type=int16,scale=0.1")
    site.until(lambda: last_reading() == [(21.5, 192)], "the PLC is read")
    oven.kill9()
    site.until(lambda: last_reading() == [(None, 0)], "its tag turns bad")
    site.until(lambda: problems(site) == {"input_offline": "attention"}, "the health says so")
    oven.start()
    site.until(lambda: last_reading() == [(21.5, 192)], "the PLC is read again")
    site.until(lambda: any("oven" in source for source in interruptions(site)), "the report lists the interruption")


def test_a_steady_value_gets_a_row_for_each_poll_but_only_one_by_exception(site, postgresql, oven):
    site.callback(Robot(site.broker.port).close)
    site.run(f"input add polled {oven.address} --tag Polled=30008")
    site.run(f"input add steady {oven.address} --tag Steady=30008 --deadband 0.5")
    site.run(f"input add repeated {oven.address} --tag Again=30008 --deadband 0.5 --repeat 2s")

    def counts():
        return Counter(row.name for row in postgresql.rows())

    site.until(lambda: counts()["Again/repeat"] >= 2 and counts()["Polled"] >= 3, "repeats and polls are stored")
    found = counts()
    assert (found["Speed"], found["Steady"], found["Again"]) == (1, 1, 1 + found["Again/repeat"])


def test_a_first_old_time_is_believed_but_an_absurd_or_ignored_one_is_replaced(site, postgresql):
    started = time.time_ns() // 10**6
    an_hour_early = started - 3_600_000
    site.publish([("plant/press", {"early": 1, "timestamp": an_hour_early})])
    site.publish([("plant/press", {"absurd": 1, "timestamp": "1970-01-01T00:00:10Z"})])
    site.drains()
    site.run("source add press --topic plant/press --arrival-time")
    site.publish([("plant/press", {"ignored": 1, "timestamp": an_hour_early + 1})])
    site.drains()
    times = {row.name: row.time_ms for row in postgresql.rows()}
    assert times["early"] == an_hour_early
    assert times["absurd"] >= started and times["ignored"] >= started
