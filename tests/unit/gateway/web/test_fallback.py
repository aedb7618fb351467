import asyncio
from unittest.mock import Mock

import pytest

from gateway.common.util.log import Log
from gateway.web import fallback


@pytest.mark.parametrize(
    ("unavailable", "trial", "tls", "is_needed"),
    [(2, "", Mock(), True), (1, "", Mock(), False), (2, "id", Mock(), False), (2, "", None, False)],
)
async def test_earlier_address_is_served_only_while_no_configured_one_can_be(
    monkeypatch, virtual_clock, unavailable, trial, tls, is_needed
):
    served = []

    async def serve(host, port, context):
        served.append(port)
        try:
            await asyncio.Future()
        finally:
            served.remove(port)

    wanted = [("127.0.0.2", 9443), ("127.0.0.3", 9443)]
    settings = Mock(http_listen_tls=wanted, http_confirm_within=0.4)
    serving, faults = Mock(https_open=asyncio.Event(), serve=serve, context=tls), []
    monkeypatch.setattr(fallback, "LOOK_S", 0.1)
    monkeypatch.setattr(fallback, "load", lambda _: settings)
    monkeypatch.setattr(fallback, "settings_faults", Mock(note_management=faults.append))
    monkeypatch.setattr(fallback, "start_check", Mock(unavailable=lambda *_: [Mock(text="absent")] * unavailable))
    monkeypatch.setattr(fallback, "listener_trial", Mock(pending=lambda _: trial))
    monkeypatch.setattr(fallback, "served_https", Mock(fallback=lambda _: [("127.0.0.1", 8443)]))
    task = asyncio.create_task(fallback.Fallback(settings, serving, Mock(spec=Log), pytest.fail).run())
    await asyncio.sleep(0.1)
    assert served == [], "DHCP may still bring the address"
    await asyncio.sleep(0.7)
    assert (served, bool(faults[-1])) == ([8443] if is_needed else [], is_needed)
    serving.https_open.set()
    await task
    assert served == faults[-1] == []
    fallback.served_https.record.assert_called_once_with(settings.sources.config, wanted)
