"""What a reload does to bans and to connected clients."""

from unittest.mock import Mock

import pytest

from gateway.broker.server.access_control import AccessControl
from gateway.common.base.destinations import OUTPUT_PREFIX
from gateway.common.base.identity import CERTIFICATE, PASSWORD
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log


@pytest.fixture
async def rig(tmp_path):
    access, turn, settings = (
        AccessControl(Mock(spec=Log)),
        Mock(now=lambda: 7),
        Settings(
            data_dir=tmp_path, flapping_detect_enable=True, flapping_detect_max_count=1, auth_failures_per_minute=1
        ),
    )
    turn.router.clients.return_value = []
    access.read(settings)
    access.open(turn, settings)
    yield access, turn.router, settings
    access.close()


@pytest.mark.parametrize(
    ("change", "is_banned", "is_throttled"),
    [
        ({}, True, True),
        ({"flapping_detect_enable": False}, False, True),
        ({"flapping_detect_max_count": 9}, False, True),
        ({"auth_failures_per_minute": 9}, True, False),
    ],
)
async def test_reload_forgives_only_if_the_rule_has_changed(rig, change, is_banned, is_throttled):
    access, _, settings = rig
    admission = access._admission
    for _ in range(2):
        admission.flapping.came("plc", "host:1", 0)
    admission.failures.spend("host", "ann", 0)
    assert access.bans(0)["flapping"][0]["left_s"] == settings.flapping_detect_ban_time // 1000
    for name, value in change.items():
        setattr(settings, name, value)
    access.apply(settings, {})
    assert (access.lift("plc", 0), admission.failures.is_spent("host", "ann", 0)) == (is_banned, is_throttled)


@pytest.mark.parametrize(
    ("user", "method", "is_uplink", "is_closed"),
    [
        ("ann", PASSWORD, False, True),
        ("ann", CERTIFICATE, False, False),
        ("ann", PASSWORD, True, False),
        (USER_PREFIX + "a", PASSWORD, False, False),
        (OUTPUT_PREFIX + "a", PASSWORD, False, False),
    ],
)
async def test_deleted_password_file_disconnects_only_its_users(rig, user, method, is_uplink, is_closed):
    access, router, settings = rig
    client = Mock(closing=False, peer="127.0.0.1:1", auth_method=method)
    client.session.user, client.policy.connects_out = user, is_uplink
    router.clients.return_value = [client]
    access.apply_users(settings)
    assert router.disconnect.called == is_closed
