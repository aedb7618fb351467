from gateway.broker.features.uplink.audience import CACHED_TOPICS_MAX, TOPICS_MAX, Audiences
from gateway.common.base.uplink_config import OUT, Rule


def test_rule_with_ever_new_topics_is_judged_by_its_last_answer():
    audiences = Audiences()
    audiences.use([Rule(OUT, "#")])
    topics = [b"part/%d" % number for number in range(CACHED_TOPICS_MAX + 1)]
    assert sum(audiences.of(topic).learn(topic, True) for topic in topics) == TOPICS_MAX
    assert len(audiences._by_topic) == 1
    audience = audiences.of(b"part/next")
    assert audience.expects(b"part/next")
    audience.learn(b"part/last", False)
    assert not audience.expects(b"part/next")
