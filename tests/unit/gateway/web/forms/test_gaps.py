"""The forms that resend a period and acknowledge gaps."""

import pytest

from gateway.common.base.destinations import DEAD_LETTERS, ENGINE, SERVICE
from gateway.common.status.history import OFF, UNUSED
from gateway.manage.operations import history, report, resend
from gateway.web.forms import gaps
from gateway.web.forms.form import Content, Note, Table
from gateway.web.forms.handler import View
from gateway.web.forms.paging import Paging
from gateway.web.render import Pages
from tests.unit.gateway.web.forms.scripted import Site, notes

NOON = 1_769_860_800_000  # 2026-01-31 12:00 UTC
GAP = {"id": "a", "destination": "db", "source": "line/a", "cause": "evicted", "messages": 3, "open": True}
GAP |= {"dead_lettered": False, "from": NOON, "to": NOON + 1000, "event": "e1"}
RESENT = dict.fromkeys(("pending", "own", "commands", "expired", "unnamed", "unlogged", "fills"), 0)
RESENT |= {"from": NOON, "to": NOON + 9000, "messages": 40, "not_stored": [], "stopped_at": None, "gaps": []}


def site_with(*gaps, state="on", destinations=(), **resent):
    return Site(
        (report.report, {"destinations": destinations, "gaps": gaps}),
        (report.acknowledge, 9),
        (history.show, {"state": state, "holes": []}),
        (resend.resend, RESENT | resent),
    )


@pytest.mark.parametrize(
    ("typed", "since", "until"),
    [({}, 123, 5456), ({"since": "2026-01-31T12:00:01Z"}, 1000, 5456), ({"until": "2026-01-31T12:00:07Z"}, 123, 7999)],
)
async def test_linked_times_are_exact_and_typed_ones_cover_their_second(typed, since, until):
    site = site_with()
    await site.open("/resend", typed, to="db", since=f"{NOON + 123}", until=f"{NOON + 5456}")
    switches = {"force": False, "correct_times": False, "reread": None}
    assert site.calls(resend.resend) == [
        {"destination": "db", "since": f"{NOON + since}", "until": f"{NOON + until}", **switches}
    ]


@pytest.mark.parametrize("switch", ["force", "correct_times"])
async def test_risky_switch_is_set_by_the_visitor_and_not_by_a_link(switch):
    site = site_with()
    await site.open("/resend", {switch: "on"}, to="db", force="on", correct_times="on")
    assert [key for key, value in site.calls(resend.resend)[0].items() if value is True] == [switch]


async def test_correction_is_a_choice_and_the_form_says_what_it_does():
    changed = {"source": "meter", "from": 0, "to": NOON, "has_more": True}
    changed |= {"overwritten": ["kwh", "volts"], "left": ["ai1"], "added": [], "doubled": ["ai1"]}
    site = Site(
        (report.report, {"destinations": [{"name": "db", "kind": "session", "ended": False}], "gaps": []}),
        (history.show, {"state": "on", "holes": []}),
        (resend.preview, [changed]),
        (resend.resend, RESENT),
    )
    content = (await site.open("/resend")).content
    assert "The table applies only if you choose today's" in content.notes[-1].text
    (table,) = content.tables
    assert [row[3:] for row in table.rows] == [("kwh, volts and more", "ai1", "none", "ai1")]
    await site.open("/resend", {"to": "db", "reading": "today"})
    assert [call["reread"] for call in site.calls(resend.resend)] == [["*"]]


@pytest.mark.parametrize("state", [OFF, UNUSED])
async def test_resend_needs_a_history(state):
    site = site_with(state=state)
    assert (await site.open("/resend", {"to": "db"})).status == 409
    assert site.calls(resend.resend) == []


async def test_each_present_receiver_is_offered_once():
    rows = [{"name": kind, "kind": kind, "ended": False} for kind in (SERVICE, ENGINE, DEAD_LETTERS, "group", "group")]
    view = await site_with(destinations=[*rows, {"name": "old", "kind": "session", "ended": True}]).open("/resend")
    assert list(dict(view.content.options["to"])) == ["", "group"]


async def test_result_counts_what_was_left_out_and_marks_the_losses():
    view = await site_with(pending=1, own=2, commands=3, expired=4, unnamed=5, unlogged=6).open("/resend", {"to": "db"})
    assert notes(view.content)[1:] == [
        ("Left out: 1 that are still in its queue.", False),
        ("Left out: 2 that may have come from the destination itself.", False),
        ("Left out: 3 that are Sparkplug commands.", False),
        ("Left out: 4 that have passed their message expiry.", True),
        ("Left out: 5 that have Sparkplug values that no stored birth names.", True),
        ("Left out: 6 that were sent at QoS 0, and may not have been kept.", True),
    ]


