"""What the decoded topics leave behind when their settings change."""

from unittest.mock import Mock, call

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.decoded import service as module
from gateway.broker.services.decoded.publisher import POSITION_KEY, PREFIX_KEY
from gateway.broker.services.decoded.service import DecodedTopics
from gateway.common.settings.table import Settings


@pytest.mark.parametrize(
    ("change", "held", "is_cleared"),
    [
        ({}, False, False),
        ({"decoded_prefix": "new"}, False, True),
        ({"decoded_retain": False}, False, True),
        ({"bridge_enabled": False}, False, True),
        ({"decoded_enabled": False}, True, False),
        ({}, True, False),
    ],
)
def test_retained_values_that_are_no_longer_updated_are_cleared_once(monkeypatch, change, held, is_cleared):
    monkeypatch.setattr(module, "Decoding", Mock())
    context = Mock(rows={PREFIX_KEY: b"uns"}, held=held)
    settings = Settings(**{"decoded_enabled": True, "decoded_retain": True} | change)
    service = DecodedTopics(context, settings)
    for _ in range(2):
        service.configure(settings)
    assert context.turn.router.port(StreamPort).clear_retained.mock_calls == [call("uns/#")] * is_cleared
    assert module.Decoding().start.called == (settings.bridge_enabled and not held)


def test_decoding_continues_where_the_last_run_or_the_last_switch_has_left_it(monkeypatch):
    monkeypatch.setattr(module, "Decoding", Mock(return_value=Mock(finish=lambda: 9)))
    service = DecodedTopics(Mock(rows={POSITION_KEY: b"5"}), Settings())
    for enabled in (True, True, False, True):
        service.configure(Settings(decoded_enabled=enabled))
    assert [made.args[2] for made in module.Decoding.call_args_list] == [(5, {}), 9]
