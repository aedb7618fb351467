"""Whatever happens to an output and its database, each value has one row there or lies in a gap.

The gateway is virtual, and PostgreSQL is real. FOREBAY_WALK_SEEDS=100 runs more seeds.
"""

import contextlib
import json
import os
import random
import time
from collections import Counter

import pytest

from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER, Postgres

SEEDS = range(int(os.environ.get("FOREBAY_WALK_SEEDS", "4")))
STEPS = 16
TOPICS = ("plant/press", "plant/oven")
SETTLE_S_MAX = 300
pytestmark = pytest.mark.timeout(600)


class Walk(contextlib.ExitStack):
    """The values are 0, 1, 2 and so on. One output writes them to the database ``plant`` or ``spare``.

    With an even seed, each message has its value under four names, so that the tags get a set.
    """

    def __init__(self, folder, server, seed):
        super().__init__()
        self.folder, self.server, self.random = folder, server, random.Random(seed)
        self.names = "abcd" if seed % 2 == 0 else "a"
        self.arrivals = []  # by value, in UTC ms
        self.due = {"plant": set(), "spare": set()}  # by database: the values that it has had, or was promised
        self.first_value = {}  # by database: from which value on an output has written to it
        self.dumps = {"plant": [], "spare": []}
        self.output, self.database, self.renames = "db0", "plant", 0
        self.may_erase, self.has_erased = seed % 3 == 2, False
        self.gateway, self.story = None, []
        self._running = self.enter_context(contextlib.ExitStack())
        server.query(f"CREATE DATABASE spare OWNER {USER}", "postgres")
        (folder / "password").write_text(PASSWORD)
        (folder / "forebay.toml").write_text(f'data_dir = "{folder}/data"\nname = "lyon/line-4"\n')

    def start(self, utc_ms=None):
        self.gateway = self._running.enter_context(VirtualGateway(self.folder, utc_ms))

    def add_output(self):
        login = f"--user {USER} --password-file {self.folder}/password"
        url = f"{self.server.url()}/{self.database}"
        self.gateway.run(f"output add postgresql {self.output} {url} {login} --topic 'plant/#'")
        self.first_value.setdefault(self.database, len(self.arrivals))

    def stored(self, database):
        if not self.server.query("SELECT to_regclass('forebay_values')", database)[0][0]:
            return Counter()
        rows = self.server.query("SELECT name, value FROM forebay_values WHERE value IS NOT NULL", database)
        first, *others = (Counter(int(value) for name, value in rows if name == own) for own in self.names)
        assert all(other == first for other in others)
        return first

    def report(self):
        return self.gateway.json(f"report --destination {self.output} --since 399d")

    # The steps

    def send(self):
        device = self.gateway.wire("device")
        for _ in range(self.random.randint(1, 6)):
            payload = json.dumps(dict.fromkeys(self.names, len(self.arrivals))).encode()
            self.arrivals.append(self.gateway.machine.utc_ms)
            device.publish_done(self.random.choice(TOPICS), payload, retain=self.random.random() < 0.2)
            time.sleep(self.random.choice((0.01, 0.3)))
        device.close()

    def backfill(self):
        since = self.random.choice(self.arrivals)
        self.gateway.run(f"resend {self.output} --since {since - 1}", code=None)

    def dump(self):
        dumps = self.dumps[self.database]
        dumps.append(f"{self.database}{len(dumps)}")
        self.server.tool("pg_dump", "-Fc", "-Z0", "--no-sync", "-f", dumps[-1], self.database)

    def restore(self):
        """Without a dump, the database is empty afterwards."""
        self.due[self.database].update(self.stored(self.database))
        self.server.query(f"DROP DATABASE {self.database} WITH (FORCE)", "postgres")
        self.server.query(f"CREATE DATABASE {self.database} OWNER {USER}", "postgres")
        if dumps := self.dumps[self.database]:
            self.server.tool("pg_restore", "-1", "-d", self.database, self.random.choice(dumps))

    def truncate(self):
        if stored := self.stored(self.database):
            self.due[self.database].update(stored)
            self.server.query("TRUNCATE forebay_values_data", self.database)

    def add_again(self):
        self.gateway.run(f"output remove {self.output} --yes --discard")
        self._meanwhile()
        if self.random.random() < 0.5:
            self._choose_next_name()
        self.add_output()

    def rename(self):
        """As the command advises: add another output, and remove this one."""
        former = self.output
        self._choose_next_name()
        self.add_output()
        self._meanwhile()
        self.gateway.run(f"output remove {former} --yes --discard")

    def move(self):
        self.database = "spare" if self.database == "plant" else "plant"
        self.gateway.run(f"output set {self.output} --url {self.server.url()}/{self.database} --yes")
        time.sleep(3)  # until then, the former database may still get values
        self.first_value.setdefault(self.database, len(self.arrivals))

    def pause(self):
        self.gateway.run(f"output pause {self.output}")
        self._meanwhile()
        self.gateway.run(f"output resume {self.output}")

    def restart(self):
        utc_ms = self.gateway.machine.utc_ms + 3000
        self._running.close()
        self.start(utc_ms)

    def erase_history(self):
        if self.may_erase:
            self.gateway.run("history erase --yes")
            self.has_erased = True

    def _choose_next_name(self):
        self.renames += 1
        self.output = f"db{self.renames}"

    def _meanwhile(self):
        for step in self.random.sample(
            [self.send, self.restore, self.truncate, self.restart], self.random.randint(0, 2)
        ):
            self._take(step, "  ")

    def _take(self, step, indent=""):
        self.story.append(f"{indent}{step.__name__} at {self.gateway.machine.utc_ms}, value {len(self.arrivals)}")
        step()
        time.sleep(self.random.choice((0, 0.5, 3, 8, 20)))

    def run(self):
        self.start()
        self._take(self.send)
        self.add_output()
        steps = [self.backfill, self.dump, self.restore, self.truncate, self.add_again, self.rename, self.move]
        steps += [self.pause, self.restart, self.erase_history, self.dump, *[self.send] * 5]
        for _ in range(STEPS):
            self._take(self.random.choice(steps))

    # The result

    def settle(self):
        calm_s = 0
        for _ in range(SETTLE_S_MAX // 4):
            time.sleep(4)
            (output,) = self.gateway.ask("status")["outputs"]
            is_calm = output["state"] == "connected" and not output["repairing_since"]
            calm_s = calm_s + 4 if is_calm else 0
            if calm_s >= 24:
                return
        pytest.fail(f"the output does not come to rest: {output}")

    def check_gaps_in_sql(self):
        report = self.report()
        rows = [("gap", row, False) for row in report["gaps"]] + [("gap", row, True) for row in report["filled"]]
        rows += [("interruption", row, False) for row in report["interruptions"]]
        reported = {
            (kind, row["source"], row["cause"], row["from"], None if row.get("ongoing") else row["to"], is_filled)
            for kind, row, is_filled in rows
        }
        since, until = (f"(extract(epoch FROM {column}) * 1000)::bigint" for column in ("since", "until"))
        columns = f"kind, topic, cause, {since}, {until}, filled"
        query = f"SELECT {columns} FROM forebay_values_gaps WHERE writer = 'output:{self.output}'"
        assert set(self.server.query(f"{query} AND cause <> 'uncollected'", self.database)) == reported

    def check(self):
        stored, gaps = self.stored(self.database), self.gateway.json("report --since 399d")["gaps"]
        due = self.due[self.database] | set(range(self.first_value[self.database], len(self.arrivals)))
        missing = sorted(due - stored.keys())
        silent = [
            value for value in missing if not any(gap["from"] <= self.arrivals[value] <= gap["to"] for gap in gaps)
        ]
        assert (silent, [value for value, rows in stored.items() if rows > 1]) == ([], [])
        if not self.has_erased:
            assert (missing, [gap for gap in self.report()["gaps"] if gap["cause"] in ("table_lost", "removed")]) == (
                [],
                [],
            )


@pytest.mark.parametrize("seed", SEEDS)
def test_each_value_has_one_row_or_lies_in_a_gap(tmp_path, shared_databases, seed):
    with virtual_outputs(), Walk(tmp_path, shared_databases.as_new(Postgres), seed) as walk:
        try:
            walk.run()
            walk.send()  # without any value, the output creates no table
            walk.settle()
            walk.check()
            walk.check_gaps_in_sql()
        finally:
            print(*walk.story, walk.gateway.log.getvalue(), sep="\n")
