import pytest

from gateway.manage.operations import replacement, sessions, sources
from gateway.manage.wording.history_text import resend_command, resend_offer
from gateway.web.forms import handler
from tests.unit.gateway.web.forms.scripted import Site, notes

TOTAL = {"name": "total", "topic": "m/SN1/a", "last": "5000", "unit": "kWh"}
RESEND = resend_command("db", "2026-01-31T06:00:10Z", ["meter"])


def site_with_meter(successor="", counters=()):
    meter = {"name": "meter", "input": None, "declaration": "meter", "topics": ["m/SN2/#"]}
    replaced = {"name": "meter", "series": "m/SN1", "notes": [resend_offer("To add them")], "resends": [RESEND]}
    return Site(
        (sources.show, meter),
        (
            replacement.outlook,
            {"topics": ["m/SN2/#"], "successor": successor, "counters": counters, "added": "", "restarted": []},
        ),
        (replacement.replace, replaced | {"counters": counters}),
    )


async def test_replacement_names_the_declared_topic_and_takes_a_stopped_field_from_its_link():
    site = site_with_meter()
    view = await site.open("/sources/replace", name="meter")
    assert notes(view.content) == [("Its present topic is m/SN2/#.", False)]
    await site.open("/sources/replace", {"topic": "m/SN3/#"}, name="meter", former="ai1", new="analog1")
    call = site.calls(replacement.replace)[-1]
    assert (call["topic"], call["fields"]) == ("m/SN3/#", {"ai1": "analog1"})


async def test_replacement_offers_the_new_topic_and_passes_on_the_resend():
    site = site_with_meter("m/SN3/a")
    assert notes((await site.open("/sources/replace", name="meter")).content)[1][0].endswith("enter m/SN3/a")
    view = await site.open("/sources/replace", {"topic": "m/SN3/#"}, name="meter")
    assert notes(view.content) == [("To add them, resend them with the button below.", True)]
    assert view.content.links[0].href == "/resend?to=output%3Adb&since=1769839210000&reading=today&reread=meter"


async def test_replacement_offers_to_continue_a_count_but_does_not_ask_for_it():
    site = site_with_meter(counters=[TOTAL])
    view = await site.open("/sources/replace", {"topic": "m/SN3/#"}, name="meter")
    assert site.calls(replacement.replace)[-1]["counters"] is None
    assert view.content.links[1].href == "/sources/replace?name=meter&counters=total"
    await site.open("/sources/replace", {}, name="meter", counters="total")
    assert site.calls(replacement.replace)[-1]["counters"] == ["total"]


async def test_pruning_takes_hours_and_its_preview_removes_nothing():
    site = Site((sessions.prune, {"removed": [{"client_id": "old", "queued": 0}], "kept": [{}, {}]}))
    await site.open("/sessions/prune", {"preview": "list"})
    view = await site.open("/sessions/prune", {"hours": "2", "pattern": "o*", "discard": "on"})
    assert site.calls(sessions.prune) == [
        {"dry_run": True, "offline_s": 86_400, "pattern": "*", "discard": False},
        {"offline_s": 7200, "pattern": "o*", "discard": True},
    ]
    assert notes(view.content) == [("Sessions removed: 1. Kept for their queued messages: 2.", False)]


@pytest.mark.parametrize(("agreed", "remarks"), [("", 0), ("earlier", 1)])
async def test_preview_that_is_shown_again_says_why(monkeypatch, agreed, remarks):
    jobs = []

    async def preview(form, job, arguments):
        jobs.append(job)
        return {"digest": "later"}

    monkeypatch.setattr(handler, "_consequential", preview)
    posted = {"topic": "m/SN3/#", "was": "{}", "confirmed": agreed}
    view = await site_with_meter().open("/sources/replace", posted, name="meter")
    assert view.question and sum("has changed meanwhile" in line for line in jobs[0].remarks) == remarks


async def test_form_does_not_ask_for_a_counter_before_a_swap_on_the_same_topic():
    view = await site_with_meter(counters=[TOTAL]).open("/sources/replace", name="meter")
    assert "come back after the swap if the topic stays" in view.content.notes[-1].text
    assert not view.texts["counters"]
