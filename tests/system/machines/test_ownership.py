"""One name for each machine, replacements, and the tables that reach another machine. Time is virtual."""

import itertools
import time

import pytest

from gateway.broker.services.series import last_rows, service
from tests.support.aged import life
from tests.support.aged.table_rig import Plant
from tests.support.sparkplug import spb_bytes as spb
from tests.system.machines.steps import add, follow, reasons, send, values

PRESSURE = 'tags = "name,address,scale\\nPressure,ai1,0.01"\n'


@pytest.fixture
def plant(tmp_path):
    life.make_new(tmp_path)
    with Plant(tmp_path, "db") as made:
        yield made


def declare_as_earlier_release(plant, text):
    plant.gateway.config.write_text(plant.gateway.config.read_text() + text)
    plant.gateway.ask("reload")
    time.sleep(6)


def wide_table(login, tags=PRESSURE):
    return f'[[source]]\nname = "{login}"\nlogin = "{login}"\ntopic = "plant/#"\nsilence = "never"\n{tags}'


def findings(plant, code):
    return [one for one in plant.gateway.json("doctor")["findings"] if one["code"] == code]


def test_list_alarms_and_report_have_one_name(plant):
    add(plant, "plc7")
    send(plant, "plc7", "plant/press/t", t=1)
    plant.run("source add Press --topic plant/press/# --silence 10s")
    time.sleep(30)
    [listed] = [one for one in plant.gateway.json("source list")["all"] if one["declaration"] == "Press"]
    [alarm] = [one for one in plant.gateway.ask("alarms")["active"] if one["alarm"] == "source_silent"]
    report = plant.gateway.json("report")
    [silence] = [one for one in report["interruptions"] if one["cause"] == "silence"]
    [row] = [one for one in report["sources"] if one["declared"] == "Press"]
    assert (listed["name"], alarm["subject"], silence["machines"]) == ("plc7", "Press", ["Press"])
    assert {listed["common_name"], alarm["common_name"], row["common_name"], *silence["common_names"]} == {"plc7"}
    assert "plc7" in alarm["text"]


def test_machine_is_silent_only_if_all_its_topics_are(plant):
    add(plant, "saw")
    for topic in ("plant/saw", "plant/saw-status"):
        send(plant, "saw", topic, up=1)
    plant.run("source set saw --silence 20s")
    for _ in range(8):
        send(plant, "saw", "plant/saw-status", up=1)
    assert not reasons(plant, "source_silent")
    time.sleep(30)
    assert reasons(plant, "source_silent")


def test_doctor_corrects_a_table_that_covers_another_machine(plant):
    add(plant, "press", "oven")
    declare_as_earlier_release(plant, wide_table("press"))
    plant.run("acl allow write plant/# --user oven")  # as the update does for such a sender
    send(plant, "press", "plant/data/press", ai1=400)
    send(plant, "oven", "plant/data/oven", ai1=850)
    preview = plant.gateway.json("source tags press --set ai1,unit=bar --dry-run")["change"]
    assert [(own["machine"], own["is_other"]) for own in preview["rows"]] == [("oven", True), ("press", False)]
    [finding] = findings(plant, "table_covers_other")
    assert "ai1 850 on plant/data/oven is stored as Pressure 8.5" in finding["why"] and reasons(
        plant, "table_covers_other"
    )
    assert values(plant, "plant/data/oven", "ai1") == []

    follow(plant, finding["setting"])
    assert values(plant, "plant/data/oven", "ai1") == [850]  # the resent row
    assert values(plant, "plant/data/oven", "Pressure") == [8.5, None]
    assert [row[1:] for row in plant.tables["db"].values() if row[0] == "plant/data/press"] == [("Pressure", 4)]
    assert not findings(plant, "table_covers_other") and not reasons(plant, "table_covers_other")


def test_doctor_corrects_a_table_that_is_never_applied(plant):
    add(plant, "press", "oven")
    declare_as_earlier_release(plant, wide_table("press") + wide_table("oven", 'tags = "name,address\\nHeat,ai1"\n'))
    send(plant, "press", "plant/data/press", ai1=400)
    send(plant, "oven", "plant/data/oven", ai1=850)
    [finding] = findings(plant, "table_never_applied")
    follow(plant, finding["setting"])
    assert values(plant, "plant/data/oven", "Heat") == [850, 850]
    assert values(plant, "plant/data/press", "Pressure") == [4] and not findings(plant, "table_never_applied")


