"""The settings of the decoded Sparkplug topics (docs/how-to/decoded-topics.md)."""

import dataclasses
from typing import Final, final

from gateway.settings.entry import setting
from gateway.settings.kinds import Boolean, Choice, quoted
from gateway.settings.replay import NodeNames, ReplaySettings

PER_METRIC: Final = "metric"
PER_MESSAGE: Final = "message"
PREFIX_CHARS_MAX: Final = 200


@final
class Prefix:
    allowed = "a topic without wildcards or empty levels, outside spBv1.0, STATE and the $ topics"

    def parse(self, value: object) -> str:
        if not isinstance(value, str) or not value.isprintable() or len(value) > PREFIX_CHARS_MAX:
            raise ValueError
        levels = value.split("/")
        if not all(levels) or "+" in value or "#" in value or value[0] == "$" or levels[0] in ("spBv1.0", "STATE"):
            raise ValueError
        return value

    def from_text(self, text: str) -> object:
        return text

    def show(self, value: object) -> str:
        return quoted(str(value))


@dataclasses.dataclass(kw_only=True, slots=True, init=False, repr=False, eq=False)
class DecodedSettings(ReplaySettings):
    decoded_enabled: bool = setting(
        "decoded.enabled", Boolean(), False, "Also publish Sparkplug values as JSON. Needs bridge.enabled."
    )
    decoded_prefix: str = setting(
        "decoded.prefix", Prefix(), "uns", "Topic prefix of the decoded messages. Clients cannot publish below it."
    )
    decoded_format: str = setting(
        "decoded.format",
        Choice(PER_METRIC, PER_MESSAGE),
        PER_METRIC,
        "Publish one JSON message for each metric, or one for each Sparkplug message.",
    )
    decoded_retain: bool = setting(
        "decoded.retain", Boolean(), False, "Retain the live value of each metric. Every change is then a disk write."
    )
    decoded_nodes: tuple[str, ...] = setting(
        "decoded.nodes", NodeNames(), [], "Groups or edge nodes to decode; empty = all."
    )
