"""Swaps that keep the topic or change the login, shared logins, typed wildcards and later topics. Time is virtual."""

import itertools
import json
import time

import pytest

from gateway.common.util.times import utc_ms
from gateway.manage.machines import counters, restarts
from gateway.manage.operations import replacement
from tests.support.aged import life
from tests.support.aged.table_rig import Plant
from tests.support.sparkplug.messages import data, metric, nbirth
from tests.system.machines.steps import add, follow, reasons, send, values

ENERGY = "plant/meter/energy"


@pytest.fixture
def plant(tmp_path):
    life.make_new(tmp_path)
    with Plant(tmp_path, "db") as made:
        yield made


def count(plant, *totals, login="meter", topic=ENERGY, field="kwh", pause_s=0):
    for total in totals:
        send(plant, login, topic, **{field: total})
        time.sleep(pause_s)


def counted(plant, topic=ENERGY):
    """Leave out the ends, and the repetitions that are the first rows after a change."""
    return [value for value, _ in itertools.groupby(one for one in values(plant, topic, "kwh") if one is not None)]


def replace(plant, line):
    """Replace the device, and run the resends that the result offers."""
    replaced = plant.gateway.json(f"source replace {line}")
    time.sleep(6)
    for resend in replaced["resends"]:
        follow(plant, resend)
    return replaced


def names(plant):
    return sorted(one["name"] for one in plant.gateway.json("source list")["all"] if one["topics"])


@pytest.mark.parametrize("pause_s", [0, 200])
def test_counter_that_falls_on_the_same_topic_raises_the_question_and_goes_on(plant, pause_s):
    add(plant, "meter")
    count(plant, 7018, 7019, 7019.5, pause_s=pause_s)
    assert not reasons(plant, "count_restarted")
    count(plant, 0.5, 1, 2, pause_s=pause_s)
    assert "source replace meter --counter kwh" in reasons(plant, "count_restarted")[0]["next_step"]
    outlook = plant.call(replacement.outlook, "meter")
    assert (outlook["restarted"], outlook["counters"][0]["last"]) == (["kwh"], "7019.5")

    [machine] = replace(plant, "meter --counter kwh")["change"]["rows"]
    assert [(row["before"]["value"], row["after"]["value"]) for row in machine["rows"]] == [(2, 7021.5)]
    count(plant, 3)
    assert counted(plant) == [7018, 7019, 7019.5, 7020, 7020.5, 7021.5, 7022.5]
    assert not reasons(plant, "count_restarted")
    assert "was continued already" in plant.run("source replace meter --counter kwh", 2).err


def test_reread_gives_each_meter_of_one_topic_its_own_count_and_todays_scale(plant):
    add(plant, "meter")
    count(plant, 4000, 5000, 1, 3000)
    replace(plant, f"meter --topic {ENERGY} --counter kwh")
    count(plant, 2)
    replace(plant, "meter --counter kwh")
    plant.run("source tags meter --set kwh,scale=0.001")
    count(plant, 4)
    plant.run("resend db --since 1h --reread meter", None)
    assert counted(plant) == [4, 5, 5.001, 8, 8.002, 8.004]


def test_offset_by_hand_ends_the_question_and_offers_the_resend(plant):
    add(plant, "meter")
    count(plant, 7019, 1, 2)
    changed = plant.gateway.json("source tags meter --set kwh,offset=7019")
    follow(plant, changed["warnings"][0])
    assert counted(plant) == [7019, 7020, 7021] and not reasons(plant, "count_restarted")
    plant.run("source replace meter --counter kwh", 2)


def test_form_offers_the_former_count_after_a_planned_swap(plant):
    add(plant, "meter")
    count(plant, 5000, topic="plant/SN1/energy")
    replace(plant, "meter --topic plant/SN2/energy")
    count(plant, 1, 2, topic="plant/SN2/energy")
    [counter] = plant.call(replacement.outlook, "meter")["counters"]
    assert (counter["topic"], counter["last"]) == ("plant/SN1/energy", "5000")


