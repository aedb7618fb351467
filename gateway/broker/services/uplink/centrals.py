"""What follows for an uplink from leading to a central gateway that has admitted this one (docs/design/lines.md)."""

import dataclasses
from typing import Final, NamedTuple

from gateway.common.base.node_filters import node_filters
from gateway.common.base.uplink_config import IN, OUT, Admission, Rule
from gateway.common.settings.groups.bridge import state_topics
from gateway.common.settings.groups.uplink import UplinkRow


class Central(NamedTuple):
    """What an uplink's connections have shown about its remote broker."""

    has_admitted: bool = False  # it stays so after a dismissal, since the queue may still have the nodes' messages
    host_topic: str = ""  # the STATE topic of the primary host to which it replays the nodes
    series: str = ""  # differs whenever its databases may lack this line's current values; "" = they get none


NO_CENTRAL: Final = Central()


def after_connecting(known: Central, row: UplinkRow, admission: Admission | None, is_gateway: bool) -> Central:
    if admission is None:
        return known._replace(series="") if is_gateway else NO_CENTRAL
    prefixes = sorted({(rule.local, rule.remote) for rule in row.rules if rule.direction != IN} - {("", "")})
    return Central(True, admission.host_topic, f"{admission.values_asked_at} {prefixes}")


def node_rules(row: UplinkRow, central: Central) -> list[Rule]:
    """Return the rules that take the place of the uplink's Sparkplug replay, or none if the replay runs.

    A replay makes messages of its own, which cannot give the line's rows. It is needed only for a primary host to which
    the central gateway does not replay the nodes itself.
    """
    sparkplug = row.sparkplug
    if sparkplug is None or not central.has_admitted:
        return []
    states = state_topics(sparkplug.primary_host)
    if states and central.host_topic not in states:
        return []
    filters = node_filters(sparkplug.nodes)
    inward = [] if sparkplug.stand_in else list(states)
    if sparkplug.commands:
        inward += [_commands_for(filter) for filter in filters if filter.split("/")[2].endswith("DATA")]
    return [*(Rule(OUT, filter) for filter in filters), *(Rule(IN, filter) for filter in inward)]


def _commands_for(data_filter: str) -> str:
    namespace, group, kind, source = data_filter.split("/", 3)
    return "/".join([namespace, group, kind.replace("DATA", "CMD"), source])


def with_rules(row: UplinkRow, rules: list[Rule]) -> UplinkRow:
    """Put the rules first, since the first rule for a topic decides its remote name."""
    return dataclasses.replace(row, rules=(*rules, *row.rules)) if rules else row
