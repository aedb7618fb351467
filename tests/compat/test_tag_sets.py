"""The release writes to a database that an update has created with sets of tags, as after a rollback."""

import json
import subprocess
import time

from tests.compat.release import Gateway, configure
from tests.compat.scenario import put
from tests.support.peers.databases import PASSWORD
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

FILE = "-c forebay.toml"
TAGS = "abcde"


def test_a_rollback_and_a_second_update_store_each_value_once(released, postgresql, tmp_path):
    folder, first_ms, sent = configure(tmp_path / "site"), time.time_ns() // 10**6, []
    (folder / "password").write_text(PASSWORD)
    (folder / "forebay.toml").write_text('data_dir = "data"\n')

    def send_and_resend(gateway):
        plc = gateway.connect("plc")
        for number in range(len(sent), len(sent) + 6):
            put(plc, "plant/press", json.dumps(dict.fromkeys(TAGS, number) | {"timestamp": first_ms + number}).encode())
            put(plc, "plant/meter", json.dumps({"f": number, "timestamp": first_ms + number}).encode())
            sent.append(number)
        wait_for(lambda: len(postgresql.rows()) >= 6 * len(sent), "the rows arrive")
        postgresql.query("DELETE FROM forebay_values WHERE name = 'b'")
        gateway.cli(f"resend db --since 1h {FILE}", (0, 1, 4))
        wait_for(
            lambda: json.loads(gateway.cli(f"report --json {FILE}", (0, 1, 4)))["verdict"] != "pending", "it is stored"
        )
        expected = sorted((name, number) for name in TAGS + "f" for number in sent)
        wait_for(
            lambda: sorted((row.name, row.value) for row in postgresql.rows()) == expected, "each value has one row"
        )
        assert postgresql.query("SELECT count(*), min(value) FROM forebay_values_last") == [(6, sent[-1])]
        assert postgresql.query("SELECT count(*) FROM forebay_values_sets") == [(len(sent),)]
        assert [
            gap
            for gap in json.loads(gateway.cli(f"report --json {FILE}", (0, 1, 4)))["gaps"]
            if gap["cause"] == "table_lost"
        ] == []

    with Gateway(released, folder) as old:
        old.cli(f"output add postgresql db {postgresql.url()}/plant {postgresql.login} -t plant/# {FILE}")
        old.stop()
    for root in (gateway_root(), released, gateway_root()):
        with Gateway(root, folder) as gateway:
            send_and_resend(gateway)
            if root == released:
                gateway.cli(f"output show db --sql --out old.sql {FILE}")
            gateway.stop()
    wait_for(lambda: postgresql.query("SELECT count(*) FROM forebay_values_complete") == [(1,)], "the facts are there")

    psql = [postgresql.program.with_name("psql"), "-h", postgresql.folder, "-p", str(postgresql.port), "-U", "admin"]
    done = subprocess.run([*psql, "plant", "-f", folder / "old.sql"], capture_output=True, text=True, check=False)
    assert "ERROR" not in done.stderr, done.stderr
    assert len(postgresql.rows()) == 6 * len(sent), "the release's SQL for an administrator hides no cell"
