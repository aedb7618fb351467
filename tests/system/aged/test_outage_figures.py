"""What the gateway says about an outage stays true across a restart, a resend and a recovery."""

import time

from tests.support.aged.table_rig import Plant


def send(plant, count, pause_s):
    wire = plant.gateway.wire("press")
    for number in range(count):
        wire.publish_done("plant/press/force", b"%d" % number)
        time.sleep(pause_s)


def test_a_resend_does_not_shorten_the_room_for_an_outage(tmp_path):
    with Plant(tmp_path, "db") as plant:
        send(plant, 300, 1)
        before = plant.gateway.ask("status")["store"]["lasts_s"]
        for _ in range(3):
            plant.gateway.run("resend db --since 1h")
        send(plant, 5, 1)
        assert plant.gateway.ask("status")["store"]["lasts_s"] > before // 2


def test_an_outage_of_the_database_keeps_its_beginning_across_a_restart(tmp_path):
    with Plant(tmp_path, "db") as plant:
        plant.tables["db"].outage = "connection refused"
        send(plant, 10, 60)
        (before,) = plant.gateway.ask("status")["outputs"]
        plant.restart()
        time.sleep(30)
        (after,) = plant.gateway.ask("status")["outputs"]
        assert abs(after["down_since"] - before["down_since"]) < 90_000


def test_the_recovery_of_a_machine_that_is_back_has_no_doubt(tmp_path):
    with Plant(tmp_path, "db", more='[[source]]\nname = "press"\ntopic = "plant/press/#"\nsilence = "1m"\n') as plant:
        send(plant, 1, 200)
        send(plant, 10, 5)
        log = plant.gateway.log.getvalue()
        assert "press is no longer silent" in log and "no longer expected" not in log
