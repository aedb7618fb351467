"""The declared collectors: their client ids, topics and products.

See docs/reference/doctor.md.
"""

import tomllib
from collections.abc import Mapping
from typing import Final, NamedTuple, final

from gateway.core.base.limits import UNSET, Collector, Limits
from gateway.core.base.stamp import NO_STAMP, Stamp
from gateway.core.base.topics import check_filter, split_share
from gateway.settings.entry import RowError, group, setting
from gateway.settings.groups import timestamps
from gateway.settings.kinds import quoted

PRODUCTS: Final = ("factry", "telegraf", "ignition", "node-red", "redpanda", "other")
BATCHING: Final = ("telegraf", "redpanda")  # they acknowledge a batch at a time
WINDOW: Final = 1000  # inflight messages for them
OPTIONAL_KEYS: Final = {  # with the values that they take
    "failover_client_id": "a client id in quotes",
    "timestamp": timestamps.PLACE.allowed,
    "timestamp_field": timestamps.FIELD.allowed,
    "timestamp_format": timestamps.FORMAT.allowed,
}


@final
class CollectorRule(NamedTuple):
    name: str
    client_id: str  # a pattern with * and ?
    product: str
    topics: tuple[str, ...]  # filters that it is to hold
    failover_client_id: str = ""  # the pattern of a second client that takes turns on the queue
    stamp: Stamp = NO_STAMP

    def options(self) -> dict[str, str]:
        """Return the optional keys that are set. Without any, earlier releases can read the row."""
        failover = {"failover_client_id": self.failover_client_id} if self.failover_client_id else {}
        return failover | timestamps.keys_of(self.stamp)

    def queued_topics(self) -> tuple[str, ...]:
        """The topics to queue for this collector. Sparkplug is excluded for Ignition, which reads it with a clean
        session.
        """
        return tuple(topic for topic in self.topics if not (self.product == "ignition" and is_sparkplug(topic)))


def is_sparkplug(topic: str) -> bool:
    return topic.startswith("spBv1.0/")


def with_options(rule: CollectorRule, row: Mapping[str, object]) -> CollectorRule:
    """Apply the optional keys of a table. Raises RowError."""
    failover = row.get("failover_client_id", "")
    if not isinstance(failover, str):
        raise RowError(".failover_client_id", failover, OPTIONAL_KEYS["failover_client_id"])
    return rule._replace(failover_client_id=failover, stamp=timestamps.stamp_of(row))


@final
class Collectors:
    """A list of tables. The text form is TOML too, because a row contains a list."""

    allowed = (
        f"tables with name, client_id (a pattern with * and ?), product (one of {', '.join(PRODUCTS)}) and topics "
        f"(a list of filters); optionally {', '.join(OPTIONAL_KEYS)}"
    )

    def parse(self, value: object) -> list[CollectorRule]:
        if not isinstance(value, list):
            raise ValueError
        rules = [self._one(row) for row in value]
        if len({rule.name for rule in rules}) < len(rules):
            raise ValueError
        return rules

    def _one(self, row: object) -> CollectorRule:
        if not isinstance(row, dict) or not row.keys() <= {"name", "client_id", "product", "topics", *OPTIONAL_KEYS}:
            raise ValueError
        name, product, topics = row.get("name"), row.get("product", "other"), row.get("topics", [])
        client_id = row.get("client_id", name)
        if not isinstance(name, str) or not name or not isinstance(client_id, str) or not client_id:
            raise ValueError
        if product not in PRODUCTS or not isinstance(topics, list):
            raise ValueError
        return with_options(CollectorRule(name, client_id, product, tuple(map(self._filter, topics))), row)

    def _filter(self, topic: object) -> str:
        if not isinstance(topic, str) or not check_filter(split_share(topic)[1], 0):
            raise ValueError
        return topic

    def from_text(self, text: str) -> object:
        try:
            return tomllib.loads(f"rows = {text}")["rows"] if text.strip() else []
        except (ValueError, RecursionError):  # no TOML, a number with thousands of digits
            return text

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        rows = []
        for rule in value:
            assert isinstance(rule, CollectorRule)
            topics = ", ".join(quoted(topic) for topic in rule.topics)
            more = "".join(f", {key} = {quoted(value)}" for key, value in rule.options().items())
            rows.append(
                f"{{ name = {quoted(rule.name)}, client_id = {quoted(rule.client_id)}, "
                f"product = {quoted(rule.product)}, topics = [{topics}]{more} }}"
            )
        return "[" + ", ".join(rows) + "]"


@group("Collectors")
class CollectorSettings:
    collector: list[CollectorRule] = setting(
        "collector",
        Collectors(),
        [],
        "Collectors and their topics, written by forebay collector add. Each one with a user gets a session at once.",
    )

    def apply_collectors(self, limits: Limits) -> None:
        """Declare the collectors, and widen the inflight window of those that acknowledge in batches."""
        limits.collectors = [rule.client_id for rule in self.collector]
        limits.declared = [
            Collector(
                rule.client_id, rule.name, rule.queued_topics(), failover=rule.failover_client_id, stamp=rule.stamp
            )
            for rule in self.collector
        ]
        batching = {rule.name for rule in self.collector if rule.product in BATCHING}
        window = max(WINDOW, limits.max_inflight)
        limits.client_types = [
            rule._replace(max_inflight=window) if rule.username in batching and rule.max_inflight == UNSET else rule
            for rule in limits.client_types
        ]
