"""The settings of the Sparkplug bridge reach the core."""

from gateway.common.settings.table import SettingsOrigins, load


def test_the_sparkplug_bridge_is_enabled_by_default_and_can_be_disabled() -> None:
    assert load(SettingsOrigins(), {}).limits().bridge
    assert not load(SettingsOrigins(sets=("bridge.enabled=false",)), {}).limits().bridge


def test_each_bridge_setting_is_passed_to_the_core_limits() -> None:
    sets = ("bridge.elide=true", "bridge.death_timestamp=true", "bridge.command_expiry=5s")
    limits = load(SettingsOrigins(sets=sets), {}).limits()
    assert (limits.bridge_elide, limits.bridge_death_time, limits.command_expiry_ms) == (True, True, 5000)


def test_without_shared_commits_writes_are_deferred_for_a_single_collector_unless_set_explicitly() -> None:
    for text, expected in (("auto", (False, True)), ("true", (True, True)), ("false", (False, False))):
        limits = load(SettingsOrigins(sets=(f"bridge.elide={text}", "store.share_commits=false")), {}).limits()
        assert (limits.bridge_elide, limits.bridge_elide_single) == expected
    assert load(SettingsOrigins(), {}).bridge_elide == "auto"
