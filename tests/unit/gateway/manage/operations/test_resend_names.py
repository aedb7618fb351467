import pytest

from gateway.common.control import commands
from gateway.common.errors import UsageError
from gateway.manage.operations import resend
from tests.unit.gateway.manage.export_settings import OUTPUT
from tests.unit.gateway.manage.prepared import prepared

UPLINK = '[[uplink]]\nname = "db"\naddresses = ["mqtt://127.0.0.1:1"]\nrules = [{ direction = "out", filter = "#" }]\n'


def test_name_that_a_database_and_a_broker_share_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(resend, "read_stored", lambda gateway: None)
    gateway = prepared(tmp_path, OUTPUT + UPLINK)
    with pytest.raises(UsageError, match="several destinations are called db"):
        resend.resend.function(gateway, "db", "1h")
    assert commands.resend not in gateway.asked
