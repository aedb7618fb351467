"""A database is complete only for what it was given, by its subscriptions or by a resend. Time is virtual."""

import contextlib
import json
import shutil
import time

import pytest

from tests.support.aged.virtual_gateway import VirtualGateway, put_back
from tests.support.aged.virtual_machine import VirtualMachine
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER

pytestmark = pytest.mark.timeout(300)


class Site(contextlib.ExitStack):
    """The databases ``plant`` and ``later``, a press that counts each second, and a retained setpoint."""

    def __init__(self, folder, server):
        super().__init__()
        self.folder, self.server = folder, server
        (folder / "password").write_text(PASSWORD)
        (folder / "forebay.toml").write_text(f'data_dir = "{folder}/data"\nname = "north"\n')
        server.query(f"CREATE DATABASE later OWNER {USER}", "postgres")

    def __enter__(self):
        self.enter_context(virtual_outputs())
        self.machine = self.enter_context(VirtualMachine(time.time_ns() // 10**6 - 7_200_000))
        self.start()
        self.gateway.run(f"user add device --role operator --password-file {self.folder}/password")
        return self

    def start(self):
        self.gateway = self.enter_context(VirtualGateway(self.folder, beside=self))
        self.wires = {}

    def send(self, topic, number, retain=False):
        if topic not in self.wires:
            self.wires[topic] = self.gateway.wire(topic, user="device", password=PASSWORD, keep_alive=60)
        self.wires[topic].publish_done(topic, json.dumps({"n": number}).encode(), retain=retain)

    def restart(self, has_crashed):
        data, at_crash = self.folder / "data", self.folder / "at_crash"
        shutil.copytree(data, at_crash, ignore=shutil.ignore_patterns("*.sock"))
        self.gateway.stop()
        if has_crashed:
            put_back(at_crash, data)
        time.sleep(20)
        self.start()

    def add(self, database, name="", topic="#"):
        login = f"--user {USER} --password-file {self.folder}/password"
        url = f"{self.server.url()}/{database}"
        self.gateway.run(f"output add postgresql {name or database} {url} {login} --topic '{topic}'")

    def run(self, seconds):
        """Return a period in the middle of that time."""
        middle = self.machine.utc_ms + 500 * seconds
        for number in range(seconds):
            self.send("hall/press", number)
            for wire in self.wires.values():
                wire.ping()
            time.sleep(1)
        return middle - 5000, middle + 5000

    def resend(self, first, last):
        self.gateway.run(f"resend later --since {first} --until {last}", None)

    def judged(self, database, period, source="hall/press"):
        """Return the known seconds, and whether they are complete."""
        times = ", ".join(f"to_timestamp({moment / 1000})" for moment in period)
        durations = f"forebay_values_durations('north', '{source}', 'n', {times})"
        return self.server.query(f"SELECT round(sum(seconds)), bool_and(complete) FROM {durations}", database)[0]


COMPLETE, UNKNOWN = (10, True), (0, False)


@pytest.fixture
def site(tmp_path, postgresql):
    with Site(tmp_path, postgresql) as made:
        yield made


def test_resent_time_has_the_interruption_of_a_restart(site):
    site.add("plant")
    before = site.run(60)
    site.restart(has_crashed=False)
    after = site.run(150)
    site.add("later")
    site.gateway.run("resend later --since 1h", None)
    site.run(40)
    around = before[0], after[1]
    assert site.judged("later", before) == site.judged("later", after) == COMPLETE
    assert site.judged("later", around) == site.judged("plant", around)
    assert site.judged("later", around)[1] is False
    assert "gateway_down" in {row["cause"] for row in site.gateway.json("report --destination later")["interruptions"]}


def test_what_a_crash_has_cost_the_history_is_a_gap_of_the_resend(site):
    site.add("plant")
    before = site.run(40)
    site.run(180)  # the hole reaches back by up to two minutes
    site.gateway.run("history values hall/press n --since 1m")  # which writes the history
    last_seconds = site.run(14)
    site.restart(has_crashed=True)
    after = site.run(150)
    site.add("later")
    site.gateway.run("resend later --since 1h", None)
    site.run(40)
    counts = [site.server.query("SELECT count(*) FROM forebay_values", name)[0][0] for name in ("later", "plant")]
    assert counts[0] < counts[1]
    assert [site.judged("later", period) for period in (before, last_seconds, after)] == [COMPLETE, UNKNOWN, COMPLETE]
    report = site.gateway.json("report --destination later")
    [gap] = [gap for gap in report["gaps"] if gap["destination"] == "output:later"]
    assert report["verdict"] == "unknown" and gap["from"] < last_seconds[0] < last_seconds[1] < gap["to"]


def test_only_the_resent_minutes_are_complete(site):
    site.add("plant")
    earlier, first = site.run(60), site.machine.utc_ms
    resent, last = site.run(60), site.machine.utc_ms
    between = site.run(60)
    site.add("later")
    site.resend(first, last)
    live = site.run(60)
    judged = [site.judged("later", period) for period in (earlier, resent, between, live)]
    assert judged == [UNKNOWN, COMPLETE, UNKNOWN, COMPLETE]


def test_resend_is_complete_only_when_it_is_stored(site):
    site.add("plant")
    periods = [site.run(40), site.run(40)]
    site.add("later")
    site.resend(periods[0][0] - 5000, periods[0][1] + 5000)
    site.run(30)
    site.gateway.run("output pause later")
    site.resend(periods[0][0] - 5000, site.machine.utc_ms)
    site.run(70)
    assert [site.judged("later", period) for period in periods] == [COMPLETE, UNKNOWN]
    site.gateway.run("output resume later")
    site.run(30)
    assert [site.judged("later", period) for period in periods] == [COMPLETE, COMPLETE]


@pytest.mark.parametrize("topic", ["#", "hall/#"])
def test_current_value_holds_from_when_the_database_takes_its_topic(site, topic):
    site.add("plant")
    for setpoint in ("hall/setpoint", "yard/setpoint"):
        site.send(setpoint, 1, retain=True)
    before = site.run(60)
    site.add("later", topic=topic)
    added = site.run(60)
    site.gateway.run("output set later --topic '#' --yes")
    widened = site.run(60)
    periods = before, added, widened
    assert [site.judged("later", period, "hall/setpoint") for period in periods] == [UNKNOWN, COMPLETE, COMPLETE]
    assert [site.judged("later", period, "yard/setpoint")[1] for period in periods] == [False, topic == "#", True]


def test_after_a_time_that_was_not_resent_only_a_current_value_holds_again(site):
    site.add("plant")
    first = site.machine.utc_ms
    site.run(10)
    site.send("hall/setpoint", 1, retain=True)
    site.send("hall/mode", 1, retain=False)
    site.run(40)
    last = site.machine.utc_ms
    site.run(20)
    site.send("hall/mode", 2, retain=False)
    site.run(20)
    site.add("later")
    site.resend(first, last)
    live = site.run(60)
    assert [site.judged("later", live, source) for source in ("hall/setpoint", "hall/mode")] == [COMPLETE, UNKNOWN]


def test_first_database_is_complete_for_the_resent_past_of_an_added_source(site):
    site.gateway.run("source add press --topic hall/press --silence never")
    site.run(20)
    before = site.run(60)
    site.add("later")
    site.gateway.run("resend later --since 1h", None)
    site.run(40)
    assert site.judged("later", before) == COMPLETE


def test_output_of_another_name_leaves_the_past_of_its_database_complete(site):
    site.add("later")  # so that the history has the time between
    site.add("plant")
    before = site.run(60)
    site.gateway.run("output remove plant --yes")
    between = site.run(60)
    site.add("plant", name="successor")
    site.run(60)
    assert [site.judged("plant", period) for period in (before, between)] == [COMPLETE, COMPLETE]