def test_counter_that_has_also_fallen_on_an_earlier_day_raises_no_question(plant, monkeypatch):
    monkeypatch.setattr(restarts, "DAY_MS", 60_000)
    monkeypatch.setattr(restarts, "LAST_DAY_MS", (60_000,))
    monkeypatch.setattr(restarts, "EARLIER_DAYS_MS", (180_000, 120_000))
    add(plant, "meter")
    count(plant, 900, pause_s=54)
    count(plant, 800, pause_s=54)
    count(plant, 700, 1, pause_s=20)
    assert not reasons(plant, "count_restarted")
    monkeypatch.setattr(restarts, "EARLIER_DAYS_MS", ())
    counters._last_quiet_looks.clear()
    assert reasons(plant, "count_restarted")


def test_count_before_a_swap_on_the_same_topic_is_offered_and_not_changed(plant):
    add(plant, "meter")
    count(plant, 7018, 7019)
    assert [counter["last"] for counter in replace(plant, "meter")["counters"]] == ["7019"]
    assert "after the swap" in plant.run("source replace meter --counter kwh", 2).err


@pytest.mark.parametrize("field", ["kwh_today", "speed", "MqttCount"])
def test_value_that_usually_begins_again_raises_no_question(plant, field):
    add(plant, "meter")
    count(plant, 500, 900, 0, field=field)
    assert not reasons(plant, "count_restarted")


def test_counter_that_rises_within_the_millisecond_of_its_birth_raises_no_question(plant):
    node, at = plant.gateway.wire("node"), utc_ms()
    messages = [nbirth(at, metrics=[metric("Counter", 1, 0, at)]), data(at, 1, 1), data(at, 2, 2)]
    for topic, payload in messages:
        node.publish(topic, payload)
    time.sleep(6)
    assert not reasons(plant, "count_restarted")
    node.publish(*nbirth(utc_ms(), metrics=[metric("Counter", 1, 0, utc_ms())]))
    time.sleep(6)
    counters._last_quiet_looks.clear()
    assert reasons(plant, "count_restarted")


def test_batch_with_its_newest_count_first_raises_no_question(plant):
    add(plant, "meter")
    send(plant, "meter", ENERGY, values=[{"timestamp": utc_ms() - 1000 * age, "kwh": 2 - age} for age in range(3)])
    assert not reasons(plant, "count_restarted")


def test_offset_of_a_continued_count_follows_the_scale_and_that_of_a_measurement_stays(plant):
    add(plant, "meter")
    send(plant, "meter", "plant/SN1/data", "one", kwh=1234567, temp=600)
    plant.run("source tags meter --set temp,scale=1,offset=-40")
    send(plant, "meter", "plant/SN2/data", "two", kwh=3, temp=600)
    replace(plant, "meter --topic plant/SN2/data --counter kwh")
    plant.run("source tags meter --set kwh,scale=0.001 --set temp,scale=0.1")
    send(plant, "meter", "plant/SN2/data", "two", kwh=133, temp=610)
    assert [values(plant, "plant/SN1/data", name)[-1] for name in ("kwh", "temp")] == [1234.7, 21]


def test_new_device_that_was_added_with_its_own_login_is_merged(plant):
    add(plant, "meter", "meternew")
    count(plant, 4999, 5000, topic="plant/SN1/energy")
    time.sleep(10)
    count(plant, 1, login="meternew", topic="plant/SN2/energy")
    plant.run("source set meternew --label New")
    replace(plant, "meter --topic plant/SN2/energy --counter kwh")
    count(plant, 2, login="meternew", topic="plant/SN2/energy")
    assert counted(plant, "plant/SN1/energy") == [4999, 5000, 5001, 5002]
    assert names(plant) == ["meter"] and plant.gateway.json("source show meter")["login"] == "meternew"
    assert not reasons(plant, "table_covers_other")

    plant.run("undo")
    assert names(plant) == ["meter", "meternew"]
    replace(plant, "meter --added meternew")
    plant.run("source retire meter --yes")
    assert "meter" not in plant.run("user list").out


