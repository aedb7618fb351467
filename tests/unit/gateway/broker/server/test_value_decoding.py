"""A defect in the interpreter blocks no queue."""

from unittest.mock import Mock, create_autospec

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.server import value_decoding
from gateway.broker.server.value_decoding import install_decoder
from gateway.broker.services.nodes import interpreter


def test_defect_is_logged_and_its_message_refused_without_waiting(monkeypatch):
    monkeypatch.setattr(value_decoding, "Interpreter", Mock(side_effect=KeyError))
    failing = create_autospec(interpreter.awaits_birth, side_effect=KeyError)
    monkeypatch.setattr(value_decoding, "awaits_birth", failing)
    context, message = Mock(), object()
    install_decoder(context)
    decode, excerpt, awaits_birth = context.turn.router.port(BridgePort).set_decoder.call_args.args
    assert (decode(message).fault, excerpt(message), awaits_birth(message, 0)) == (
        "internal error: KeyError",
        b"",
        False,
    )
    assert context.log.defect.call_count == 3
