"""``forebay resend``: what it asks for, and what it admits to have left out."""

import json

import pytest

from gateway.common.errors import RefusedError
from tests.unit.gateway.cli.scripted import Scripted, printed

RESENT = {"queues": ["db"], "messages": 9, "from": 1000, "to": 9000, "not_stored": [], "gaps": [], "error": None}
RESENT |= {"pending": 0, "own": 0, "commands": 0, "expired": 0, "unnamed": 0, "stopped_at": None}
GAP = {"source": "oven", "from": 2000, "to": 3000, "cause": "crash", "messages": None}


def resending(risks=(), **changes):
    answers = {"resend.risks": list(risks), "resend.folder_risks": ["another gateway"], "history.show": {"holes": []}}
    answers["resend.preview"] = []
    return Scripted(answers | dict.fromkeys(("resend.resend", "resend.from_folder"), RESENT | changes))


@pytest.mark.parametrize(
    ("changes", "code", "text"),
    [
        ({"pending": 2}, 0, "left out: 2 that are still in the queue"),
        ({"own": 3}, 0, "left out: 3 that may have come from"),
        ({"commands": 4}, 0, "left out: 4 that are Sparkplug commands"),
        ({"expired": 5}, 1, "left out: 5 that have passed"),
        ({"unnamed": 6, "unnamed_as_gaps": 6}, 1, "still a gap: 6 that have Sparkplug values"),
        ({"unnamed": 6}, 1, "left out: 6 that have Sparkplug values"),
        ({"unlogged": 7}, 1, "possibly not in the history: 7 messages"),
        ({"fills": 8}, 0, "8 of the report's gaps will close"),
        ({"messages": 0}, 0, "the history has nothing"),
        ({"gaps": [GAP]}, 1, "possibly not in the history: oven from 00:00:02.000Z to 00:00:03.000Z"),
        ({"gaps": [GAP | {"messages": 1}]}, 1, "not in the history"),
        ({"gaps": [GAP | {"cause": "restore"}]}, 1, "not in the history"),
        ({"not_stored": [GAP]}, 1, "no longer stored: 00:00:02.000Z to 00:00:03.000Z"),
        ({"not_stored": [GAP], "kept_since": 3000, "messages": 0}, 1, "not stored for all of its topics"),
        ({"not_stored": [GAP], "folder": "old"}, 1, "messages may be missing from 00:00:02.000Z"),
        ({"error": "full", "folder": "old"}, 1, "incomplete: full"),
        (
            {"error": "full", "stopped_at": 4000},
            1,
            "stopped: full; continue later with --since 00000004000 --until 00000009000",
        ),
    ],
)
def test_each_omission_is_named_and_only_a_loss_fails(changes, code, text):
    result = resending(**changes).run("resend db --since 2h")
    assert result.code == code
    assert printed(result)[0].endswith("from 00:00:01.000Z to 00:00:09.000Z")
    assert printed(result)[1].startswith(text)


@pytest.mark.parametrize("option", ["force", "correct_times"])
def test_each_option_reaches_the_gateway(option):
    gateway = resending()
    gateway.run(f"resend db --since 2h --until 1h --{option.replace('_', '-')}")
    assert gateway.sent("resend.resend") == [{"destination": "db", "since": "2h", "until": "1h", option: True}]


@pytest.mark.parametrize(
    ("options", "typed", "sent"),
    [
        ("", "n\n", []),
        ("", "y\n", [{"yes": True}]),
        ("--yes", "", [{"yes": True}]),
        ("--force", None, [{"force": True}]),
    ],
)
def test_risks_of_a_folder_are_accepted_only_by_the_user(monkeypatch, options, typed, sent):
    monkeypatch.setattr("gateway.cli.delivery.resend._POLL_S", None)
    gateway = resending()
    gateway.run(f"resend --from-folder old {options}", typed)
    assert gateway.sent("resend.from_folder") == [{"folder": "old"} | keys for keys in sent]


