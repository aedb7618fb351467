"""Whatever fails, each value is stored once, queued or a dead letter. The campaign soak-outputs runs more seeds."""

import json
import os
import random
import signal
import time

import pytest

from tests.campaigns.outputs import link as modes
from tests.campaigns.outputs.link import Link
from tests.support.peers.databases import PASSWORD, Influx, PgBouncer, Postgres, Row, Standby
from tests.support.peers.influxdb2 import Influx2
from tests.support.peers.required import require
from tests.support.process.waiting import wait_for
from tests.system.outputs.site import DEAD_LETTERS

SEEDS = range(int(os.environ.get("FOREBAY_OUTPUT_SEEDS", "2")))
INFLUXDB2_SEEDS = range(int(os.environ.get("FOREBAY_INFLUXDB2_SEEDS", "0")))  # its build is too slow for the gate
MESSAGES, STEADY_MESSAGES, VALUES = 40, 8, 10
FLAGS = [f"flag{number}" for number in range(1000)]
pytestmark = pytest.mark.timeout(900)


class Campaign:
    def __init__(self, site, database, seed):
        self.site, self.database, self.random = site, database, random.Random(seed)
        self.address = site.enter_context(Link(database.port))  # which a failover moves
        port = self.address.port
        if database.type == "postgresql" and seed % 4 == 1:
            require(missing="" if PgBouncer.program else "pgbouncer is not installed")
            port = site.enter_context(PgBouncer(port)).port
        self.link = site.enter_context(Link(port))
        self.link.kbit = 256 if seed % 5 == 3 else 0
        self.has_burst = seed % 5 == 4
        self.has_crashed = False
        self.expected, self.messages, self.refused = [], 0, set()
        self.began_ms = time.time_ns() // 10**6
        database.refuse_booleans(self.began_ms, ["running", *FLAGS] if self.has_burst else ["running"])
        # The readings' times hardly move, so on a slow machine the gateway would take them for wrong clocks.
        site.add_output(database, "--timeout 2s --json --own-times", self.link.port)

    def send(self, refused=0):
        """Two readings of each name share a millisecond. A refused one also has values that must be stored.

        Each call has names of its own: no rule can keep the rows of a clock that goes back during a crash.
        """
        batch = []
        for index in range(MESSAGES):
            self.messages += 1
            topic, time_ms = f"plant/press{self.messages % 3}", self.began_ms - self.messages // 6 % 2
            readings = {f"tag{number}": self.messages + number / 16 + 0.01 for number in range(VALUES)}
            readings = {f"{name}_{(self.messages - 1) // 10}": value for name, value in readings.items()}
            self.expected += [Row(topic, name, time_ms, value) for name, value in readings.items()]
            batch.append((topic, readings | {"timestamp": time_ms} | ({"running": True} if index < refused else {})))
        self.refused |= {json.dumps(payload) for _, payload in batch[:refused]}
        self.random.shuffle(batch)
        self.site.publish(batch + self._steady_messages())

    def _steady_messages(self):
        """This machine always sends the same tags, so PostgreSQL stores them as a set."""
        batch = []
        for number in range(self.messages - STEADY_MESSAGES, self.messages):
            readings = {f"tag{place}": number + place / 16 + 0.02 for place in range(VALUES)}
            time_ms = self.began_ms + number
            self.expected += [Row("plant/steady", name, time_ms, value) for name, value in readings.items()]
            batch.append(("plant/steady", readings | {"timestamp": time_ms}))
        return batch

    # Each fault begins, and returns what ends it.

    def kill_output(self):
        self.site.until(lambda: self.site.status()["pid"], "the output runs")
        os.kill(self.site.status()["pid"], signal.SIGKILL)

    def kill_gateway(self):
        """A crash costs the history its last minute, so an empty resend first makes it write that."""
        resend = self.site.ask("resend", destination="history", since="1000000000000", until="1000000000001")
        self.site.until(lambda: self.site.ask("resend_progress", id=resend["id"])["done"], "the history is written")
        self.site.broker.restart()
        self.has_crashed = True

    def kill_database(self):
        self.database.kill()
        return self.database.start

    def change_password(self):
        self.database.set_password("another-one")
        return lambda: self.database.set_password(PASSWORD)

    def refuse_values(self):
        self.send(refused=self.random.randint(1, 3))

    def refuse_burst(self):
        """More values than the output may have inflight."""
        flags = dict.fromkeys(FLAGS, True)
        burst = [flags | {"timestamp": self.began_ms - number} for number in range(22)]
        self.refused |= set(map(json.dumps, burst))
        self.site.publish(("plant/logger", payload) for payload in burst)

    # Each of these takes a copy, and returns what brings the database back to it.

    def back_up(self):
        self.database.back_up()
        return self.database.restore

    def let_standby_lag(self):
        standby = Standby(self.database)
        self.send()
        standby.lag()

        def fail_over():
            self.database.stop()
            self.database, self.address.target_port = standby, standby.port
            standby.query("SELECT pg_promote()")

        return fail_over

    def run(self):
        """The other faults strike before the loss, or during its repair."""
        self.store()
        copies = [self.back_up, self.let_standby_lag] if self.database.type == "postgresql" else [self.back_up]
        if self.has_burst:
            self.refuse_burst()
        go_back = self.random.choice(copies)()
        self.store()
        for step in self.random.sample([go_back, self.strike], 2):
            print("step:", step.__name__)
            step()
        self.send()

    def store(self):
        self.send()
        self.site.drains()

    def cut_link(self):
        self.link.cut()
        return self.mend_link

    def silence_link(self):
        self.link.mode = modes.SILENT
        return self.mend_link

    def lose_reply(self):
        lost = self.link.lost_replies
        self.link.mode = modes.LOSING_REPLIES
        self.send()
        self.site.until(lambda: self.link.lost_replies > lost, "a reply is lost")
        self.mend_link()

    def mend_link(self):
        self.link.mode = modes.PASSING

    def strike(self):
        """Combine faults, in an order in which each can still be brought about."""
        faults = [self.lose_reply, self.refuse_values, self.change_password, self.kill_database]
        faults += [self.random.choice([self.cut_link, self.silence_link]), self.kill_output, self.kill_gateway]
        chosen = sorted(self.random.sample(faults, self.random.randint(2, 4)), key=faults.index)
        print("faults:", *(fault.__name__ for fault in chosen))
        repairs = []
        for fault in chosen:
            self.send()
            if repair := fault():
                repairs.append(repair)
        if repairs:
            self.send()
            self.site.fails_with()
            self.site.until(lambda: self.report()["verdict"] != "complete", "the report is not complete")
            assert self.site.queued() >= MESSAGES
        for repair in reversed(repairs):
            repair()

    def report(self):
        return self.site.json("report --destination history")

    def dead_letters(self):
        """Return their payloads. A crash of the gateway may repeat one."""
        if not self.site.status()["dead_letters"]:
            return set()
        found = self.site.json(f"queue peek '{DEAD_LETTERS}' --count 1000")
        return {json.dumps(json.loads(message["payload"])) for message in found}

    def check(self):
        def stored():
            return [row for row in self.database.rows() if row.source != "conflict"]

        def is_whole():
            time.sleep(0.3)
            is_idle = not self.site.queued() and self.site.status()["repairing_since"] is None
            return is_idle and len(stored()) >= len(self.expected)

        def diagnosis():
            missing = sorted(set(self.expected) - set(stored()), key=lambda row: row.value)
            return f"{len(missing)} rows are missing: {missing[::VALUES][:20]}\n{self.site.diagnosis()}"

        wait_for(is_whole, diagnosis)
        assert sorted(stored()) == sorted(self.expected)
        self.site.until(is_whole, "the repair has ended")
        assert self.dead_letters() == self.refused
        if self.database.type == "postgresql":
            assert self.database.query("SELECT EXISTS (SELECT FROM forebay_values_sets)") == [(True,)]
        report = self.report()
        assert report["filled"] or self.has_crashed
        # The gateway cannot know that its crash has cost the history nothing.
        causes = {gap["cause"] for gap in report["gaps"]} - ({"table_lost"} if self.has_crashed else set())
        assert causes == ({"refused"} if self.refused else set())
        assert (report["verdict"] == "complete") == (not report["gaps"])


def cases():
    """Each seed of InfluxDB runs in both layouts."""
    for seed in SEEDS:
        if seed % 2:
            yield pytest.param(Postgres, False, seed, id=f"postgresql-{seed}")
        else:
            yield pytest.param(Influx, False, seed, id=f"influxdb-{seed}")
            yield pytest.param(Influx, True, seed, id=f"fields-{seed}")
    for seed in INFLUXDB2_SEEDS:
        yield pytest.param(Influx2, False, seed, id=f"influxdb2-values-{seed}")
        yield pytest.param(Influx2, True, seed, id=f"influxdb2-fields-{seed}")


@pytest.mark.parametrize(("database", "has_fields", "seed"), list(cases()), indirect=["database"])
def test_each_value_is_stored_once_or_is_a_dead_letter(site, database, has_fields, seed):
    database.has_fields = has_fields
    campaign = Campaign(site, database, seed)
    campaign.run()
    campaign.check()
