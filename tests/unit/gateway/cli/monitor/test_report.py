"""The tables of ``forebay report``."""

import os
import time
from unittest import mock

import pytest

from gateway.cli.monitor import report, report_text
from gateway.common.status.report import COMPLETE
from tests.unit.gateway.cli.scripted import Scripted, printed


def test_a_gap_names_its_destination_and_sources_as_the_pages_do(capsys):
    gap = {"destination": "output:history", "source": "#", "from": 0, "to": 0, "cause": "table_lost", "messages": None}
    report_text.print_gaps(
        [gap | {"dead_lettered": False, "merged": False, "open": False, "acknowledged": None}],
        {"output:history": "output history"},
    )
    assert capsys.readouterr().out.splitlines()[-1].startswith("output history  any  ")


def test_a_report_without_destinations_has_no_caveat_about_acknowledgements(capsys):
    found = {"verdict": COMPLETE, "running": True, "from": 0, "to": 0, "merged_before": None, "totals_exact": True}
    report_text.print_report(
        found | {"destinations": [], "gaps": [], "interruptions": [], "recorded_from": None}, "", False, list
    )
    assert capsys.readouterr().out.strip().endswith("There was no destination in this period.")


TOTALS = {"received": 21, "acknowledged": 6, "sent": 5, "queued": 4, "dead_lettered": 3, "dropped": 2}
DESTINATION = TOTALS | {"name": "db", "verdict": "incomplete", "ended": False, "hours": [], "proof": "stored"}
GAP = {
    "id": "gap",
    "destination": "db",
    "source": "oven",
    "from": 1500,
    "to": 2001,
    "cause": "expired",
    "messages": 7,
    "dead_lettered": False,
    "merged": False,
}


def reporting(**changes):
    found = {
        "verdict": "incomplete",
        "running": True,
        "from": 0,
        "to": 9000,
        "merged_before": None,
        "totals_exact": True,
    }
    return Scripted(
        {
            "report.report": found | {"destinations": [DESTINATION], "gaps": [], "interruptions": []} | changes,
            "sources.overview": {"sources": [{"name": f"press{n}", "group": "Line 2"} for n in range(12)]},
        }
    )


@pytest.mark.parametrize(
    ("verdict", "code"), [("complete", 0), ("sent", 0), ("pending", 1), ("unknown", 1), ("incomplete", 1)]
)
def test_exit_code_follows_the_verdict_of_the_selection(verdict, code):
    gateway = reporting(verdict=verdict)
    assert gateway.run("report --since 2h --until 1h --destination db --source oven --strict").code == code
    assert gateway.sent("report.report") == [
        {"since": "2h", "until": "1h", "destination": "db", "source": "oven", "strict": True}
    ]


def test_tables_round_periods_outwards_and_use_the_names_of_the_owner():
    source = {
        "source": "o/#",
        "declared": "oven",
        "messages": 8,
        "estimated": True,
        "last_seen": 4000,
        "collected": False,
    }
    gateway = reporting(
        labels={"db": "plant"},
        destinations=[DESTINATION, DESTINATION | {"name": "old", "verdict": "complete", "ended": True}],
        sources=[source, source | {"declared": "input:oven"}],  # one machine
        uncollected=[GAP],
        gaps=[GAP | {"merged": True}],
        filled=[GAP | {"at": 8000}],
        interruptions=[GAP | {"ongoing": False}, GAP | {"ongoing": True}],
        totals_exact=False,
        merged_before=5000,
    )
    lines = printed(gateway.run("report"))
    assert [line for line in lines if "|" in line and not line.startswith(("destination|", "source|"))] == [
        "plant|incomplete|21|6|5|4|3|2|stored",
        "old (ended)|complete|21|6|5|4|3|2|stored",
        "plant|oven|00:00:01Z|00:00:03Z|expired (merged)|7",
        "oven|00:00:01Z|00:00:03Z",
        "plant|oven|00:00:01Z|00:00:03Z|expired|7|00:00:08Z",
        "oven|00:00:01Z|now|expired",
        "oven|00:00:01Z|00:00:03Z|expired",
        "oven (o/#)|about 8|00:00:04Z|not collected",
    ]
    assert lines[-2].startswith("Records before 00:00:05Z")
    assert lines[-1] == report_text.INEXACT_TOTALS


def test_alike_gaps_share_a_line_that_hides_no_open_gap():
    gateway = reporting(gaps=[GAP] * 300 + [GAP | {"source": "press", "open": True}])
    lines = [line for line in printed(gateway.run("report")) if "|expired" in line]
    assert lines == ["db|press|00:00:01Z|00:00:03Z|expired|7", "db|300 times: oven|00:00:01Z|00:00:03Z|expired|2100"]
    assert gateway.run("report --all").out.count(" expired ") == 301


def test_a_table_of_many_kinds_is_shortened():
    text = reporting(gaps=[GAP | {"destination": f"db{n}"} for n in range(201)]).run("report").out
    assert "the first 200 of 201" in text and "--all lists" in text


