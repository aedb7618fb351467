"""A running plant gets no doubts at an update, nor at the rollback."""

import json
import time
from datetime import UTC, datetime

from gateway.common.util.times import utc_ms
from tests.compat.release import Gateway, configure
from tests.compat.scenario import put
from tests.support.process.harness import gateway_root

COLLECTOR = '\n[[collector]]\nname = "db"\ntopics = ["plant/#"]\nvalues = true\n'


def run_plant(gateway, numbers):
    """Return the names and qualities that a collector of values gets. Each topic would begin with doubts."""
    database, device = gateway.connect("db", clean=False), gateway.connect("device")
    database.subscribe("plant/#", qos=1)
    for number in numbers:
        in_own_zone = datetime.fromtimestamp(utc_ms() / 1000 + 19_800, UTC).strftime("%Y-%m-%d %H:%M:%S")
        put(device, "plant/tank", json.dumps({"time": in_own_zone, "level": number}).encode())
        put(device, "plant/press", json.dumps({"serial": f"P{number * 37}", "force": 14.5}).encode())
        time.sleep(0.05)
    packets = [database.take() for _ in range(2 * len(numbers))]
    database.disconnect()
    return {
        (metric["name"], metric["quality"]) for packet in packets for metric in json.loads(packet.payload)["metrics"]
    }


def test_update_and_rollback_keep_the_names_and_add_no_mark(released, tmp_path):
    folder = configure(tmp_path / "site")
    with (folder / "forebay.toml").open("a") as settings:
        settings.write(COLLECTOR)
    with Gateway(released, folder) as gateway:
        run_plant(gateway, range(80))
        gateway.stop()
    for turn, root in enumerate([gateway_root(), released, gateway_root()], 30):
        with Gateway(root, folder) as gateway:
            assert run_plant(gateway, range(3 * turn, 3 * turn + 3)) == {
                ("level", 192),
                ("serial", 192),
                ("force", 192),
            }
            gateway.stop()