def test_running_neighbour_is_merged_only_by_its_name(plant):
    add(plant, "meter", "other")
    for total in (1, 2, 3):
        count(plant, total, topic="plant/SN1/energy")
        count(plant, total, login="other", topic="plant/SN2/energy")
    assert "--added" in plant.run("source replace meter --topic plant/SN2/energy", 2).err
    replace(plant, "meter --added other")
    assert names(plant) == ["meter"]


def test_old_login_feeds_the_series_until_the_device_with_the_new_login_sends(plant):
    add(plant, "meter", "meternew")
    count(plant, 10, topic="plant/SN1/energy")
    replace(plant, "meter --topic plant/SN2/energy --added meternew")
    count(plant, 11, topic="plant/SN1/energy")
    count(plant, 12, login="meternew", topic="plant/SN2/energy")
    assert counted(plant, "plant/SN1/energy") == [10, 11, 12] and names(plant) == ["meter"]


@pytest.mark.parametrize("is_declared", [True, False])
def test_new_login_on_the_same_topic_continues_the_count(plant, is_declared):
    add(plant, "meter", "meternew")
    topic = "plant/hall/m1"
    count(plant, 4999, 5000, topic=topic)
    if is_declared:
        plant.run("source tags meter --set kwh,unit=kWh")
    time.sleep(90)
    count(plant, 1, 2, login="meternew", topic=topic)
    replace(plant, f"meter --topic {topic}")
    count(plant, 3, login="meternew", topic=topic)
    replace(plant, "meter --counter kwh")
    # Without declared topics, a second login has its prefix for a minute, in case two devices take turns.
    assert counted(plant, topic) == [4999, 5000, *([5001, 5002] if is_declared else []), 5003]
    assert names(plant) == ["meter"]


def run_plugs(plant, *numbers):
    for _ in range(3):
        for number in numbers:
            send(plant, "tasmota", f"plant/plug{number}/SENSOR", f"plug{number}", temp=210 + number)


def test_machine_on_a_shared_login_has_its_own_tags_and_can_be_replaced(plant):
    add(plant, "tasmota")
    run_plugs(plant, 1, 2, 3)
    assert "Last values of plug2" in plant.run("source tags plug2 --set temp,scale=0.5").out
    run_plugs(plant, 1, 4, 3)
    replace(plant, "plug2 --topic plant/plug4/#")
    run_plugs(plant, 1, 4, 3)
    assert [values(plant, f"plant/plug{number}/SENSOR", "temp")[-1] for number in (1, 2, 3)] == [211, 107, 213]


@pytest.mark.parametrize("command", ["source retire tasmota --yes", "user remove tasmota"])
def test_removal_of_a_shared_login_names_the_machines_that_it_cuts_off(plant, command):
    add(plant, "tasmota")
    run_plugs(plant, 1, 2, 3)
    removed = plant.run(command)
    assert "are cut off: plug1, plug2, plug3" in removed.out + removed.err


def test_plc_cannot_get_the_name_of_a_running_device(plant):
    add(plant, "press")
    send(plant, "press", "plant/press/t", t=1)
    assert "already exists" in plant.run("input add press modbus://127.0.0.1:1 --tag Speed=40001", 2).err


@pytest.mark.parametrize("command", ["copy press1 press4", "replace press1"])
@pytest.mark.parametrize("typed", ["plant/+/press4", "+/+/press4", "plant/+/press4/#"])
def test_filter_with_a_plus_stands_for_the_topics_of_the_new_device(plant, command, typed):
    add(plant, "press1", "press4")
    for kind in ("data", "status"):
        send(plant, "press1", f"plant/{kind}/press1", ai1=400)
    plant.run("source tags press1 --set ai1,scale=0.01")
    plant.run(f"source {command} --topic {typed}")
    series = command.split()[-1]
    for kind in ("data", "status", "peak"):
        send(plant, series, f"plant/{kind}/press4", ai1=500)
        assert values(plant, f"plant/{kind}/{series}", "ai1")[-1] == 5


