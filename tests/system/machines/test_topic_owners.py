"""A topic stays with its machine, whoever else sends on it. Time is virtual."""

import json
import time

import pytest

from gateway.broker.services.machine_watch.topic_owners import TopicOwners
from gateway.common.auth.policy import Access
from gateway.common.base.acl import sender_rule
from gateway.common.util.times import utc_ms
from gateway.connectors.outputs.database import Source
from tests.support.aged import life
from tests.support.aged.table_rig import Plant, Table
from tests.support.sparkplug import spb_bytes as spb
from tests.system.machines.steps import add, reasons, send, values

SAW = "plant/data/saw"
FIRST = "plant/data/m1"  # no level of it names a login
QUALITIES = {"192i": "good", "64i": "uncertain", "0i": "bad"}


class NamingTable(Table):
    """It asks for the machine of each of its sources, as PostgreSQL does."""

    def take_new_sources(self):
        return [Source("", series) for series, _, _ in self.stored]


@pytest.fixture
def plant(tmp_path):
    life.make_new(tmp_path)
    made = Plant(tmp_path, "db")
    made.tables["db"] = NamingTable()
    with made:
        yield made


def run(plant, rounds=3, **topics):
    """Let each login send on its topic, about twice a minute."""
    for _ in range(rounds):
        for login, topic in topics.items():
            send(plant, login, topic, temp=len(login))
        time.sleep(30)


def rows(plant, topic):
    """Return the name, the value and the quality of each row."""
    stored = sorted(plant.tables["db"].stored.items(), key=lambda row: row[0][2])
    return [
        (name, json.loads(fields.get("value", "null")), QUALITIES[fields["quality"]])
        for (series, name, _), fields in stored
        if series == topic
    ]


def stored_machine(plant, topic):
    time.sleep(60)
    named = [one for batch in plant.tables["db"].facts for one in batch.sources if one.source == topic]
    return named[-1].machine, named[-1].group


def listed(plant):
    return {one["name"]: one["topics"] for one in plant.gateway.json("source list")["all"]}


def second_senders(plant):
    time.sleep(6)
    return [one["text"].partition(";")[0] for one in reasons(plant, "second_sender")]


@pytest.mark.parametrize(("topic", "rounds"), [(SAW, 1), (FIRST, 3)])
@pytest.mark.parametrize("stranger", ["drill", "scada"])
def test_a_stray_message_leaves_a_machine_its_rows_and_the_health_names_both(plant, topic, rounds, stranger):
    add(plant, "saw", "drill")
    plant.run("user add scada --role operator --generate")
    run(plant, rounds, saw=topic, drill="plant/data/drill")
    plant.run("source group Hall saw")
    send(plant, stranger, topic, temp=99)
    for _ in range(2):
        assert stored_machine(plant, topic) == ("saw", "Hall")
        assert second_senders(plant) == [f"{stranger} publishes on the topics of saw ({topic})"]
        assert [name for name, topics in listed(plant).items() if topic in topics] == ["saw"]
        plant.restart()
    assert [row for row in rows(plant, topic) if row[2] == "uncertain"] == [("temp", 99, "uncertain")]
    plant.run("source topics saw")

    plant.run(f"source assign {stranger} --to owner")
    assert not second_senders(plant) and stored_machine(plant, topic) == ("saw", "Hall")


def test_a_stray_message_before_the_first_of_the_machine_does_not_take_a_topic_with_its_name(plant):
    add(plant, "saw", "drill")
    run(plant, 1, drill=SAW)
    run(plant, saw=SAW)
    assert rows(plant, SAW)[1:] == [("temp", 3, "good")] * 3
    assert stored_machine(plant, SAW)[0] == "saw" and listed(plant)["drill"] == []


def test_the_problem_ends_a_day_after_the_last_stray_message(plant):
    add(plant, "saw", "drill")
    run(plant, 1, saw=SAW, drill=SAW)
    assert second_senders(plant)
    plant.gateway.machine.skip(86_400)
    assert not second_senders(plant)


@pytest.mark.parametrize("topic", ["plant/data/cnc06", FIRST])
@pytest.mark.parametrize("is_running", [True, False])
def test_a_copied_configuration_neither_ends_nor_renames_a_series(plant, topic, is_running):
    add(plant, "cnc06", "cnc031")
    run(plant, cnc06=topic)
    plant.restart()
    run(plant, 6, cnc031=topic, **({"cnc06": topic} if is_running else {}))
    run(plant, cnc06=topic, cnc031="plant/data/cnc031")
    assert set(rows(plant, topic)) == {("temp", 5, "good"), ("temp", 6, "uncertain")}
    assert stored_machine(plant, topic)[0] == "cnc06"


