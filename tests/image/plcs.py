"""The steps of the manual's pages on PLCs and databases, for a gateway that a laptop has logged in to."""

import csv
import json
import re
import time

from tests.support.peers.databases import PASSWORD, USER

WAIT_S = 600
POLLS = 3  # that must arrive from each PLC
S7_AREAS = {"DB1": bytes.fromhex("0000000041aa6666"), "Q": b"\x02"}
S7_VALUES = {("inputs/filler", "Speed"): 21.3, ("inputs/filler", "Running"): True}


def read_plcs(laptop, name, opcua, modbus, tls_port):
    """``opcua`` and ``modbus`` are the addresses at which the gateway reaches the servers."""

    def cli(line):
        return laptop.run(f"--gateway {name} {line}")

    refused = laptop.attempt(f"--gateway {name} input browse {opcua} --timeout 60 --recursive")
    (trust,) = re.findall(r"--trust \w{64}", refused.stderr) or [None]
    assert trust, refused
    assert "Types/Float" in cli(f"input browse {opcua} --timeout 60 --recursive {trust}")
    password = json.loads(cli("collector add other historian -t 'inputs/#' --json"))["password"]
    (laptop.folder / "historian.pw").write_text(password)
    cli(f"input add press {opcua} --timeout 60 --folder Types {trust}")
    cli(f"input add oven {modbus} --interval 1h --tag 'Temperature=30008,type=int16,scale=0.1,unit=°C'")
    login = f"--id historian --user historian --password-file historian.pw --port {tls_port}"
    cli(f"collect 'inputs/#' --values --into values.csv --count 2 {login}")
    with (laptop.folder / "values.csv").open() as file:
        values = {row["metric"]: row["value"] for row in csv.DictReader(file)}
    assert (values["Float"], values["Temperature"]) == ("21.3", "21.5")
    assert [row["status"]["state"] for row in json.loads(cli("input list --json"))] == ["connected"] * 2


def read_s7(laptop, name, address):
    tags = "--tag Speed=%DB1.DBD4,type=Real --tag Running=%Q0.1"
    assert "21.3" in laptop.run(f"--gateway {name} input add filler {address} {tags}")


def add_outputs(laptop, name, postgresql, influxdb):
    """Add one for each URL. Return the warnings of each command."""
    (laptop.folder / "password").write_text(PASSWORD)
    common = f"--user {USER} --password-file password --topic 'inputs/#'"
    warnings = []
    for output, words in (
        ("table", f"postgresql table {postgresql}/plant?sslmode=disable"),
        ("history", f"influxdb history {influxdb} --database plant"),
    ):
        added = laptop.attempt(f"--gateway {name} output add {words} {common}")
        assert added.returncode == 0, added
        warnings.append(added.stderr)
        laptop.run(f"--gateway {name} output test {output}")
    return warnings


def check_rows(laptop, name, databases, expected):
    """Check that each poll of the tags in ``expected`` has become one right row in each database.

    ``expected`` maps a source and a name to their value. Their inputs were added after the outputs, and are removed,
    which ends each series with a null.
    """

    def rows(database):
        found = [row for row in database.rows() if (row.source, row.name) in expected]
        return sorted(found, key=lambda row: (row.source, row.name, row.time_ms))

    def values(database, key):
        return [row.value for row in rows(database) if (row.source, row.name) == key]

    def wait_until_each_series(is_ready):
        end = time.monotonic() + WAIT_S
        while not all(is_ready(values(database, key)) for database in databases for key in expected):
            assert time.monotonic() < end, laptop.attempt(f"--gateway {name} status").stdout
            time.sleep(1)

    wait_until_each_series(lambda found: len(found) >= POLLS)
    for source in {source for source, _ in expected}:
        laptop.run(f"--gateway {name} input remove {source.removeprefix('inputs/')}")
    wait_until_each_series(lambda found: found[-1] is None)
    laptop.until(f"--gateway {name} output list", lambda outputs: not any(row["queued"] for row in outputs))
    first, second = map(rows, databases)
    assert first == second
    assert len({(row.source, row.name, row.time_ms) for row in first}) == len(first)
    for key, value in expected.items():
        *polls, last = values(databases[0], key)
        assert (set(polls), last) == ({value}, None), key
