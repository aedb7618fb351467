"""The plant's PostgreSQL server, and the comparison of its rows with what devices sent and the report admits."""

from collections import Counter

from gateway.common.status.report import INCOMPLETE, UNKNOWN
from tests.image.pair.network import DATABASE, ip
from tests.image.pair.progress import say, wait_until
from tests.support.peers.databases import PASSWORD, USER, Postgres

OUTPUT = "history"
CLOCK_ERROR_MS = 2000


class Historian(Postgres):
    def start(self):
        self.connect_cable()
        self.settings["listen_addresses"] = DATABASE
        with (self.folder / "data/pg_hba.conf").open("a") as rules:
            rules.write("host all all 192.168.10.0/24 scram-sha-256\n")
        super().start()

    def connect_cable(self):
        ip(f"address replace {DATABASE}/24 dev switch-a")

    def cut_cable(self):
        """End the connections first, so that no test waits for TCP's backoff afterwards."""
        say("cutting the database off")
        self.query(f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = '{USER}'")
        ip(f"address del {DATABASE}/24 dev switch-a")

    def add_output(self, api, database="plant"):
        url = f"postgresql://{DATABASE}:{self.port}/{database}?sslmode=disable"
        output = {"name": OUTPUT, "type": "postgresql", "url": url}
        output |= {"user": USER, "password": PASSWORD, "topics": ["plant/#", "inputs/#"]}
        api.call("POST", "/outputs", output=output)

    def counts(self, device):
        """Return the number of rows for each value of a device."""
        return Counter(int(row.value) for row in self.rows() if row.source == device.topic)

    def expect_acknowledged(self, device):
        """Check that every value acknowledged so far becomes one row."""
        expected = set(device.acknowledged)
        assert expected

        def missing():
            return sorted(expected - set(self.counts(device)))

        wait_until(f"the database has all of {device.topic}", lambda: not missing(), explain=missing)
        counts = self.counts(device)
        say(f"{device.topic}: {len(device.sent)} sent, {len(expected)} acknowledged, {counts.total()} rows")
        assert [value for value, count in counts.items() if count > 1] == []

    def expect_losses_in_gaps(self, api, device):
        """Check that the report admits the crash, and each value of a stopped device that has no row."""
        stored = self.counts(device)
        lost = {value: at for value, at in device.sent.items() if value not in stored}
        report = api.call("GET", "/report", since=min(device.sent.values()), destination=OUTPUT)
        gaps = [(gap["cause"], gap["from"], gap["to"]) for gap in report["gaps"]]
        say(f"{device.topic}: {len(lost)} without a row; the report is {report['verdict']}, with the gaps {gaps}")
        assert report["verdict"] in (UNKNOWN, INCOMPLETE), report
        for value, at in lost.items():
            is_covered = any(begin - CLOCK_ERROR_MS <= at <= end + CLOCK_ERROR_MS for _, begin, end in gaps)
            assert is_covered, f"value {value}, sent at {at}, is in none of {gaps}"
