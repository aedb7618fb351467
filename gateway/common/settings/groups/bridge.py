"""The settings of the Sparkplug bridge (docs/reference/sparkplug.md)."""

from typing import Final, final

from gateway.common.settings.effects import Effect, is_switched_off
from gateway.common.settings.entry import core_setting, group, setting
from gateway.common.settings.kinds import Boolean, Duration, Integer, String, quoted
from sparkplug.topic import build_state, check_id

AUTO: Final = "auto"


@final
class AutoBoolean:
    allowed = f'true, false or "{AUTO}"'

    def parse(self, value: object) -> bool | str:
        return AUTO if isinstance(value, str) and value.lower() == AUTO else Boolean().parse(value)

    def from_text(self, text: str) -> object:
        return Boolean().from_text(text)

    def show(self, value: object) -> str:
        return quoted(AUTO) if value == AUTO else Boolean().show(value)


TOPIC_LEVEL: Final = String(  # empty = none
    "one level of a topic, without + # and /", lambda text: not text or (text.isprintable() and check_id("", text))
)


def state_topics(host_id: str) -> list[str]:
    """Return a host's STATE topics for Sparkplug 3.0 and 2.2, or none without an id."""
    return [build_state(host_id), build_state(host_id, legacy=True)] if host_id else []


@group("Sparkplug bridge")
class BridgeSettings:
    bridge_enabled: bool = core_setting(
        "bridge.enabled",
        Boolean(),
        "bridge",
        "Store Sparkplug messages on disk and deliver them to persistent sessions at QoS 1, whatever their publish "
        "QoS.",
        effect=Effect("Sparkplug messages are no longer tracked or decoded.", is_switched_off),
    )
    bridge_elide: bool | str = setting(
        "bridge.elide",
        AutoBoolean(),
        AUTO,
        "Send Sparkplug messages of QoS 0 to collectors before they are on disk, and skip the write if they are "
        'acknowledged in time. "auto" = with store.share_commits, or for a single collector. A crash can then leave '
        "one collector without a message that another has received.",
    )
    bridge_death_timestamp: bool = core_setting(
        "bridge.death_timestamp",
        Boolean(),
        "bridge_death_time",
        "Replace the timestamp of an NDEATH will with the time of its publication (UTC).",
    )
    bridge_command_expiry: int = core_setting(
        "bridge.command_expiry",
        Duration(0, 86400, ms=True),
        "command_expiry_ms",
        "Age at which an NCMD or DCMD is dropped, in any queue and on uplinks; 0 = same as other messages.",
    )
    bridge_repeat_births: bool = core_setting(
        "bridge.repeat_births",
        Boolean(),
        "repeat_births",
        "On each connection of a persistent session, send the births that define its data before that data.",
    )
    bridge_reorder_timeout: int = setting(
        "bridge.reorder_timeout",
        Duration(0.1, 600, ms=True),
        "2s",
        "How long to wait for a missing sequence number before requesting a rebirth.",
    )
    bridge_rebirths_per_minute: int = setting(
        "bridge.rebirths_per_minute",
        Integer(0, 6000),
        60,
        "Maximum automatic rebirth requests per minute, across all nodes; 0 = none.",
    )
    bridge_host_id: str = setting(
        "bridge.host_id",
        TOPIC_LEVEL,
        "",
        "Host id for the gateway's STATE messages, which report whether it can store data; empty = none.",
    )