def test_devices_that_share_a_topic_from_the_start_are_told_apart_by_login(plant):
    add(plant, "left", "right")
    run(plant, 4, left=FIRST, right=FIRST)
    plant.restart()
    run(plant, left=FIRST)
    run(plant, 1, left=FIRST, right=FIRST)
    assert rows(plant, FIRST)[-2:] == [("left/temp", 4, "good"), ("right/temp", 5, "good")]
    assert not second_senders(plant) and stored_machine(plant, FIRST)[0] == "left"


def test_one_action_moves_a_topic_and_another_returns_it(plant):
    add(plant, "saw", "drill")
    run(plant, 1, saw=SAW, drill=SAW)
    assert plant.gateway.json("source assign drill --to sender")["topics"] == [SAW]
    plant.restart()
    assert not second_senders(plant) and (listed(plant)["saw"], listed(plant)["drill"]) == ([], [SAW])
    run(plant, 1, drill=SAW, saw=SAW)
    assert rows(plant, SAW)[-2:] == [("temp", 5, "good"), ("temp", 3, "uncertain")]
    assert stored_machine(plant, SAW)[0] == "drill"
    assert second_senders(plant) == [f"saw publishes on the topics of drill ({SAW})"]

    plant.run(f"source assign saw --to sender --topic {SAW}")
    assert stored_machine(plant, SAW)[0] == "saw" and not second_senders(plant)


def test_a_later_device_shares_a_topic_once_a_person_says_so(plant):
    add(plant, "left", "right")
    run(plant, left=FIRST)
    run(plant, 1, right=FIRST)
    plant.run("source assign right --to both")
    plant.restart()
    run(plant, 4, left=FIRST, right=FIRST)
    assert rows(plant, FIRST)[-2:] == [("left/temp", 4, "good"), ("right/temp", 5, "good")]
    assert not second_senders(plant) and stored_machine(plant, FIRST)[0] == "left"


def test_an_assignment_that_cannot_work_is_refused(plant):
    add(plant, "saw", "drill")
    plant.run("user add scada --role operator --generate")
    run(plant, 1, saw="plant/saw", scada="plant/saw")
    for line, code, fault in (
        ("assign drill --to sender", 2, "no second sender"),
        ("assign scada --to nobody", 2, "sender, owner or both"),
        ("assign drill --to sender --topic plant/none", 2, "on which a device has sent"),
        ("assign drill --to sender --topic plant/saw", 1, "belongs to saw"),
        ("assign scada --to sender", 1, "role device"),
        ("allow scada", 2, "role device"),
    ):
        assert fault in plant.run(f"source {line}", code).err


def test_a_new_login_replaces_the_device_of_a_topic(plant):
    add(plant, "saw", "saw2")
    run(plant, saw=FIRST)
    run(plant, saw2=FIRST)
    plant.run("source replace saw")
    run(plant, saw2=FIRST)
    assert rows(plant, FIRST)[-3:] == [("temp", 4, "good")] * 3 and "saw2" not in listed(plant)
    assert not second_senders(plant) and stored_machine(plant, FIRST)[0] == "saw"


@pytest.mark.parametrize("removal", ["user remove saw", "source retire saw --yes"])
def test_the_topic_of_a_removed_machine_is_free(plant, removal):
    add(plant, "saw", "drill")
    run(plant, saw=SAW)
    plant.run(removal)
    run(plant, 6, drill=SAW)
    assert rows(plant, SAW)[-1] == ("temp", 5, "good")
    assert not second_senders(plant) and stored_machine(plant, SAW)[0] == "drill"


def test_a_birth_under_another_login_does_not_take_a_node(plant):
    add(plant, "saw", "drill")
    for login in ("saw", "drill"):
        wire = plant.gateway.wire(login)
        wire.publish("spBv1.0/plant/NBIRTH/saw", spb.nbirth(0, 0, utc_ms(), spb.metric("Level", 1)))
        wire.disconnect()
        time.sleep(6)
    assert second_senders(plant) == ["drill publishes on the topics of saw (plant/saw)"]
    assert listed(plant)["drill"] == []


