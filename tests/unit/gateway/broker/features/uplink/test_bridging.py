"""Bridge conventions: resending retained messages to a remote broker that lost them, the bridge bit, and the state
topic.
"""

import pytest

from gateway.broker.core.routing.authorize import is_bridge_state
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.common.base.uplink_config import BOTH, IN, OUT, Rule
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode
from gateway.mqtt.packets import Connect, Subscribe
from tests.support.core.core_rig import connect
from tests.support.uplink.scripted_remote import CLOSE, ScriptedRemote
from tests.support.uplink.uplink_rig import dial, gateway, uplink


@pytest.mark.parametrize("present", [False, True])
def test_only_outbound_retained_messages_are_resent_after_session_loss(present: bool) -> None:
    b = gateway(uplink(Rule(OUT, "t/#"), Rule(IN, "t/cmd/#"), Rule(BOTH, "shared/#"), Rule(OUT, "spBv1.0/#")))
    publisher = connect(b, "p")
    for topic in ("t/state", "t/cmd/start", "shared/x", "spBv1.0/g/NCMD/n", "other"):
        publisher.put(topic, b"1", 1, retain=True)
    remote = ScriptedRemote(b, lambda _: None, present=present)
    remote.run(2)
    assert len(remote.got) == 4
    assert remote.peer is not None
    remote.peer.link.close()
    publisher.put("t/queued", b"1", 1, retain=True)
    remote.run(3)
    assert [(p.topic, p.retain) for p in remote.got[4:]] == [(b"t/queued", True), (b"t/state", True)][: 2 - present]


def test_a_retained_poison_message_is_not_resent() -> None:
    b = gateway(uplink(Rule(OUT, "t/#")))
    publisher = connect(b, "p")
    for topic in ("t/bad", *[f"t/{n}" for n in range(9)]):
        publisher.put(topic, b"1", 1, retain=True)
    ScriptedRemote(b, lambda p: CLOSE if p.topic == b"t/bad" else None, present=False).run(60)
    assert b.router.port(DeadLetterPort).count("$uplink/up") == 1


def test_a_subscribe_has_at_most_eight_filters() -> None:
    peer = dial(gateway(uplink(*[Rule(IN, f"in/{n}") for n in range(17)])))
    peer.accept()
    assert [len(p.filters) for p in peer.packets() if isinstance(p, Subscribe)] == [8, 8, 1]


@pytest.mark.parametrize("version", [3, 4])
def test_bridge_bit_does_not_change_the_decoded_protocol_version(version: int) -> None:
    sent = Connect(version, "cell", False, 60)
    sent.bridge = True
    decoder = Decoder(0)
    decoder.feed(encode(sent, version))
    got = decoder.next()
    assert isinstance(got, Connect)
    assert (got.version, got.bridge, decoder.version) == (version, True, version)


def test_only_the_bridge_state_topic_of_the_client_itself_bypasses_the_acl() -> None:
    core, topic = gateway().router.core, b"$SYS/broker/connection/cell/state"
    assert is_bridge_state(core, "cell", topic, b"0", b"")
    assert not is_bridge_state(core, "other", topic, b"0", b"")
    assert not is_bridge_state(core, "cell", topic, b"data", b"")
    assert not is_bridge_state(core, "cell", topic, b"1", b"\x01\x01")
