import pytest

from gateway.manage.operations import uplinks
from tests.unit.gateway.web.forms.scripted import Site
from tests.unit.gateway.web.reports import uplink

RULE = {"direction": "both", "filter": "a/#", "qos": 2}
SAVED = {"addresses": ["mqtt://127.0.0.1"], "rules": [RULE], "user": "ann", "password": "***"}


@pytest.mark.parametrize(
    ("typed", "changes"),
    [
        ({"in": ""}, {"rules": [RULE | {"direction": "out"}]}),
        ({"out": ""}, {"rules": [RULE | {"direction": "in"}]}),
        ({"in": "a/#\nb\nb"}, {"rules": [RULE, {"direction": "in", "filter": "b", "qos": 2}]}),
        ({"in": "", "out": "", "sparkplug": "on"}, {"rules": None, "sparkplug": {"commands": False}}),
        ({"sparkplug": "on", "sparkplug.commands": "on"}, {"sparkplug": {"commands": True}}),
        ({"live_first": "on"}, {"rules": [RULE | {"live_first": True}]}),
        ({"catch_up": "full_speed"}, {"catch_up": "full_speed"}),
        ({"user": ""}, {"user": None, "password": None}),
        ({"user": "bob", "password": "new"}, {"user": "bob", "password": "new"}),
        ({"payloads": "values"}, {"values": True, "timestamp": None}),
        ({"payloads": "property"}, {"values": None, "timestamp": "property"}),
    ],
)
async def test_edited_fields_become_keys(typed, changes):
    site = Site((uplinks.show, SAVED))
    await site.open("/uplinks/edit", typed, name="cloud")
    assert site.calls(uplinks.set_) == [{"name": "cloud", "uplink": changes, "discard": False}]


@pytest.mark.parametrize(
    ("more", "lost"), [({}, 12), ({"sparkplug": {"backlog": 100}}, 112), ({"orphaned_messages": 7}, 7)]
)
async def test_removal_counts_every_unsent_message(more, lost):
    view = await Site((uplinks.list_, [uplink(name="hq", inflight=9), uplink(**more)])).open(
        "/uplinks/remove", name="cloud"
    )
    assert view.content.notes[0].text.startswith(f"{lost} queued messages have not been sent")
