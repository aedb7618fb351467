"""The settings of the decoded Sparkplug topics (docs/reference/values.md)."""

from typing import Final

from gateway.common.base.decoded_topics import DEFAULT_PREFIX
from gateway.common.settings.effects import RENAMES, Effect, is_switched_off, loses_entries
from gateway.common.settings.entry import group, setting
from gateway.common.settings.groups.replay import NODE_NAMES
from gateway.common.settings.kinds import Boolean, Choice
from gateway.common.settings.uplink_kinds import Text

PER_METRIC: Final = "metric"
PER_MESSAGE: Final = "message"
PREFIX_CHARS_MAX: Final = 200


def _is_prefix(text: str) -> bool:
    levels = text.split("/")
    reserved = text.startswith("$") or levels[0] in ("spBv1.0", "STATE")
    return len(text) <= PREFIX_CHARS_MAX and all(levels) and "+" not in text and "#" not in text and not reserved


_PREFIX: Final = Text("a topic without wildcards or empty levels, outside spBv1.0, STATE and the $ topics", _is_prefix)

_UNDECODED: Final = Effect("Sparkplug values no longer reach the destinations that take the decoded topics.")


@group("Decoded topics")
class DecodedSettings:
    decoded_enabled: bool = setting(
        "decoded.enabled",
        Boolean(),
        False,
        "Also publish Sparkplug values as JSON. Needs bridge.enabled.",
        effect=_UNDECODED.when(is_switched_off),
    )
    decoded_prefix: str = setting(
        "decoded.prefix",
        _PREFIX,
        DEFAULT_PREFIX,
        "Topic prefix of the decoded messages. Clients cannot publish below it.",
        effect=RENAMES,
    )
    decoded_format: str = setting(
        "decoded.format",
        Choice(PER_METRIC, PER_MESSAGE),
        PER_METRIC,
        "Publish one JSON message for each metric, or one for each Sparkplug message.",
        effect=RENAMES,
    )
    decoded_retain: bool = setting(
        "decoded.retain", Boolean(), False, "Retain the live value of each metric. Every change is then a disk write."
    )
    decoded_nodes: tuple[str, ...] = setting(
        "decoded.nodes",
        NODE_NAMES,
        [],
        "Groups or edge nodes to decode; empty = all.",
        effect=_UNDECODED.when(lambda edited: edited.after and (not edited.before or loses_entries(edited))),
    )
