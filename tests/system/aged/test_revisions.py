"""A message is read by the reading options that held when it arrived. All time is virtual."""

import time

import pytest

from gateway.manage.operations import resend
from tests.support.aged.fixtures import only_new
from tests.support.aged.table_rig import Plant

METER = "plant/meter"


@pytest.fixture
def plant(gateway_folder):
    with Plant(gateway_folder, "db", "spare") as made:
        made.run(f"source add meter --topic {METER} --silence never")
        yield made


def send(plant, kwh, **options):
    plant.send(METER, {"box": "A7", "kwh": kwh}, **options)


def energy(plant, database="db"):
    return [(name, value) for _, name, value in plant.tables[database].values() if name.endswith("kwh")]


def test_repair_export_and_trend_agree_with_the_database(plant):
    send(plant, 1)
    plant.run("source set meter --device-field box")
    send(plant, 2)
    plant.restart()
    plant.run("source set meter --no-value 2")
    send(plant, 2)
    assert energy(plant) == [("kwh", 1), ("A7/kwh", 2), ("A7/kwh", None)]
    before, after = plant.repair("db")
    assert after == before
    assert [row[1:] for row in plant.exported() if "kwh" in row[1]] == [("kwh", "1"), ("A7/kwh", "2"), ("A7/kwh", "")]
    assert [point[1] for point in plant.trend("meter", "kwh")["points"]] == [1]
    assert [point[1] for point in plant.trend("meter", "A7/kwh")["points"]] == [2, None]


@only_new
def test_option_reaches_each_queue_from_its_first_unsent_message(plant):
    send(plant, 1)
    plant.run("output pause spare")
    send(plant, 2)
    plant.run("source set meter --device-field box")
    plant.run("output resume spare")
    assert (energy(plant), energy(plant, "spare")) == ([("kwh", 1), ("kwh", 2)], [("kwh", 1), ("A7/kwh", 2)])
    for database in ("db", "spare"):
        before, after = plant.repair(database)
        assert after == before


@only_new
def test_edit_of_a_stopped_gateway_begins_a_revision(plant):
    def edit():
        file = plant.gateway.config
        file.write_text(file.read_text().replace('name = "meter"', 'name = "meter"\nvalues = { device_field = "box" }'))

    send(plant, 1, retain=True)
    plant.restart(edit)
    before, after = plant.repair("db")  # it also gets the retained message, as a current value
    assert after == before
    send(plant, 2)
    assert energy(plant) == [("kwh", 1), ("kwh", None), ("A7/kwh", 2)]


@only_new
def test_resend_corrects_its_period_and_a_repair_keeps_that(plant):
    send(plant, "1kWh")
    since = plant.gateway.moment()
    send(plant, "2kWh")
    until = plant.gateway.moment()
    send(plant, "3kWh")
    plant.run("source set meter --quoted-numbers")

    assert plant.run("resend db --since 1h", None).err == ""
    assert energy(plant) == [("kwh", "1kWh"), ("kwh", "2kWh"), ("kwh", "3kWh")]
    said = plant.run(f"resend db --since {since} --until {until} --reread meter").err
    assert "overwrites the rows of kwh" in said
    assert energy(plant) == [("kwh", "1kWh"), ("kwh", 2), ("kwh", "3kWh")]
    plant.restart()
    for database in ("db", "spare"):
        before, after = plant.repair(database)
        assert after == before
    assert energy(plant, "spare") == [("kwh", "1kWh"), ("kwh", "2kWh"), ("kwh", "3kWh"), ("kwh", None)]

    plant.run("undo")
    plant.run("resend db --since 1h --reread meter", None)
    assert energy(plant) == [("kwh", "1kWh"), ("kwh", "2kWh"), ("kwh", "3kWh"), ("kwh", None)]


@only_new
def test_preview_names_the_rows_and_changes_nothing(plant):
    plant.send(METER, {"kwh": "1", "volts": 230, "sent": plant.gateway.machine.utc_ms - 9000})
    plant.run("source set meter --quoted-numbers")
    plant.send(METER, {"kwh": "2", "box": "A7"})
    plant.run("source set meter --device-field box")
    found = [
        (row["overwritten"], row["left"], row["added"]) for row in plant.call(resend.preview, "db", "1h", "", ["*"])
    ]
    assert found == [(["kwh"], [], []), ([], ["box", "kwh"], ["A7/kwh"])]
    assert [row["doubled"] for row in plant.call(resend.preview, "db", "1h", "", ["*"])] == [[], ["kwh"]]
    before, after = plant.repair("db")
    assert after == before


@only_new
def test_corrected_option_reaches_a_dead_letter(plant):
    plant.send(METER, {"box": "A7", "bad": 1, "fine": 2})
    time.sleep(60)
    plant.run("source set meter --device-field box")
    plant.run("queue requeue $dead/$collector/output:db")
    assert (METER, "A7/bad", 1) in plant.tables["db"].values()


@only_new
def test_backup_has_the_revisions(plant, tmp_path):
    send(plant, 1)
    plant.run("source set meter --device-field box")
    send(plant, 2)
    plant.run(f"backup {tmp_path}/backup.tar --history")

    def restore():
        data = plant.folder / "data"
        for file in data.glob("forebay.db*"):
            file.unlink()
        plant.gateway.run(f"restore {tmp_path}/backup.tar --replace --data-only --yes")

    plant.restart(restore)
    assert [row[1] for row in plant.exported() if "kwh" in row[1]] == ["kwh", "A7/kwh"]


@only_new
def test_restore_keeps_the_tags_with_which_later_rows_were_written(plant, tmp_path):
    send(plant, 10)
    plant.run("source tags meter --set kwh,scale=0.5")
    send(plant, 20)
    plant.run(f"backup {tmp_path}/backup.tar")
    plant.run("source tags meter --set kwh,scale=2")
    send(plant, 30)
    before = dict(plant.tables["db"].stored)
    plant.restart(lambda: plant.gateway.run(f"restore {tmp_path}/backup.tar --replace --yes"))
    plant.run("resend db --since 1h --yes", 1)  # the restore has left a hole
    send(plant, 40)
    assert before.items() <= plant.tables["db"].stored.items()
    assert energy(plant)[-1] == ("kwh", 20)
