"""The short lines of problems."""

from gateway.common.base.destinations import OUTPUT, DestinationId
from gateway.common.problems import catalogue
from gateway.common.problems.lines import SHARED_CAUSE, Machine, lines_of
from gateway.manage.doctor.health import judge

DATABASE = catalogue.OUTPUT_FAILING.found("plantdb", reason="connection refused", fix="", command="")
RESTART = catalogue.RESTART_PENDING.found(settings="mqtt.port")


def silent(name, since="2027-01-04T09:04:00Z"):
    return catalogue.SOURCE_SILENT.found(name, silence="5 min", since=since)


def group(name, size, silent_ones=0):
    names = [f"{name}-{number}".lower() for number in range(1, size + 1)]
    return [
        Machine(own, own.title(), name, reasons=[silent(own).as_reason()] if at < silent_ones else [])
        for at, own in enumerate(names)
    ]


def texts(machines, *problems):
    return [line.text for line in lines_of(judge(problems, [])["reasons"], machines)]


def test_a_bad_morning_has_one_line_for_each_fault_and_the_destination_first():
    machines = [*group("Line2", 18, 18), *group("Line1", 26), *group("Meters", 12, 1)]
    health = judge([RESTART, *(silent(f"line2-{number}") for number in range(1, 19)), DATABASE], [])
    database, line, meter, restart = lines_of(health["reasons"], machines, {DestinationId(OUTPUT, "plantdb"): 7})
    assert (database.text, database.detail, database.since) == (
        "the database plantdb cannot store values",
        "connection refused",
        7,
    )
    assert (line.text, line.group, line.next_step) == ("Line2 is silent: all 18 machines", "Line2", SHARED_CAUSE)
    assert (line.few_names, line.since) == ("Line2-1, Line2-2, Line2-3 and 15 more", 1_799_053_440_000)
    assert (meter.text, meter.machines, meter.few_names) == ("Meters-1 is silent", ["meters-1"], "")
    assert restart.text == "restart needed for mqtt.port"


def test_missing_data_comes_before_a_destination_that_only_waits():
    uncollected = catalogue.SOURCE_UNCOLLECTED.found("press", topic="a/b")
    assert texts([], DATABASE, uncollected) == [
        "press reaches no destination",
        "the database plantdb cannot store values",
    ]


def test_a_part_of_a_group_is_counted_and_paused_machines_are_not():
    paused = Machine("off", "Off", "A", is_paused=True)
    assert texts([*group("A", 2, 2), paused, *group("B", 9, 3)]) == [
        "3 of 9 machines in B are silent",
        "A is silent: both machines",
    ]


def test_scattered_faults_share_a_line_and_do_not_hide_a_failed_group():
    scattered = [machine for name in "BCDEFG" for machine in group(name, 20, 2)]
    assert texts([*scattered, *group("A", 5, 5)]) == ["A is silent: all 5 machines", "12 other machines are silent"]


def test_many_failed_groups_share_a_line():
    (line,) = lines_of([], [machine for number in range(1, 51) for machine in group(f"L{number}", 10, 10)])
    assert (line.text, line.few_names) == ("500 machines in 50 groups are silent", "L1, L2, L3 and 47 more")


def test_reasons_that_the_health_leaves_out_are_counted_under_the_names_of_their_machines():
    machines = [Machine(f"m{n}", f"Meter {n}", "Hall", frozenset([f"client{n}"])) for n in range(30)]
    problems = [catalogue.NODE_QOS_LOWERED.found(f"client{n}") for n in range(30)]
    assert texts(machines, *problems) == ["Hall no longer publishes at QoS 1: all 30 machines"]


def test_the_health_lists_a_limited_number_of_subjects():
    last = judge([silent(f"m{n}") for n in range(1500)], [])["reasons"][-1]
    assert (last["more"], len(last["more_subjects"])) == (1497, 1000)


def test_an_offline_plc_is_not_also_silent():
    offline = catalogue.INPUT_OFFLINE.found("oven", state="offline", cause="timeout")
    quiet = catalogue.INPUT_SILENT.found("input:oven", name="oven", silence="5 min", since="2027-01-04T09:04:00Z")
    (line,) = lines_of([], [Machine("oven", "Ofen", reasons=[offline.as_reason(), quiet.as_reason()], off_since=5)])
    assert (line.text, line.detail, line.since) == ("Ofen is offline", "timeout", 5)