def test_new_topic_that_does_not_name_the_machine_is_stored_as_sent_and_offered(plant):
    add(plant, "press")
    send(plant, "press", "plant/data/press", ai1=400)
    plant.run("source tags press --set ai1,scale=0.01")
    send(plant, "press", "plant/more/peak", ai1=500)
    assert "forebay source topics press" in plant.run("source tags press").err
    assert "ai1 500 -> ai1 5" in plant.run("source topics press").out
    assert values(plant, "plant/more/peak", "ai1") == [500, 5]


def test_former_device_that_sends_after_its_successor_is_stored_apart(plant):
    add(plant, "meter")
    send(plant, "meter", "plant/SN1/data", "one", ai1=100)
    plant.run("source tags meter --set ai1,scale=0.01")
    plant.run("source replace meter --topic plant/SN2/data")
    old = send(plant, "meter", "plant/SN1/data", "one", leaves=False, ai1=200)
    old.close()
    time.sleep(20)
    send(plant, "meter", "plant/SN2/data", "two", ai1=300)
    assert not [one for one in plant.gateway.json("report")["interruptions"] if one["ongoing"]]

    send(plant, "meter", "plant/SN1/data", "one", ai1=400)
    plant.run("source tags meter --set ai1,unit=bar")  # a reload keeps it apart
    send(plant, "meter", "plant/SN1/data", "one", ai1=500)
    assert [value for value in values(plant, "plant/SN1/data", "ai1") if value not in (1, 2, 3)] == [100]
    assert set(values(plant, "former/plant/SN1/data", "ai1")) == {4, 5}


def test_count_continues_only_on_request_and_a_reread_keeps_each_device_right(plant):
    add(plant, "meter", "hall2")
    for total in (4990, 5000):
        send(plant, "meter", "plant/SN1/energy", "SN1", total=total)
    send(plant, "meter", "plant/SN2/energy", "SN2", total=1)
    replaced = plant.gateway.json("source replace meter --topic plant/SN2/energy")
    assert [(counter["name"], counter["last"]) for counter in replaced["counters"]] == [("total", "5000")]
    time.sleep(6)
    send(plant, "meter", "plant/SN2/energy", "SN2", total=2)
    assert values(plant, "plant/SN1/energy", "total") == [4990, 5000, 1, 2]

    plant.run("source replace meter --counter total")
    plant.run("resend db --since 1h --reread meter", None)
    assert values(plant, "plant/SN1/energy", "total") == [4990, 5000, 5001, 5001, 5002, 5002]
    plant.run("source tags meter --set total,name=Energy")
    assert values(plant, "plant/SN1/energy", "Energy") == [5002]

    send(plant, "hall2", "plant/SN1/energy", "SN1", total=5007)  # the old meter, on another machine
    follow(plant, reasons(plant, "table_covers_other")[0]["next_step"].partition(";")[0])
    send(plant, "hall2", "plant/SN1/energy", "SN1", total=5008)
    assert values(plant, "hall2/plant/SN1/energy", "total") == [5008]
    assert values(plant, "plant/SN1/energy", "Energy") == [5002] and not reasons(plant, "table_covers_other")
    plant.run("source replace meter --topic plant/SN3/energy")


def count(plant, **totals):
    for serial, total in totals.items():
        send(plant, "", f"plant/{serial[1:]}/energy", f"em-{serial[1:]}", kwh=total)


def counted(plant, serial):
    """Leave out the repetitions, which are the first rows after a change."""
    return [value for value, _ in itertools.groupby(values(plant, f"plant/{serial}/energy", "kwh")) if value]


