"""The room for recent messages is used again."""

from gateway.values.recent import Message, Recent


def test_replaced_and_forgotten_messages_free_their_bytes():
    recent, payload = Recent(), bytes(15_000)
    for _ in range(80):
        for arrived in range(6):
            recent.add("t", Message(payload, arrived, True))
        assert ([message.arrived for message in recent.of("t")], len(recent.before("t"))) == ([4, 5], 2)
        recent.forget("t")
