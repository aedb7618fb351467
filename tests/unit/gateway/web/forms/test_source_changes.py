from gateway.manage.operations import replacement, sessions, sources
from tests.unit.gateway.web.forms.scripted import Site, notes


def site_with_meter(topics=("m/SN1/a", "m/SN2/#"), declaration="meter"):
    meter = {"name": "meter", "input": None, "declaration": declaration, "topics": list(topics)}
    declared = {"name": "meter", "topic": "m/SN2/#", "node": None, "settings": {"series": "m/SN1"}}
    sent = [{"topic": topic, "node": None, "last_seen": at} for at, topic in enumerate(topics) if "#" not in topic]
    return Site(
        (sources.show, meter),
        (sources.list_, {"sources": [declared], "suggestions": sent}),
        (replacement.replace, {"name": "meter", "series": "m/SN1", "notes": ["Run:"], "resends": ["forebay resend"]}),
    )


async def test_replacement_names_the_declared_topic_and_takes_a_stopped_field_from_its_link():
    site = site_with_meter()
    view = await site.open("/sources/replace", name="meter")
    assert notes(view.content) == [("Its present topic is m/SN2/#.", False)]
    await site.open("/sources/replace", {"topic": "m/SN3/#"}, name="meter", former="ai1", new="analog1")
    call = site.calls(replacement.replace)[-1]
    assert (call["topic"], call["fields"]) == ("m/SN3/#", {"ai1": "analog1"})


async def test_replacement_offers_the_new_topic_and_passes_on_the_resend():
    site = site_with_meter(["m/SN1/a", "m/SN2/#", "m/SN3/a"])
    assert notes((await site.open("/sources/replace", name="meter")).content)[1][0].endswith("enter m/SN3/#.")
    view = await site.open("/sources/replace", {"topic": "m/SN3/#"}, name="meter")
    assert notes(view.content) == [("Run:", False), ("forebay resend", False)]


async def test_replacement_names_undeclared_topics_without_a_common_level():
    view = await site_with_meter(["old/rpc", "new/rpc"], None).open("/sources/replace", name="meter")
    (present, _), (offer, _) = notes(view.content)
    assert "old/rpc" in present and offer.endswith("enter new/rpc.")


async def test_pruning_takes_hours_and_its_preview_removes_nothing():
    site = Site((sessions.prune, {"removed": [{"client_id": "old", "queued": 0}], "kept": [{}, {}]}))
    await site.open("/sessions/prune", {"preview": "list"})
    view = await site.open("/sessions/prune", {"hours": "2", "pattern": "o*", "discard": "on"})
    assert site.calls(sessions.prune) == [
        {"dry_run": True, "offline_s": 86_400, "pattern": "*", "discard": False},
        {"offline_s": 7200, "pattern": "o*", "discard": True},
    ]
    assert notes(view.content) == [("Sessions removed: 1. Kept for their queued messages: 2.", False)]
