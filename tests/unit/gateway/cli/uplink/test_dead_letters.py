"""The dead letters of an uplink are in two queues."""

import json

import pytest

from gateway.cli.uplink.dead_letters import dead_queue_of, queues_of_uplink
from gateway.common.errors import NoBrokerError
from gateway.manage.operation import Download
from tests.unit.gateway.cli.scripted import Scripted, printed

OWN, SPARKPLUG = map(dead_queue_of, queues_of_uplink("cloud"))


@pytest.mark.parametrize(("own", "used"), [(1, [OWN, SPARKPLUG]), (0, [SPARKPLUG]), (1, [OWN])])
def test_replay_takes_each_queue_that_is_in_use(own, used):
    gateway = Scripted(
        {
            "sessions.list": [{"client_id": queue} for queue in used],
            "uplinks.list": [{"name": "other", "dead_letters": 0}, {"name": "cloud", "dead_letters": own}],
            "queues.requeue": 1,
        }
    )
    assert gateway.run("uplink replay cloud --position 4").out.startswith(f"cloud: {len(used)} refused messages")
    assert gateway.sent("queues.requeue") == [{"client_id": queue, "positions": [4]} for queue in used]


@pytest.mark.parametrize("count", [1, 2])
def test_stopped_gateway_lists_both_queues_up_to_the_count(count):
    row = {"position": 4, "topic": "t", "bytes": 9, "properties": {"user_properties": [["uplink-refused", "0x87"]]}}
    gateway = Scripted(
        {"sessions.list": NoBrokerError("off"), "queues.export": Download("", [json.dumps(row).encode()])}
    )
    lines = printed(gateway.run(f"uplink dead-letters cloud -n {count}"))[1:]
    assert [line.lower() for line in lines] == ["4|t|9 b|not authorized (0x87)"] * count
