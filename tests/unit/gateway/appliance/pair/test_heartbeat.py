import hmac
import json
import select

import pytest

from gateway.appliance.pair import heartbeat
from tests.unit.gateway.appliance.pair.samples import ACTIVE, STANDBY, loopback_ends


@pytest.mark.parametrize(
    ("key", "beat", "refusal"),
    [
        (b"key", STANDBY, ""),
        (b"key", STANDBY._replace(volume_id="", volume_bytes=0), ""),
        (b"wrong", STANDBY, "another password"),
        (b"key", STANDBY._replace(volume_id="other"), "data of another pair"),
        (b"key", STANDBY._replace(partition_bytes=80), "right is too small"),
    ],
)
def test_only_a_box_that_fits_is_heard(key, beat, refusal):
    own, other = loopback_ends()
    receiver, sender = heartbeat.Heartbeats(own), heartbeat.Heartbeats(other._replace(key=key))
    with receiver._socket, sender._socket:
        sender.send(beat)
        select.select([receiver._socket], [], [], 30)
        receiver.receive(ACTIVE, 5)
    assert receiver.heard_since(5) == (None if refusal else beat)
    assert refusal in receiver.refusal_since(5)
    assert (receiver.heard_since(6), receiver.refusal_since(6)) == (None, "")


def test_keys_of_a_later_release_are_ignored():
    body = json.dumps({**ACTIVE._asdict(), "later": 1}).encode()
    assert heartbeat.decode(hmac.digest(b"key", body, "sha256") + body, b"key") == ACTIVE
