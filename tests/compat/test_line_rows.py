"""The rows of lines with the latest release, and of the series that a central gateway had before lines had names."""

import json
import time

from tests.compat.release import Gateway, configure
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import PASSWORD, USER, WAIT_S, Postgres
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import messages

NAMES = ("line-1", "line-2")


def empty_folder(folder):
    (configure(folder) / "forebay.toml").write_text('data_dir = "data"\nallow_anonymous = true\n')
    (folder / "secret").write_text(PASSWORD)
    return folder


def add_output(central, postgres, name="db"):
    login = f"--user {USER} --password-file secret"
    central.cli(f"output add postgresql {name} {postgres.url()}/plant {login} --table {name} -t #")


def admit(central, line, name, options=""):
    admitted = json.loads(central.cli(f"uplink admit {name} --topic # --no-tls --host 127.0.0.1 --json"))
    (line.folder / "password").write_text(admitted["password"])
    address = f"mqtt://127.0.0.1:{central.broker.port}"
    line.cli(f"uplink add central {address} --user {name} --password-file password --out # {options}")


def send(line, *published):
    with Wire.connect(line.broker.port, "press") as press:
        for topic, payload in published:
            press.publish_done(topic, payload if isinstance(payload, bytes) else json.dumps(payload).encode())


def wait_for_rows(postgres, table, expected):
    """The central gateway's own name, which is random, is given as ""."""

    def rows():
        if not postgres.query(f"SELECT to_regclass('{table}')")[0][0]:
            return []
        columns = "regexp_replace(gateway, '^forebay-.*', ''), source, value"
        return sorted(postgres.query(f"SELECT {columns} FROM {table} WHERE value IS NOT NULL"))

    wait_for(lambda: rows() == sorted(expected), lambda: f"{rows()}", WAIT_S)


def test_released_lines_with_equal_topics_and_nodes_do_not_collide(released, tmp_path, shared_databases):
    postgres, second = shared_databases.as_new(Postgres), time.time_ns() // 10**9
    with (
        Gateway(gateway_root(), empty_folder(tmp_path / "central")) as central,
        Gateway(released, empty_folder(tmp_path / "1")) as first,
        Gateway(released, empty_folder(tmp_path / "2")) as other,
        Gateway(released, empty_folder(tmp_path / "3")) as prefixed,
    ):
        add_output(central, postgres)
        expected, at = [], 1000 * second
        for alias, (line, prefix) in enumerate(((first, ""), (other, ""), (prefixed, "site/")), 1):
            admit(central, line, name := f"line-{alias}", prefix and f"--remote-prefix {prefix}")
            birth = messages.nbirth(at, metrics=[messages.metric("speed", alias, 10 * alias, at)])
            data = messages.data(at + 1, 1, 10 * alias + 1, alias=alias)
            send(line, ("plant/press", {"timestamp": second, "count": alias}), birth, data)
            expected.append((name, f"{prefix}plant/press", alias))
            expected += [(name, f"{prefix}uns/g/e/_/speed", 10 * alias + step) for step in (0, 1)]
        wait_for_rows(postgres, "db", expected)
        central.stop()


def test_series_keep_their_gateway_until_two_lines_collide_in_them(before_steps, released, tmp_path, shared_databases):
    postgres, folder = shared_databases.as_new(Postgres), empty_folder(tmp_path / "central")
    with (
        Gateway(released, empty_folder(tmp_path / "1")) as first,
        Gateway(gateway_root(), empty_folder(tmp_path / "2")) as other,
    ):
        with Gateway(before_steps, folder) as central:
            add_output(central, postgres)
            for name, line in zip(NAMES, (first, other), strict=True):
                admit(central, line, name, "--set heartbeat=0 --set subscriber_wait=off")
            send(first, ("first/press", {"n": 1}), ("both/oven", {"n": 2}))
            send(other, ("other/press", {"n": 3}))
            rows = [("", "first/press", 1), ("", "both/oven", 2), ("", "other/press", 3)]
            wait_for_rows(postgres, "db", rows)
            port = central.broker.port
            central.stop()

        with Gateway(gateway_root(), folder, port=port) as central:
            add_output(central, postgres, "added")
            send(first, ("first/press", {"n": 4}), ("first/new", {"n": 5}), ("both/oven", {"n": 6}))
            rows += [("", "first/press", 4), (NAMES[0], "first/new", 5), ("", "both/oven", 6)]
            wait_for_rows(postgres, "db", rows)
            send(other, ("other/press", {"n": 7}), ("both/oven", {"n": 8}))
            rows += [("", "other/press", 7), (NAMES[1], "both/oven", 8)]
            wait_for_rows(postgres, "db", rows)
            central.stop()

        with Gateway(gateway_root(), folder, port=port) as central:
            send(first, ("first/press", {"n": 9}), ("both/oven", {"n": 10}))
            rows += [("", "first/press", 9), (NAMES[0], "both/oven", 10)]
            wait_for_rows(postgres, "db", rows)
            of_lines = [(NAMES[number in (7, 8)], source, number) for _, source, number in rows if number > 3]
            wait_for_rows(postgres, "added", of_lines)
            central.cli("resend db --since 1h", codes=(0, 1))
            send(first, ("first/press", {"n": 11}))
            wait_for_rows(postgres, "db", [*rows, ("", "first/press", 11)])
            central.stop()
