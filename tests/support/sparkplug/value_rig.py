"""Give a broker in memory the full Sparkplug decoder, as the server does."""

from types import SimpleNamespace

from gateway.broker.core.model.recent_births import RecentBirths
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.server.value_decoding import install_decoder
from gateway.broker.services.base import Context
from gateway.broker.services.decoded.decoder import Decoder


def _raise(where, error):
    raise error


def install(broker, **requests):
    """Call it again after a crash."""
    install_decoder(Context(SimpleNamespace(router=broker.router), SimpleNamespace(defect=_raise), **requests))


class StreamDecoder:
    """Makes the decoded topics of records without a broker, from the births among them."""

    def __init__(self, shape):
        self._decoder, self._births = Decoder(shape), RecentBirths(10**8)

    def decode(self, record):
        message = Unnamed(record.topic, record.payload)
        message.received, message.late = record.received, record.late
        self._births.follow(message).offset = record.offset
        return self._decoder.decode(message)
