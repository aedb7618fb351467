"""A named gateway with a PostgreSQL output, whose rows depend on what the gateway remembers.

The tags of a press form a set, two meters on one topic need hints, and an admitted line sends the readings of an oven.
"""

import json

from tests.compat import rows
from tests.compat.release import Gateway, configure
from tests.compat.scenario import put
from tests.support.peers.databases import PASSWORD, USER, WAIT_S
from tests.support.process.waiting import wait_for

FILE = "-c forebay.toml"
NAME, LINE, OUTPUT, TAGS = "lyon", "line-4", "db", "abcde"
IN_BACKLOG, AFTER_THAW = 20, 21  # the numbers of readings
SERIES = {  # the gateway, the name and the quality of a reading's rows
    *((NAME, tag, 192) for tag in TAGS),
    *((NAME, f"{meter}/{field}", 192) for meter in ("m1", "m2") for field in ("kwh", "meter_id")),
    (LINE, "heat", 192),
}
AS_LINE = [("uplink-origin", "0123"), ("forebay-decisions", "1"), ("forebay-lines", "1")]


def declare(released, folder, postgres):
    gateway = Gateway(released, configure(folder))
    (folder / "forebay.toml").write_text(f'data_dir = "data"\nname = "{NAME}"\nallow_anonymous = true\n')
    (folder / "secret").write_text(PASSWORD)
    login = f"--database plant --user {USER} --password-file secret"
    gateway.cli(f"output add postgresql {OUTPUT} {postgres.url()} {login} -t plant/# {FILE}")
    gateway.cli(f"source add press --topic plant/press --silence never {FILE}")
    return folder


def begin(gateway, postgres):
    """Admit the line, store the first readings, and leave a gap."""
    admitted = gateway.cli(f"uplink admit {LINE} --topic plant/oven --no-tls --host 127.0.0.1 --json {FILE}")
    (gateway.folder / "password").write_text(json.loads(admitted)["password"])
    for number in range(10):
        send(gateway, number)
    rows.wait_until_stored(gateway, [OUTPUT])
    assert count_sets(postgres)
    press = gateway.connect("press", keep_alive=60)
    put(press, "plant/press", json.dumps(dict.fromkeys(TAGS, 10)).encode(), 0)
    press.ping()
    press.drop()
    wait_for(lambda: gaps(postgres), "the database has the interruption", WAIT_S)
    send(gateway, 11)
    wait_for(lambda: all(gap["until"] for gap in gaps(postgres)), "the interruption has ended", WAIT_S)
    rows.wait_until_stored(gateway, [OUTPUT])


def send(gateway, number):
    """Send one reading of each machine."""
    press, meters = gateway.connect("press"), gateway.connect("meters")
    line = gateway.connect(
        LINE, username=LINE, password=(gateway.folder / "password").read_bytes(), user_property=AS_LINE
    )
    put(press, "plant/press", json.dumps(dict.fromkeys(TAGS, number)).encode())
    for meter, offset in (("m1", 100), ("m2", 900)):
        put(meters, "plant/meters", json.dumps({"meter_id": meter, "kwh": offset + number}).encode())
    put(line, "plant/oven", json.dumps({"heat": number}).encode())
    for client in (press, meters, line):
        client.disconnect()


def stored(postgres):
    return _rows(postgres, "to_jsonb(t) || jsonb_build_object('time', extract(epoch FROM time))", "forebay_values")


def gaps(postgres):
    times = "jsonb_build_object('since', extract(epoch FROM since), 'until', extract(epoch FROM until))"
    return _rows(postgres, f"to_jsonb(t) - 'as_of' - 'names' - 'except_names' || {times}", "forebay_values_gaps")


def count_sets(postgres):
    return postgres.query("SELECT count(*) FROM forebay_values_sets")[0][0]


def _rows(postgres, as_json, table):
    return sorted((row for (row,) in postgres.query(f"SELECT {as_json} FROM {table} t")), key=repr)