def test_resend_of_a_whole_folder_names_no_date_as_its_beginning():
    result = resending(**{"from": 0}).run("resend --from-folder old --yes")
    assert printed(result)[0].endswith("from the beginning to 00:00:09.000Z")


def test_script_is_warned_of_a_risk_but_not_asked():
    result = resending(["duplicates"]).run("resend db --since 2h")
    assert (result.code, result.err.strip()) == (0, "forebay: duplicates")


@pytest.mark.parametrize(
    "options", ["db", "--since 1h", "--from-folder old --correct-times", "db --since 2026-01-31 --until 2026-01-31"]
)
def test_incomplete_or_contradictory_request_is_refused(options):
    assert Scripted().run(f"resend {options}").code == 2


def test_correction_is_described_and_can_be_declined():
    gateway = resending()
    changed = {"source": "meter", "to": 9000, "overwritten": ["kwh"], "left": ["ai1"], "added": [], "has_more": False}
    gateway.answers["resend.preview"] = [changed]
    result = gateway.run("resend db --since 2h --reread meter", "n\n")
    assert "overwrites the rows of kwh; leaves the old rows of ai1" in result.err
    assert (gateway.sent("resend.preview")[0]["reread"], gateway.sent("resend.resend")) == (["meter"], [])


def test_resend_of_one_source_says_so():
    gateway = resending(reread=["meter"], only_topics=["m/#"])
    assert "only the messages of meter would be" in gateway.run("resend db --since 2h --reread meter --dry-run").out
    assert "queued 9 messages of meter for" in gateway.run("resend db --since 2h --reread meter").out


def test_json_asks_nothing_even_at_a_terminal():
    gateway = resending()
    result = gateway.run("resend --from-folder old --json", "y\n")
    assert json.loads(result.out).items() >= RESENT.items()
    assert gateway.sent("resend.from_folder") == [{"folder": "old"}]


def test_gateway_that_tells_neither_risks_nor_holes_still_resends():
    gateway = resending(not_stored=[GAP])
    gateway.answers |= dict.fromkeys(("resend.risks", "resend.preview", "history.show"), RefusedError("too old"))
    assert "no longer stored" in gateway.run("resend db --since 2h").out


@pytest.mark.parametrize("options", ["--correct-times --force", "--reread '*'"])
def test_stopped_resend_continues_with_its_options(options):
    result = resending(error="full", stopped_at=4000).run(f"resend db --since 2h {options}")
    assert printed(result)[1].endswith(f"--until 00000009000 {options}")


def test_dry_run_prints_the_preview_with_the_doubled_readings_and_queues_nothing():
    gateway = resending(["a risk"])
    moved = {"source": "meter", "to": 9000, "overwritten": [], "has_more": False}
    gateway.answers["resend.preview"] = [moved | {key: ["kwh"] for key in ("left", "added", "doubled")}]
    result = gateway.run("resend db --since 2h --reread '*' --dry-run")
    assert "a risk" in result.out and "the readings of kwh will then be in the database twice" in result.out
    assert json.loads(gateway.run("resend db --since 2h --reread '*' --dry-run --json").out)["differences"][0][
        "doubled"
    ] == ["kwh"]
    assert (result.code, gateway.sent("resend.resend")) == (0, [])


def test_dry_run_reports_a_refusal():
    gateway = resending()
    gateway.answers["resend.risks"] = RefusedError("no such destination")
    assert gateway.run("resend bd --since 2h --dry-run").code == 1


def test_preview_says_where_the_old_rows_are():
    gateway = resending()
    moved = {"source": "meter", "to": 9000, "overwritten": [], "has_more": False, "left_under": ["m/SN2"]}
    gateway.answers["resend.preview"] = [moved | {key: ["kwh"] for key in ("left", "added", "doubled")}]
    said = gateway.run("resend db --since 2h --reread '*' --dry-run").out
    assert "leaves the old rows of kwh under m/SN2;" in said and "delete their old rows under m/SN2" in said