def test_topics_that_an_earlier_release_has_learnt_get_their_owners_at_the_start(plant, monkeypatch):
    """That release stores no owners. Its stray sender has long been gone, and the two others share their topic."""
    add(plant, "saw", "drill", "left", "right")
    with monkeypatch.context() as earlier:
        earlier.setattr(TopicOwners, "settle", lambda *_: None)
        run(plant, saw=FIRST, left="plant/data/both", right="plant/data/both")
        send(plant, "drill", FIRST, temp=99)
        plant.gateway.machine.skip(100_000)
        run(plant, 1, saw=FIRST)
    plant.restart()
    assert stored_machine(plant, FIRST)[0] == "saw" and listed(plant)["drill"] == []
    run(plant, 1, drill=FIRST, left="plant/data/both", right="plant/data/both")
    assert second_senders(plant) == [f"drill publishes on the topics of saw ({FIRST})"]


def run_plugs(plant):
    for _ in range(3):
        for number in (1, 2, 3):
            send(plant, "plugs", f"plant/plug{number}/SENSOR", f"plug{number}", power=20, volts=230)


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("tags plugs --set volts,unit=V", 0),
        ("add plugs --silence 1h", 2),
        ("topics plugs", 2),
        ("tags plugs", 2),
    ],
)
def test_a_change_for_a_shared_login_does_not_merge_its_machines(plant, line, code):
    add(plant, "plugs")
    run_plugs(plant)
    plant.run("source tags plug1 --set power,scale=0.5")
    done = plant.run(f"source {line}", code)
    assert "plug1, plug2, plug3" in done.out + done.err
    run_plugs(plant)
    topics = [f"plant/plug{number}/SENSOR" for number in (1, 2, 3)]
    assert [values(plant, topic, "power")[-1] for topic in topics] == [10, 20, 20]
    assert [stored_machine(plant, topic)[0] for topic in topics] == ["plug1", "plug2", "plug3"]
    for number in (1, 2, 3):
        tags = plant.gateway.json(f"source tags plug{number}")["rows"]
        assert [row["cells"]["unit"] for row in tags] == ["", "" if code else "V"]


def allow_hub(plant, topic):
    add(plant, "pump", "hub")
    send(plant, "pump", topic, flow=1)
    send(plant, "hub", topic, flow=2)
    plant.run("source allow hub")


def test_a_removed_hub_leaves_no_permission_to_a_new_device_of_its_name(plant):
    allow_hub(plant, "plant/pump/flow")
    plant.run("acl allow write plant/# --user hub")
    plant.run("user remove hub")
    add(plant, "hub")
    send(plant, "hub", "plant/pump/flow", flow=3)
    assert values(plant, "plant/pump/flow", "flow") == [1, 2] and reasons(plant, "foreign_sender")


def test_a_removed_former_login_has_no_right_to_its_machines_topics(plant):
    add(plant, "old", "new")
    run(plant, old=FIRST)
    plant.run("source rename old saw")
    plant.run("source set saw --label Saw")
    plant.run("source replace saw --added new")
    run(plant, 1, new=FIRST)
    plant.run("user remove old")
    assert stored_machine(plant, FIRST)[0] == "saw"
    add(plant, "old")
    send(plant, "old", FIRST, temp=99)
    assert 99 not in values(plant, FIRST, "temp") and reasons(plant, "foreign_sender")


def test_the_allowance_that_an_earlier_release_has_left_does_not_return(tmp_path):
    access = Access(tmp_path / "access.toml")
    with access.change():
        access.add_rules([sender_rule("hub", "plant/pump/#")])
        access.removed.add("hub")
    with access.change():
        access.set_role("hub", "device")
    assert Access(access.path).rules == []


@pytest.mark.parametrize("topic", ["plant/pump/flow", "plant/data/pump"])
def test_an_allowed_hub_sends_for_the_machine(plant, topic):
    allow_hub(plant, topic)
    send(plant, "hub", topic, flow=3)
    assert rows(plant, topic)[-1] == ("flow", 3, "good")
    assert (listed(plant)["pump"], listed(plant)["hub"]) == ([topic], [])
    assert stored_machine(plant, topic)[0] == "pump" and not second_senders(plant)


def test_a_topic_on_which_only_the_hub_sends_is_the_machines_too(plant):
    allow_hub(plant, "plant/pump/flow")
    send(plant, "hub", "plant/pump/heat", heat=3)
    assert listed(plant)["hub"] == [] and stored_machine(plant, "plant/pump/heat")[0] == "pump"
