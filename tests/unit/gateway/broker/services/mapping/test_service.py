"""What the mappings know of inputs, and their commands."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context
from gateway.broker.services.mapping import service
from gateway.broker.services.mapping.service import Mappings
from gateway.common.settings.table import Settings
from gateway.common.status.inputs import DISCONNECTED
from gateway.common.util.log import Log


def test_device_is_kept_alive_only_by_its_own_input(monkeypatch):
    made = Mock()
    monkeypatch.setattr(service, "MappingReader", lambda *_: made)
    states = [{"name": "a", "state": "connected"}, {"name": "b", "state": DISCONNECTED}]
    settings = Mock(input=[SimpleNamespace(name=name, topic=f"plc/{name}", tags="xyz") for name in "ab"])
    Mappings(Context(Mock(), Mock(spec=Log), service_status=lambda _: states), settings).configure(settings)
    assert [made.mapper.is_input_up(f"plc/{name}") for name in "abc"] == [True, False, False]
    assert made.mapper.input_tags == {"plc/a": 3, "plc/b": 3}
    assert made.mapper.source_options is settings.source_options


@pytest.mark.parametrize("age", [None, -1, "1h"])
def test_invalid_age_forgets_nothing(age):
    with pytest.raises(CommandError, match="older_than_ms"):
        Mappings(Context(Mock(), Mock(spec=Log)), Settings()).command("forget_metrics", {"older_than_ms": age})