def test_count_of_a_meter_that_is_replaced_in_advance_continues_from_its_last_value(plant):
    count(plant, m70025=5000)
    replaced = plant.run("source replace em-70025 --topic plant/70125/# --counter kwh")
    assert "The count of kwh is not continued yet" in replaced.err and "10000" not in replaced.out
    assert "Continue the count after the swap" in plant.run("source replace em-70025 --counter kwh", None).err
    count(plant, m70025=5030)
    assert not reasons(plant, "count_restarted")
    count(plant, m70125=1)
    count(plant, m70125=2)
    assert "source replace em-70025 --counter kwh" in reasons(plant, "count_restarted")[0]["next_step"]
    [resend] = plant.gateway.json("source replace em-70025 --counter kwh")["resends"]
    follow(plant, resend)
    count(plant, m70125=3)
    assert counted(plant, 70025) == [5000, 5030, 5031, 5032, 5033] and not reasons(plant, "count_restarted")


def swap_beside_a_neighbour(plant):
    for step in range(3):
        count(plant, m70016=7000 + step, m70015=6000 + step)
    count(plant, m70061=1, m70016=7003)


def test_only_a_neighbour_gets_a_warning_which_names_the_likely_successor(plant):
    swap_beside_a_neighbour(plant)
    assert "another machine" not in plant.run("source replace em-70015 --topic plant/70061/# --dry-run").err
    warning = plant.run("source replace em-70015 --topic plant/70016/# --dry-run").err
    assert "em-70016 is probably another machine" in warning and "sends on plant/70061/energy" in warning


def test_second_replacement_after_a_neighbour_points_to_undo_and_offers_no_count(plant):
    swap_beside_a_neighbour(plant)
    plant.run("source replace em-70015 --topic plant/70016/#")
    count(plant, m70016=7004, m70061=2)
    refused = plant.run("source replace em-70015 --topic plant/70061/# --counter kwh", None)
    assert "may be the count of another machine" in refused.err
    second = plant.run("source replace em-70015 --topic plant/70061/#")
    assert "undo that change first" in second.err and "has counted to" not in second.out


def test_reread_after_an_undone_replacement_returns_the_neighbours_values_to_its_own_series(plant):
    swap_beside_a_neighbour(plant)
    plant.run("source replace em-70015 --topic plant/70016/#")
    count(plant, m70016=7004)
    count(plant, m70016=7005, m70061=2)
    undone = plant.run("undo").out
    assert "What plant/70016/# has sent from" in undone and "former device go" not in undone
    count(plant, m70016=7006, m70061=3)
    [resend] = plant.gateway.json("source replace em-70015 --topic plant/70061/# --counter kwh")["resends"]
    time.sleep(6)

    def of_neighbour():
        return [value for value in values(plant, "plant/70015/energy", "kwh") if value and value >= 7000]

    wrong = of_neighbour()
    follow(plant, resend)
    assert of_neighbour() == wrong
    assert set(counted(plant, 70015)) >= {6002, 6003, 6004, 6005}
    assert counted(plant, 70016) == list(range(7000, 7007))


def test_steady_metric_gets_a_first_row_after_a_rename_and_after_its_undo(plant):
    add(plant, "node")
    node = plant.gateway.wire("node")
    node.publish(
        "spBv1.0/plant/NBIRTH/n", spb.nbirth(0, 0, plant.gateway.machine.utc_ms, spb.metric("Setpoint", 850, 1))
    )
    time.sleep(6)
    node.publish("spBv1.0/plant/NDATA/n", spb.data(1, 860, plant.gateway.machine.utc_ms))
    time.sleep(6)
    number = plant.gateway.json("source tags node --set Setpoint,name=Target,scale=0.1")["change"]["number"]
    time.sleep(6)
    plant.run(f"undo {number}")
    assert [row[2] for row in plant.tables["db"].values("Target")] == [86, None]
    assert [row[2] for row in plant.tables["db"].values("Setpoint")] == [850, 860, None, 860]
    before = dict(plant.tables["db"].stored)
    assert plant.repair("db") == (before, before)


