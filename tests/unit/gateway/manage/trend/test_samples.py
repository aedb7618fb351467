"""The samples of a Sparkplug tag."""

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.history.stored_message import StoredMessage
from gateway.common.base.value_options import DEFAULTS
from gateway.manage.trend.samples import TagReader, TrendSample
from gateway.values.model import BAD, GOOD
from tests.support.history_files import BIRTH, DATA_TOPIC, T0
from tests.support.sparkplug import spb_bytes as spb


def test_tag_is_named_by_its_birth_and_ends_with_its_own_node():
    reader, samples = TagReader("force", lambda topic, place: Rules(DEFAULTS, None)), []
    births = [KnownBirth(BIRTH.topic, Birth(0, T0, BIRTH.payload), False)]
    sent = [(DATA_TOPIC, spb.data(1, 7, T0)), ("spBv1.0/STATE/h", b"{}"), ("a", b"")]
    sent += [(f"spBv1.0/g/NDEATH/{node}", spb.ndeath(0, T0)) for node in ("oven", "press")]
    for offset, (topic, payload) in enumerate(sent, 1):
        message = Message(topic.encode(), payload, 1, False)
        message.offset, message.ingested_utc = offset, T0 + offset
        samples += reader.samples_in(StoredMessage(message, T0 + offset, "synchronised", births, [], []))
    assert (samples, reader.unread) == (
        [TrendSample(T0, 7, GOOD, "", "g/press"), TrendSample(T0 + 5, None, BAD, "", "g/press")],
        0,
    )
