"""Which gateways share commits, and which of their settings keep their meaning."""

import pytest

from gateway.common.settings.table import SettingsOrigins, load


@pytest.mark.parametrize(
    ("given", "shares", "qos0_delay_ms", "paced_ms"),
    [
        ("board=pi-4", True, 900, 0),
        ("board=pi-4 store.share_commits=true", True, 900, 0),
        ("board=pi-4 store.share_commits=false", False, 70, 100),
        ("board=pi-4 store.qos0_delay_ms=70", True, 70, 0),
        ("board=pi-4 store.commit_window_ms=0", False, 70, 100),
        ("board=pi-4 store.paced_interval_ms=50 store.share_commits=true", True, 900, 50),
        ("board=x86", True, 70, 0),
        ("board=none", True, 70, 0),
        ("board=none store.share_commits=true", True, 70, 0),
    ],
)
def test_commits_are_shared_unless_their_timing_is_set(given, shares, qos0_delay_ms, paced_ms):
    settings = load(SettingsOrigins(sets=tuple(given.split())), {})
    limits = settings.limits()
    assert limits.shares_commits == limits.bridge_elide == shares
    assert (limits.qos0_delay_ms, settings.paced_interval_ms()) == (qos0_delay_ms, paced_ms)
