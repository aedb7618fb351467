"""Which errors of an uplink are logged."""

from unittest.mock import Mock, call

from gateway.broker.services.uplink.uplink_log import UplinkLog


def test_same_error_is_logged_once_in_each_outage_and_a_lasting_one_is_a_warning():
    log = Mock()
    lines = UplinkLog("u", log)
    for lasting in (False, True):
        lines.error("no", "unknown", lasting)
        lines.error("no", "unknown", lasting)
        lines.connected()
    assert log.mock_calls == [call.noise("uplink u", "uplink u: no"), call.warning("uplink u: no")]
