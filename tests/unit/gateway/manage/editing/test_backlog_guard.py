"""Which changes of the settings would delete queued messages."""

import pytest

from gateway.common.base.destinations import replay_id
from gateway.manage.editing.backlog_guard import deletions
from tests.unit.gateway.manage.prepared import prepared, session, uplink_table

MIB = 1 << 20
APPLICATION = '\n[[client_type]]\nusername = "mes"\ntype = "application"\n'
DEVICE = "mqtt.persistent-session.device.persisted-messages"


@pytest.mark.parametrize(
    ("old", "new", "deleted"),
    [
        ("", 'application_log.max_bytes = "2MiB"' + APPLICATION, "deletes 3.0 MiB of the 7 messages queued for mes-1"),
        (APPLICATION, APPLICATION + 'max_bytes = "4MiB"', "deletes 1.0 MiB"),
        (APPLICATION, APPLICATION + 'max_bytes = "5MiB"', ""),
        (APPLICATION, 'application_log.max_age = "1h"' + APPLICATION, "age of 1 h 0 min"),
        (APPLICATION, APPLICATION + 'max_age = "1h"', "age of 1 h 0 min"),
        (APPLICATION, APPLICATION + 'max_age = "3h"', ""),
        (APPLICATION + 'max_age = "1m"', APPLICATION + 'max_age = "1h"', ""),
        ("", f"{DEVICE}.limit = 2", "deletes 5 of the 7 messages queued for mes-1"),
        ("", f"{DEVICE}.limit = 7", ""),
        (f"{DEVICE}.limit = 2", f"{DEVICE}.limit = 3", ""),
        ("", f'{DEVICE}.ttl = "1h"', "age of 1 h 0 min"),
        ("", f'{DEVICE}.ttl = "3h"', ""),
        (APPLICATION, f"{DEVICE}.limit = 2" + APPLICATION, ""),
        (f"{DEVICE}.limit = 2" + APPLICATION, f"{DEVICE}.limit = 2", "deletes 5 of the 7"),
        (uplink_table(), uplink_table('max_age = "1h"'), "queued for $uplink/hq"),
        (
            uplink_table('max_bytes = "2MiB"\nwhen_full = "drop_newest"'),
            uplink_table('max_bytes = "2MiB"'),
            "deletes 3.0 MiB",
        ),
    ],
)
def test_only_a_new_limit_below_a_persistent_backlog_deletes(tmp_path, old, new, deleted):
    queue = {"user": "mes", "queue_messages": 7, "queue_bytes": 5 * MIB, "oldest_ms": 7_200_000}
    sessions = [session("mes-1", **queue), session("$uplink/hq", **queue), session("clean", persistent=False, **queue)]
    before = prepared(tmp_path, old).settings
    gateway = prepared(tmp_path, new, sessions=sessions)
    found = deletions(gateway, before, gateway.settings)
    assert [deleted in line for line in found] == ([True] if deleted else []), found


@pytest.mark.parametrize("limit", ['max_age = "1h"', 'max_bytes = "2MiB"\nwhen_full = "drop_newest"'])
def test_a_lower_limit_of_an_uplink_deletes_from_its_sparkplug_replay(tmp_path, limit):
    replay = session(replay_id("hq"), queue_messages=7, queue_bytes=5 * MIB, oldest_ms=7_200_000)
    before = prepared(tmp_path, uplink_table()).settings
    gateway = prepared(tmp_path, uplink_table(limit), sessions=[replay])
    [found] = deletions(gateway, before, gateway.settings)
    assert found.endswith(f"the 7 messages queued for {replay_id('hq')}")
