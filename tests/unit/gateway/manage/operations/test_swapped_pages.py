"""What a machine shows after a swap, and what the terminal prints of an edit of many machines."""

import time

from gateway.manage.operations import replacement, sources, values
from tests.support.aged.table_rig import Plant


def declared(*names):
    return "".join(f'[[source]]\nname = "{name}"\ntopic = "plant/{name}/#"\nsilence = "never"\n' for name in names)


def shown(plant, source):
    id = plant.call(values.watch, source=source)["id"]
    found = plant.call(values.read, id, 0.1)["values"]
    plant.call(values.unwatch, id)
    return [(row["source"], row["value"]) for row in found]


def test_a_machine_shows_no_value_of_its_former_device(tmp_path):
    with Plant(tmp_path, "db", more=declared("old")) as plant:
        plant.send("plant/old/LWT", b"Offline", retain=True)
        plant.send("plant/new/LWT", b"Online", retain=True)
        plant.call(replacement.replace, "old", topic="plant/new/#")
        assert shown(plant, "old") == [("plant/old/LWT", "Online")]


def test_the_interruption_of_a_machine_lasts_until_it_gets_a_used_meter(tmp_path):
    with Plant(tmp_path, "db", more=declared("old")) as plant:
        old, used = plant.gateway.wire("meter1"), plant.gateway.wire("meter2")
        for step in range(20):
            if step < 4:
                old.publish_done("plant/old/total", b"7")
            elif step == 4:
                old.close()
            used.publish_done("plant/used/total", b"5")
            time.sleep(10)
        plant.call(replacement.replace, "old", topic="plant/used/#")
        used = plant.gateway.wire("meter2")
        used.publish_done("plant/used/total", b"6")
        time.sleep(70)
        rows = plant.call(sources.show, "old")["interruptions"]
        (hole,) = [row for row in rows if row["cause"] == "connection" and row["source"].startswith("plant/old")]
        assert not [row for row in rows if row["ongoing"] and row["source"].startswith("plant/used")]
        assert not hole["ongoing"] and 130_000 <= hole["to"] - hole["from"] <= 160_000
        assert shown(plant, "old") == [("plant/old/total", "6")]


def test_alike_machines_are_printed_once(tmp_path):
    names = [f"m{number}" for number in range(30)]
    with Plant(tmp_path, "db", more=declared(*names)) as plant:
        wire = plant.gateway.wire("hub")
        for name in names:
            wire.publish_done(f"plant/{name}/data", b'{"ai1": 1}', retain=True)
        time.sleep(6)
        out = plant.run(f"source tags {' '.join(names)} --add Pressure=ai1 --dry-run").out
        print(out)
        assert len(out.splitlines()) < 10 and "and 25 more" in out and "further machines" not in out
