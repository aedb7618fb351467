import pytest

from gateway.manage.operations import outputs
from tests.unit.gateway.web.forms.scripted import Site


@pytest.mark.parametrize(
    ("typed", "changes"),
    [
        ({"api_token": "t"}, {"token": "t", "user": None, "password": None}),
        ({"user": "bob"}, {"user": "bob", "token": None}),
        ({"user": ""}, {"user": None, "password": None}),
        ({"password": " spaced "}, {"password": " spaced "}),
    ],
)
async def test_token_and_user_replace_each_other_in_the_test_and_in_the_change(typed, changes):
    saved = {"url": "http://127.0.0.1", "topics": ["a/#"], "database": "plant", "user": "ann", "password": "***"}
    site = Site((outputs.show, {"settings": saved}))
    await site.open("/outputs/edit", typed | {"preview": "test="}, name="db")
    await site.open("/outputs/edit", typed, name="db")
    assert site.calls(outputs.try_) == [{"name": "db", "output": changes}]
    assert site.calls(outputs.set_) == [{"name": "db", "changes": changes}]


async def test_the_layout_is_chosen_only_when_an_output_is_added():
    site = Site((outputs.show, {"settings": {"layout": "fields"}}))
    typed = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "topics": "a/#", "layout": "fields"}
    await site.open("/outputs/add", typed | {"preview": "test="})
    assert site.calls(outputs.try_)[0]["output"]["layout"] == "fields"
    await site.open("/outputs/edit", typed | {"layout": ""}, name="db")
    assert "layout" not in site.calls(outputs.set_)[0]["changes"]


async def test_a_queue_that_has_outgrown_the_confirmed_number_is_not_deleted():
    site = Site((outputs.show, {"url": "postgresql://db", "queued": 72}), (outputs.remove, {}))
    asked_again = await site.open("/outputs/remove", {"discard": "on", "queued": "2"}, name="history")
    assert asked_again.status == 409 and "now has 72" in asked_again.fault.text and not site.calls(outputs.remove)
    await site.open("/outputs/remove", dict(asked_again.texts), name="history")
    assert site.calls(outputs.remove) == [{"name": "history", "discard": True}]
