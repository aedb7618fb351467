"""Topic mapping at the remote end of an uplink."""

from gateway.broker.features.uplink import peer
from gateway.broker.features.uplink.peer import Remote
from gateway.common.base.uplink_config import BOTH, IN, OUT, Rule
from tests.support.uplink.uplink_rig import login


def made(*rules: Rule) -> Remote:
    return Remote(login(), list(rules), "g1", 8)


def test_topics_are_mapped_between_local_and_remote_names() -> None:
    r = made(Rule(OUT, "a/#", "x/", "y/"), Rule(BOTH, "b", "", "z/"), Rule(IN, "c/+"))
    for _ in range(2):
        assert r.remote_topic(b"x/a/1") == b"y/a/1"
        assert r.remote_topic(b"b") == b"z/b"
        assert r.remote_topic(b"c/1") == b""
    assert r.local_topic("z/b") == "b"
    assert r.local_topic("c/1") == "c/1"
    assert r.local_topic("y/a/1") == ""


def test_mapped_topic_never_exceeds_the_maximum_topic_length() -> None:
    r = made(Rule(OUT, "#", "", "p" * 10))
    assert r.remote_topic(b"t" * 65_525) == b"p" * 10 + b"t" * 65_525
    assert r.remote_topic(b"t" * 65_526) == b""
    r = made(Rule(IN, "#", "p" * 10, ""))
    assert r.local_topic("t" * 65_525) == "p" * 10 + "t" * 65_525
    assert r.local_topic("t" * 65_526) == ""


def test_topic_cache_is_bounded() -> None:
    r = made(Rule(OUT, "#", "", "p/"))
    for n in range(peer.NAMES_MAX + 5):
        assert r.remote_topic(b"%d" % n) == b"p/%d" % n
    assert len(r._remote_topics) == 5
    r.remote_topic(b"x" * 257)
    assert len(r._remote_topics) == 5


def test_length_of_a_local_topic_is_counted_in_bytes():
    assert made(Rule(IN, "#", "p/", "")).local_topic("ä" * 32_767) == ""


def test_local_topic_that_equals_an_earlier_remote_topic_gets_the_prefix_too():
    remote = made(Rule(OUT, "#", "", "site/"))
    assert [remote.remote_topic(topic) for topic in (b"a", b"site/a")] == [b"site/a", b"site/site/a"]
