import pytest
from hypothesis import given
from hypothesis import strategies as st

from sparkplug.topic import MessageType, NodeId, StateTopic, Topic, TopicError, build, build_state, check_id, parse

NODE = NodeId("plant", "press 1")
ids = st.text(st.characters(exclude_characters="+/#\0", exclude_categories=["Cs"]), min_size=1, max_size=20)


@pytest.mark.parametrize("type", list(MessageType))
def test_only_device_message_types_have_a_device_id_in_the_topic(type: MessageType) -> None:
    with_device, without = f"spBv1.0/plant/{type}/press 1/d1", f"spBv1.0/plant/{type}/press 1"
    good, bad = (with_device, without) if type.startswith("D") else (without, with_device)
    device = "d1" if type.startswith("D") else None
    assert parse(good) == Topic(type, NODE, device)
    assert build(type, NODE, device) == good == str(parse(good))
    with pytest.raises(TopicError, match="device id"):
        parse(bad)
    with pytest.raises(TopicError, match="device id"):
        build(type, NODE, None if device else "d1")


@given(ids, ids, ids)
def test_topic_round_trip(group: str, node: str, device: str) -> None:
    topic = build(MessageType.DDATA, NodeId(group, node), device)
    assert parse(topic) == Topic(MessageType.DDATA, NodeId(group, node), device)


def test_current_and_legacy_state_topics_are_parsed_and_built() -> None:
    assert parse("spBv1.0/STATE/scada") == StateTopic("scada")
    assert parse("STATE/scada") == StateTopic("scada", legacy=True)
    assert build_state("scada") == "spBv1.0/STATE/scada"
    assert build_state("scada", legacy=True) == "STATE/scada"


@pytest.mark.parametrize(
    ("topic", "reason"),
    [
        ("", "namespace"),
        ("spAv1.0/g/NDATA/e", "namespace"),
        ("spbv1.0/g/NDATA/e", "namespace"),
        ("STATE/a/b", "namespace"),
        ("STATE/", "host id is empty"),
        ("spBv1.0", "levels"),
        ("spBv1.0/g/NDATA", "levels"),
        ("spBv1.0/g/DDATA/e/d/x", "levels"),
        ("spBv1.0/g/STATE/e", "unknown message type 'STATE'"),  # as one wrapper library has it
        ("spBv1.0/g/ndata/e", "unknown message type"),
        ("spBv1.0//NDATA/e", "group id is empty"),
        ("spBv1.0/g/NDATA/", "edge node id is empty"),
        ("spBv1.0/g/DDATA/e/", "device id is empty"),
        ("spBv1.0/g+/NDATA/e", "group id 'g\\+' contains '\\+'"),
        ("spBv1.0/g/NDATA/e#", "contains '#'"),
        ("spBv1.0/STATE/a\0", "host id"),
    ],
)
def test_invalid_topic_is_refused_with_the_reason(topic: str, reason: str) -> None:
    with pytest.raises(TopicError, match=reason):
        parse(topic)


def test_group_id_may_be_the_word_state() -> None:
    assert parse("spBv1.0/STATE/NDATA/e") == Topic(MessageType.NDATA, NodeId("STATE", "e"))


@pytest.mark.parametrize("value", ["", "a/b", "a+", "#", "a\0", "\ud800", "ä" * 32768])
def test_invalid_ids_are_refused(value: str) -> None:
    with pytest.raises(TopicError, match=r"^node id"):
        check_id("node id", value)


def test_topic_over_the_length_limit_is_refused() -> None:
    with pytest.raises(TopicError, match="65550 bytes"):
        build(MessageType.NDATA, NodeId("g" * 32768, "e" * 32767))
    with pytest.raises(TopicError, match="topic has"):
        build_state("h" * 65530)