def test_table_applies_to_a_new_topic_that_the_machines_own_level_names(plant):
    add(plant, "press1", "press2")
    send(plant, "press1", "plant/data/press1", ai1=400, rssi=-60)
    plant.run("source tags press1 --set ai1,scale=0.01 --set rssi,store=no")
    for topic in ("plant/peak/press1", "plant/data/press1/max"):
        send(plant, "press1", topic, ai1=500, rssi=-61)
        assert [row[1:] for row in plant.tables["db"].values() if row[0] == topic] == [("ai1", 5)]
    send(plant, "press2", "plant/peak/press2", ai1=600)
    assert values(plant, "plant/peak/press2", "ai1") == [600]
    assert "ai1 on plant/peak/press1" in json.dumps(plant.gateway.json("source tags press1"))


@pytest.mark.parametrize("removal", ["source remove meter", "source retire meter --yes"])
def test_removal_of_a_machine_does_not_end_its_series_with_a_raw_value(plant, removal):
    add(plant, "meter")
    count(plant, 4000)
    plant.run("source tags meter --set kwh,scale=0.001")
    count(plant, 5000)
    plant.run(removal)
    time.sleep(6)
    assert counted(plant)[-1] == 5


def test_new_plug_follows_the_one_of_a_machines_plugs_that_has_stopped(plant):
    def run(totals):
        for _ in range(3):
            for number, total in totals.items():
                count(plant, total, login="plugs", topic=f"plant/p{number}/status")

    add(plant, "plugs")
    run({1: 100, 2: 200, 3: 300})
    plant.run("source topics plugs --topic plant/p1/# --topic plant/p2/# --topic plant/p3/#")
    plant.run("source tags plugs --set kwh,unit=kWh")
    assert "could replace any of" in plant.run("source replace plugs --topic plant/p5/#", 2).err
    run({1: 101, 2: 201, 5: 1})
    replace(plant, "plugs --topic plant/p5/# --counter kwh")
    run({1: 102, 2: 202, 5: 2})
    assert [counted(plant, f"plant/p{number}/status") for number in (1, 2, 3)] == [
        [100, 101, 102],
        [200, 201, 202],
        [300, 301, 302],
    ]


def test_plug_that_already_sends_with_a_machines_login_can_become_its_copy(plant):
    add(plant, "plugs")
    for number in (1, 2):
        count(plant, 100, login="plugs", topic=f"plant/p{number}/status")
    plant.run("source topics plugs --topic plant/p1/# --topic plant/p2/#")
    plant.run("source tags plugs --set kwh,scale=0.5")
    count(plant, 10, login="plugs", topic="plant/p7/status")
    plant.run("source copy plugs plug7 --topic plant/p7/#")
    count(plant, 30, login="plugs", topic="plant/p7/status")
    assert counted(plant, "plant/p7/status") == [10, 5, 15]  # the first row repeats its reading


def test_health_searches_the_history_again_only_after_a_count_has_fallen(plant, monkeypatch):
    searches, search = [], restarts.CountHistory.unusual_restarts
    monkeypatch.setattr(restarts.CountHistory, "unusual_restarts", lambda *given: searches.append(1) or search(*given))
    add(plant, "meter")
    count(plant, 5000)
    assert not reasons(plant, "count_restarted")
    before = len(searches)
    count(plant, 5001, 4990)
    assert not reasons(plant, "count_restarted") and len(searches) == before > 0
    count(plant, 1)
    assert reasons(plant, "count_restarted")


def test_count_that_has_risen_and_begun_again_between_two_looks_raises_the_question(plant):
    add(plant, "meter")
    count(plant, 10)
    assert not reasons(plant, "count_restarted")
    count(plant, 5000, 1, 8, pause_s=counters.SEARCH_AGAIN_S / 3)
    assert reasons(plant, "count_restarted")


def test_flow_rate_that_falls_to_zero_raises_no_question(plant):
    add(plant, "meter")
    count(plant, 5000, 5001, 0, field="volume_flow_rate")
    assert not reasons(plant, "count_restarted")
