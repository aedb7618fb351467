"""The topics of an input's tags: who gets them, and what they store."""

import pytest

from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.features.stream_port import StreamPort
from gateway.common.base.acl import READ, Permissions, Rule
from tests.support.core.core_rig import broker, connect, core_of, session_of

INPUT, TAG = "inputs/oven", "plant/oven/Heat"


def subscribed(filters, is_persistent=True):
    b = broker(tag_topics={TAG: INPUT})
    b.router.port(StreamPort).publish_latest(TAG, b"1", b.now)
    client = connect(b, "reader", clean=True, expiry=1000 if is_persistent else 0)
    for filter in filters:
        client.subscribe(filter, qos=1)
    return b


def is_taken(b, topic):
    route = route_of(core_of(b), topic)
    return bool(route.targets or route.groups)


@pytest.mark.parametrize(
    ("filters", "is_persistent", "gets_tags"),
    [
        (["plant/#"], True, True),
        (["#"], True, False),
        (["inputs/+", "plant/oven/+"], True, False),
        (["#"], False, True),
    ],
)
def test_a_queue_that_takes_both_forms_gets_only_the_inputs_own(filters, is_persistent, gets_tags):
    b = subscribed(filters, is_persistent)
    assert session_of(b, "reader").routed_count == gets_tags  # the retained value
    assert is_taken(b, TAG) == gets_tags and is_taken(b, "plant/oven/other")


def test_a_shared_subscription_to_both_forms_gets_only_the_inputs_own():
    assert not is_taken(subscribed(["$share/g/#"]), TAG) and is_taken(subscribed(["$share/g/plant/#"]), TAG)


@pytest.mark.parametrize(
    ("subscription", "rules", "gets_tags"),
    [
        ("plant/#", [Rule(True, READ, "plant/#")], True),
        ("#", [Rule(True, READ, "#"), Rule(False, READ, INPUT)], True),
        ("plant/#", [Rule(True, READ, "#"), Rule(False, READ, TAG)], False),
    ],
)
def test_the_acl_judges_a_tags_topic_by_its_own_name(subscription, rules, gets_tags):
    b = subscribed([subscription])
    session_of(b, "reader").permissions = Permissions("", "reader", rules)
    core_of(b).subscriptions.generation += 1
    assert is_taken(b, TAG) == gets_tags


def test_no_client_can_publish_there_and_the_retained_value_is_never_written():
    b = subscribed([])
    assert route_of(core_of(b), TAG).is_blocked and core_of(b).retained.get(TAG).payload == b"1"
    b.pump()
    b.crash()
    assert core_of(b).retained.get(TAG) is None


def test_beyond_the_limit_of_retained_messages_no_old_value_stays():
    b = subscribed([])
    b.limits.retained_bytes_max = 2000
    b.router.port(StreamPort).publish_latest(TAG, b"2" * 5000, b.now)
    assert core_of(b).retained.get(TAG) is None
