from collections import defaultdict

import pytest

from gateway.manage.operations import broker, config
from tests.unit.gateway.web.forms.scripted import Site


async def test_pasted_addresses_are_saved_and_only_active_settings_are_tested(monkeypatch):
    monkeypatch.setattr("gateway.web.forms.notifications.channels_of", dict)
    running = defaultdict(lambda: '""', {"alarms.smtp_password": '"***"'})
    site = Site((config.running, running), (broker.alarms, {}), (config.change, {"fault": "no CA"}))
    typed = {"alarms.email_to": "Shift lead <a@plant.example>; b@plant.example", "alarms.smtp_password": ""}
    await site.open("/notifications", typed | {"preview": "test="})
    await site.open("/notifications", typed)
    assert site.calls(config.change) == [{"set": {"alarms.email_to": ["a@plant.example", "b@plant.example"]}}]
    assert site.calls(broker.test_alarm) == []


def site_with_password(monkeypatch):
    monkeypatch.setattr("gateway.web.forms.notifications.channels_of", dict)
    running = defaultdict(lambda: '""', {"alarms.smtp_password": '"***"'})
    return Site((config.running, running), (broker.alarms, {}), (config.change, {"fault": "no CA"}))


@pytest.mark.parametrize(
    "typed", ["a@x.example, lead.x.example, b@x.example", "a@x.example lead", "lead; B <b@x.example>", "B <lead>", ";"]
)
async def test_a_recipient_that_is_no_address_is_an_error_and_is_not_dropped(monkeypatch, typed):
    site = site_with_password(monkeypatch)
    view = await site.open("/notifications", {"alarms.email_to": typed})
    assert (view.status, view.fault.field) == (422, "alarms.email_to") and not site.calls(config.change)


async def test_every_address_of_a_pasted_list_is_saved(monkeypatch):
    site = site_with_password(monkeypatch)
    await site.open(
        "/notifications", {"alarms.email_to": 'a@x.example "Doe, Jo" <b@x.example> c@x.example D<d@x.example>'}
    )
    assert site.calls(config.change) == [{"set": {"alarms.email_to": [f"{name}@x.example" for name in "abcd"]}}]


async def test_the_mail_password_can_be_removed(monkeypatch):
    site = site_with_password(monkeypatch)
    await site.open("/notifications", {"forget_password": "on"})
    assert site.calls(config.change) == [{"set": {"alarms.smtp_password": None}}]