async def test_stopped_resend_offers_exactly_the_rest():
    view = await site_with(stopped_at=NOON + 4000, error="no room").open("/resend", {"to": "db"})
    assert view.content.notes[-1].link.href == f"/resend?to=db&since={NOON + 4000}&until={NOON + 9000}"


@pytest.mark.parametrize(
    ("cause", "is_open", "asks"), [("table_lost", True, True), ("table_lost", False, False), ("evicted", True, False)]
)
async def test_only_the_open_gap_of_a_lost_table_is_left_to_acknowledge(cause, is_open, asks):
    view = await site_with(GAP | {"cause": cause, "open": is_open}).open("/resend", {"to": "db"})
    assert ("stays open" in view.content.notes[-1].text) == asks


@pytest.mark.parametrize(("seen", "warnings"), [("a", [False, True]), ("a b", [False])])
async def test_only_the_gaps_that_the_visitor_saw_are_acknowledged(seen, warnings):
    site = site_with(GAP, GAP | {"id": "b", "source": "line/b"}, GAP | {"id": "c", "open": False})
    view = await site.open("/report/acknowledge", {"note": "seen", "gaps": seen}, destination="db", source="")
    assert site.calls(report.acknowledge) == [{"destination": "db", "note": "seen", "gaps": seen.split()}]
    assert view.content.notes[0].text.startswith("Gaps acknowledged: 1.")
    assert [note.bad for note in view.content.notes] == warnings


async def test_button_of_a_gap_leaves_other_kinds_in_its_period_open():
    site = site_with(GAP, GAP | {"id": "b", "destination": None, "cause": "seq_gap"})
    assert (await site.open("/report/acknowledge", kind="seq_gap")).texts["gaps"] == "b"


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ({}, "no room."),
        ({"force": "on"}, 'For the rest, tick "Also send to a device" again.'),
        ({"correct_times": "on"}, 'For the rest, tick "Correct the times'),
    ],
)
async def test_stopped_resend_names_the_switches_that_its_link_cannot_set(typed, advice):
    view = await site_with(stopped_at=NOON + 4000, error="no room").open("/resend", {"to": "db"} | typed)
    text = view.content.notes[-1].text
    assert advice in text and text.count("For the rest") == len(typed)


def test_preview_of_a_resend_stands_above_the_button():
    form = gaps.FORMS[0]
    view = View(Content(tables=[Table("What would change", ("Source",), [("meter",)])]), texts={})
    frame = {"title": "", "user": "", "token": "", "was": "", "action": "", "made": None, "warnings": []}
    frame |= {"form": form, "view": view, "sections": {}, "paging": Paging(form.path, {}, "", "")}
    page = Pages().page("form", frame)
    assert page.count("What would change") == 1
    assert page.index("What would change") < page.index(">Resend</button>")


async def test_link_of_a_replacement_resends_only_its_sources_with_todays_tags():
    site = site_with()
    await site.open("/resend", {}, to="db", since=str(NOON), reading="today", reread="meter\nm/SN2/#")
    [call] = site.calls(resend.resend)
    assert (call["destination"], int(call["since"])) == ("db", NOON)
    assert call["reread"] == ["meter", "m/SN2/#"]


def test_warning_stands_above_the_button_that_applies_a_change():
    form = gaps.FORMS[0]
    question = {"lines": [], "effects": [], "not_returned": [], "lasting": [], "digest": "d"}
    frame = {"title": "", "user": "", "token": "", "was": "", "action": "", "made": None, "sections": {}}
    frame |= {"form": form, "view": View(Content(), texts={}, question=question), "warnings": [Note("A neighbour")]}
    page = Pages().page("form", frame | {"paging": Paging(form.path, {}, "", "")})
    assert page.count("A neighbour") == 1 and page.index('bad">A neighbour') < page.index("Yes, apply it")


@pytest.mark.parametrize(("link", "listed"), [({}, 2), ({"since": str(NOON + 1)}, 1), ({"since": str(NOON + 9001)}, 0)])
async def test_preview_has_only_the_periods_that_the_linked_resend_touches(link, listed):
    changed = {"source": "meter", "has_more": False, "overwritten": ["kwh"], "left": [], "added": []}
    site = Site(
        (report.report, {"destinations": [{"name": "db", "kind": "session", "ended": False}], "gaps": []}),
        (history.show, {"state": "on", "holes": []}),
        (resend.preview, [changed | {"from": 0, "to": NOON}, changed | {"from": NOON, "to": NOON + 9000}]),
    )
    content = (await site.open("/resend", **link)).content
    assert sum(len(table.rows) for table in content.tables) == listed
    assert any("Outside the period" in note.text for note in content.notes) == (listed < 2)