@pytest.mark.parametrize("cause", ["cut off", "old"])
def test_value_that_may_no_longer_hold_gets_no_first_row(plant, cause):
    add(plant, "press")
    wire = send(plant, "press", "plant/press", leaves=cause == "old", ai1=400)
    wire.close()
    plant.gateway.machine.skip(60 + service.CURRENT_MS // 1000 * (cause == "old"))
    plant.run("source tags press --set ai1,name=Pressure")
    assert [row[1:] for row in plant.tables["db"].values()] == [("ai1", 400), ("ai1", None)]


@pytest.mark.parametrize(("silent_s", "rows"), [(0, [401]), (60, [])])
def test_device_that_has_left_gets_a_first_row_only_while_it_keeps_its_rhythm(plant, silent_s, rows):
    add(plant, "press")
    for value in (400, 401):
        send(plant, "press", "plant/press", ai1=value)
    time.sleep(silent_s)
    plant.run("source tags press --set ai1,name=Pressure")
    assert values(plant, "plant/press", "Pressure") == rows


@pytest.mark.parametrize("is_continued", [False, True])
def test_field_that_stops_ends_its_series_unless_another_continues_it(plant, is_continued):
    add(plant, "press")
    for count in range(20):
        send(plant, "press", "plant/press", temp=20, count=count, speed=5)
        time.sleep(5)
    for count in range(20):
        send(plant, "press", "plant/press", temperature=21, count=count, speed=5)
        time.sleep(5)
        if is_continued and count == 2:
            plant.run("source replace press --field temp=temperature")
    assert values(plant, "plant/press", "temp")[-1] == (21 if is_continued else None)
    assert (None in values(plant, "plant/press", "temp")) != is_continued
    plant.gateway.ask("history_flush")
    time.sleep(2)
    assert ("has stopped" in str(plant.run("source show press"))) != is_continued


def test_named_field_that_stops_needs_attention(plant):
    add(plant, "press")
    send(plant, "press", "plant/press", ai1=1, rssi=1)
    plant.run("source tags press --set ai1,name=Pressure")
    for fields in [{"ai1": 1, "rssi": 1}] * 12 + [{"analog1": 1}] * 6:
        send(plant, "press", "plant/press", **fields)
    plant.gateway.ask("history_flush")
    time.sleep(2)
    [reason] = reasons(plant, "named_field_stopped")
    assert (reason["level"], reason["fields"]) == ("attention", {"names": "Pressure"})
    plant.run("source replace press --field ai1=analog1")
    assert not reasons(plant, "named_field_stopped")


@pytest.mark.parametrize(("messages_max", "searches"), [(50_000, 2), (20, 31)])
def test_rescaling_many_machines_searches_the_history_for_several_at_once(plant, monkeypatch, messages_max, searches):
    names = [f"m{number}" for number in range(30)]
    rows = (f'[[source]]\nname = "{name}"\ntopic = "plant/{name}/#"\nsilence = "never"\n' for name in names)
    declare_as_earlier_release(plant, "".join(rows))
    hub = plant.gateway.wire("hub")
    for name in names:
        hub.publish_done(f"plant/{name}/data", b'{"ai1":412}')
    hub.disconnect()
    time.sleep(6)
    counted, real = [], last_rows.LastRows.search
    monkeypatch.setattr(last_rows.LastRows, "search", lambda *given: counted.append(1) or real(*given))
    monkeypatch.setattr(last_rows, "MESSAGES_MAX", messages_max)
    plant.run(f"source tags {' '.join(names)} --set ai1,scale=0.01 --yes")
    time.sleep(30)
    assert [values(plant, f"plant/{name}/data", "ai1") for name in names] == [[412, 4.12]] * 30
    assert len(counted) == searches


def test_renaming_on_several_machines_also_ends_the_series_of_one_that_has_long_been_off(plant):
    rows = (f'[[source]]\nname = "{name}"\ntopic = "plant/{name}/#"\nsilence = "never"\n' for name in ("off", "on"))
    declare_as_earlier_release(plant, "".join(rows))
    plant.send("plant/off/data", {"ai1": 1})
    time.sleep(120)
    plant.restart()  # so that only the history has its value
    plant.gateway.machine.skip(9 * 86_400)
    time.sleep(120)
    plant.send("plant/on/data", {"ai1": 2})
    plant.run("source tags off on --set ai1,name=Heat --yes")
    time.sleep(30)
    assert (values(plant, "plant/off/data", "ai1"), values(plant, "plant/on/data", "ai1")) == ([1, None], [2, None])
