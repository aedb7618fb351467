from gateway.manage.operations import collectors, sessions, users
from tests.unit.gateway.web.forms.scripted import Site


async def test_new_device_replaces_no_account_and_keeps_a_typed_password():
    site = Site()
    for password in ("", "typed"):
        await site.open("/devices/add", {"name": "plc", "password": password})
    device = {"name": "plc", "role": "device", "new": True}
    assert site.calls(users.add) == [device | {"generate": True}, device | {"generate": False, "password": "typed"}]


async def test_removing_a_person_offers_no_queue_to_delete():
    site = Site(
        (users.list_, [{"user": "ann", "role": "operator"}]),
        (users.machines, []),
        (collectors.list_, []),
        (sessions.list_, []),
    )
    assert (await site.open("/users/remove", name="ann")).content.without == ["end_sessions"]