def test_many_sources_are_counted_and_a_whole_group_has_one_name():
    row = {"declared": None, "estimated": False, "last_seen": None, "collected": True}
    sources = [row | {"source": f"press{n}", "messages": 0} for n in range(12)]
    sources += [row | {"source": f"meter{n}", "messages": 2, "collected": n > 0} for n in range(20)]
    assert printed(reporting(sources=sources).run("report"))[-5:-2] == [
        "1|not collected|2|meter0",
        "12|sent nothing|0|Line 2 (all 12 machines)",
        "19|sent messages|38|meter1, meter2, meter3 and 16 more",
    ]


def test_a_group_is_not_named_for_another_with_the_same_labels(capsys):
    machines = [{"name": f"{line}{n}", "label": f"Press {n}", "group": line} for line in "AB" for n in range(12)]
    row = {"declared": None, "estimated": False, "last_seen": None, "collected": True, "messages": 0}
    found = {"verdict": COMPLETE, "running": True, "from": 0, "to": 0, "merged_before": None, "totals_exact": True}
    found["sources"] = [row | {"source": f"B{n}", "title": f"Press {n}"} for n in range(12)]
    report_text.print_report(
        found | {"destinations": [], "gaps": [], "interruptions": [], "recorded_from": None},
        "",
        False,
        lambda: machines,
    )
    assert "Press 0, Press 1, Press 2 and 9 more" in capsys.readouterr().out


@pytest.mark.parametrize(("counts", "missing"), [((2, 3), "5"), ((2, None), "at least 2"), ((None, None), "unknown")])
def test_summary_does_not_miss_the_messages_of_an_ignored_session(counts, missing):
    gaps = [GAP | {"destination": "spy"}] + [GAP | {"messages": count} for count in counts]
    result = reporting(gaps=gaps, destinations=[DESTINATION, DESTINATION | {"name": "spy", "ignored": True}]).run(
        "report --summary"
    )
    assert (result.code, printed(result)[1]) == (1, f"line|2|8|3|{missing}|incomplete")


def test_time_without_a_zone_is_that_of_the_users_computer():
    try:
        with mock.patch.dict(os.environ, TZ="EAST-2"):
            time.tzset()
            assert report.period_arguments("1970-01-01T02:00:01", "now") == ("00000001000", "now")
    finally:
        time.tzset()


def test_declined_acknowledgement_closes_no_gap():
    assert reporting(gaps=[GAP | {"open": True, "id": "a-7"}]).run("report --acknowledge seen", "n\n").code == 1


@pytest.mark.parametrize(
    "options",
    [
        "--csv --json",
        "--csv --hours",
        "--acknowledge seen --csv",
        "--acknowledge seen --hours",
        "--acknowledge seen --strict",
        "--gap expired",
        "--since nonsense",
    ],
)
def test_options_that_do_not_fit_are_refused_before_any_request(options):
    gateway = reporting()
    assert (gateway.run(f"report {options}").code, gateway.sent("report.report")) == (2, [])


@pytest.mark.parametrize(
    ("change", "remark"),
    [
        ({"running": False}, "the broker is not running"),
        ({"recorded_from": 0}, "first recorded at 1970-01-01T00:00:00Z, so the period begins then."),
        ({"recorded_from": 2000}, "first recorded at 1970-01-01T00:00:02Z."),
        ({"source_messages": 0}, "No message of oven is recorded"),
        ({"destinations": []}, "no destination for oven"),
        ({"destinations": [DESTINATION | {"ignored": True}]}, "db (ignored)"),
        ({"destinations": [DESTINATION | {"proof": "sent"}]}, "does not prove"),
        ({"destinations": [DESTINATION | {"proof": "sent", "proof_note": "why"}]}, 'db is only "sent": why.'),
        ({"gaps": [GAP | {"dead_lettered": True}]}, "expired (refused and kept)"),
    ],
)
def test_remark_appears_only_with_its_cause(change, remark):
    assert remark in reporting(**change).run("report --source oven").out
    assert remark not in reporting().run("report --source oven").out


def test_gaps_that_were_acknowledged_together_share_one_note():
    gaps = [GAP | {"acknowledged": {"at": at, "by": "ann", "note": "known"}} for at in (5001, 5999)]
    out = reporting(gaps=gaps).run("report").out
    assert (out.count("(acknowledged)"), out.count("Acknowledged by ann at 1970-01-01T00:00:05Z: known")) == (2, 1)


def test_many_short_interruptions_stand_beside_the_verdict_and_hide_no_long_one():
    short = [GAP | {"source": f"p{number}", "ongoing": True} for number in range(256)]
    text = reporting(interruptions=[GAP | {"source": "kiln", "from": 0, "ongoing": False}, *short]).run("report").out
    assert text.splitlines()[2].startswith("256 sources are still interrupted")
    assert "kiln" in text and "256 times: p0, p1, p2 and 253 more" in text


@pytest.mark.parametrize("is_open", [False, True])
def test_a_gap_that_needs_no_closing_is_explained(is_open):
    gateway = reporting(verdict="unknown", gaps=[GAP | {"cause": "removed", "open": is_open}])
    assert ("No gap needs closing" in gateway.run("report").out) != is_open
