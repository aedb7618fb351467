"""A corrected clock survives a rollback to a release that corrects only clocks which are ahead."""

import json
import time

from gateway.common.util.times import utc_ms
from tests.compat import rows
from tests.compat.release import Gateway, configure, extract
from tests.compat.scenario import put
from tests.support.peers.databases import PASSWORD
from tests.support.process.harness import gateway_root

LAST_WITHOUT_OFFSETS = "0.10.0"
HOUR = 3_600_000
AHEAD_MS = {"plant/ahead": HOUR, "plant/behind": -HOUR, "plant/right": 0}


def send(gateway, count):
    """Each reading is its true time in seconds."""
    device, began = gateway.connect("plant"), utc_ms() / 1000
    for _ in range(count):
        for topic, ahead_ms in AHEAD_MS.items():
            put(device, topic, json.dumps({"level": utc_ms() / 1000, "timestamp": utc_ms() + ahead_ms}).encode())
        time.sleep(0.5)
    rows.wait_until_stored(gateway, ["db"])
    return began


def errors_since(database, began):
    """Return each topic's count of rows, their least quality and their mean error in whole minutes."""
    query = f"""SELECT source, count(*), min(quality), round(avg(extract(epoch FROM time) - value) / 60)::int
        FROM forebay_values WHERE name = 'level' AND value >= {began} GROUP BY 1"""
    return {source: tuple(rest) for source, *rest in database.query(query)}


def test_offsets_survive_a_rollback_and_the_next_update(postgresql, tmp_path):
    (old := tmp_path / "old").mkdir()
    extract(old, LAST_WITHOUT_OFFSETS)
    folder = configure(tmp_path / "site")
    (folder / "password").write_text(PASSWORD)
    (folder / "forebay.toml").write_text('data_dir = "data"\n')
    right = dict.fromkeys(AHEAD_MS, (3, 192, 0))

    with Gateway(gateway_root(), folder) as gateway:
        gateway.cli(f"output add postgresql db {postgresql.url()}/plant {postgresql.login} -t plant/# -c forebay.toml")
        send(gateway, 24)
        assert errors_since(postgresql, send(gateway, 3)) == right
        gateway.stop()
    with Gateway(old, folder) as gateway:
        assert errors_since(postgresql, send(gateway, 3)) == right | {"plant/behind": (3, 192, -60)}
        gateway.stop()
    with Gateway(gateway_root(), folder) as gateway:
        send(gateway, 24)
        assert errors_since(postgresql, send(gateway, 3)) == right
        gateway.stop()
