"""A plant from before machines owned their topics loses no value and no client at its update, nor at a rollback.

It has logins without a role, a hub, a shared login, an anonymous sensor and dashboard, and a PostgreSQL without TLS.
"""

import json

from tests.compat import rows
from tests.compat.release import Gateway, configure, round_trip
from tests.compat.scenario import PERSISTENT, put
from tests.compat.value_kinds import DEVICE_MS
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.harness import free_port
from tests.support.sparkplug import spb_bytes as spb

FILE = "-c forebay.toml"
DEVICES, WITHOUT_ROLE = ("oven", "saw", "hub", "meters", "edge", "spare"), ("legacy", "scada")
# Each client id, with its login and its topics
CLIENTS = {
    "oven": ("oven", ["plant/hall/oven/t"]),
    "hub": ("hub", ["plant/hall/oven/door", "plant/saw/t", "plant/lathe/t"]),
    "meter-1": ("meters", ["plant/meters/1"]),
    "meter-2": ("meters", ["plant/meters/2"]),
    "legacy": ("legacy", ["plant/hall/oven/fan"]),
    "sensor": ("", ["plant/hall/oven/smoke"]),
}
LOGINS_OF_NODE = ("edge", "spare")  # both publish as one Sparkplug node
ROWS_OF_A_TURN = sum(len(topics) for _, topics in CLIENTS.values()) + len(LOGINS_OF_NODE)


class OnNetwork(Gateway):
    """Its listener is on all addresses, which makes a client without a login a device."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        command = self.broker.command
        self.broker.command = lambda: [word.replace("127.0.0.1:", "0.0.0.0:") for word in command()]


def declare(release, postgresql):
    (release.folder / "forebay.toml").write_text('data_dir = "data"\nallow_anonymous = true\n')
    (release.folder / "secret").write_text(PASSWORD)
    for login in (*DEVICES, *WITHOUT_ROLE):
        release.cli(f"user add {login} --password-file secret {'--role device' * (login in DEVICES)} {FILE}")
    login = f"--database plant --user {USER} --password-file secret"
    release.cli(f"output add postgresql postgresql {postgresql.url()} {login} -t plant/# -t spBv1.0/# {FILE}")
    release.cli(f"source add oven --topic plant/hall/oven/# --silence never {FILE}")
    release.cli(f"source add meters --topic plant/meters/# --silence never {FILE}")


def connect(gateway, client_id, login):
    return gateway.connect(client_id, **({"username": login, "password": PASSWORD.encode()} if login else {}))


def publish(gateway, turn):
    time_ms = DEVICE_MS + 1000 * turn + 100
    for client_id, (login, topics) in CLIENTS.items():
        client = connect(gateway, client_id, login)
        for topic in topics:
            put(client, topic, json.dumps({"timestamp": time_ms, "count": turn}).encode())
    for number, login in enumerate(LOGINS_OF_NODE):
        birth = spb.nbirth(2 * turn + number, 0, time_ms + number, spb.metric("count", turn, alias=1))
        put(connect(gateway, login, login), "spBv1.0/g/NBIRTH/n", birth)


def test_every_sender_goes_on(before_steps, released, postgresql, tmp_path):
    folder, port = configure(tmp_path / "site"), free_port()
    declare(Gateway(before_steps, folder, port=port), postgresql)
    for turn, gateway in enumerate(round_trip(released, folder, OnNetwork, first=before_steps, port=port)):
        reader = connect(gateway, "scada", "scada")
        reader.subscribe("plant/hall/oven/t", qos=1)
        dashboard = gateway.connect("dashboard", **PERSISTENT)
        if turn == 0:
            dashboard.subscribe("plant/meters/1", qos=1)
        publish(gateway, turn)
        assert json.loads(reader.take().payload)["count"] == turn
        while json.loads(dashboard.take().payload)["count"] != turn:  # a kill may repeat a message
            pass
        rows.wait_until_stored(gateway, ["postgresql"])
        stored = postgresql.query(f"SELECT count(*) FROM forebay_values WHERE name = 'count' AND value = {turn}")
        assert stored == [(ROWS_OF_A_TURN,)], f"turn {turn}"
        if turn == 1:
            check_update(gateway)
        if turn == 3:
            assert json.loads(gateway.cli(f"source allow saw --json {FILE}"))["delivered"] == 1
            rows.wait_until_stored(gateway, ["postgresql"])
        assert postgresql.query("SELECT count(*) FROM forebay_values WHERE name = 'door'") == [(int(turn == 3),)]


def check_update(gateway):
    findings = json.loads(gateway.cli(f"doctor --json {FILE}", codes=(0, 1, 3, 4)))["findings"]
    assert sorted(one["what"] for one in findings if one["code"] == "sends_for_others") == [
        "$anonymous may publish for other machines, on plant/hall/oven/#",
        "edge may publish for other machines, on spBv1.0/g/+/n/#",
        "hub may publish for other machines, on plant/hall/oven/#, plant/saw/#",
        "spare may publish for other machines, on spBv1.0/g/+/n/#",
    ]
    users = json.loads(gateway.cli(f"user list --json {FILE}"))
    assert tuple(row["user"] for row in users if row["unrestricted"]) == WITHOUT_ROLE

    put(connect(gateway, "saw", "saw"), "plant/hall/oven/t", b'{"door": 1}')  # it stays kept over the rollback
