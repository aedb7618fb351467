"""Edit the tables of an uplink's rules, for the form and the commands."""

from collections.abc import Mapping, Sequence
from typing import Any

from gateway.common.base.uplink_config import BOTH, IN, OUT

type RuleTable = dict[str, Any]


def local_filter(rule: RuleTable) -> str:
    return str(rule.get("local_prefix", "") + rule["filter"])


def _new_rule(way: str, filter: str, models: list[RuleTable], remote_prefix: str) -> RuleTable:
    """Rename a new filter's topics as the other rules do: the remote side may take nothing outside their prefix.

    The new rule also gets their QoS. It gets QoS 0, which can lose messages, only if all of them have QoS 0.
    """
    fitting = [
        candidate
        for candidate in models
        if filter.startswith(own := candidate.get("local_prefix", "")) and filter != own
    ]
    model: RuleTable = max(
        fitting, key=lambda candidate: len(candidate.get("local_prefix", "")), default={"remote_prefix": remote_prefix}
    )
    inherited = {key: model[key] for key in ("local_prefix", "remote_prefix", "live_first") if model.get(key)}
    if "qos" in model and (model["qos"] > 0 or all(rule.get("qos") == 0 for rule in models)):
        inherited["qos"] = model["qos"]
    return {"direction": way, "filter": filter.removeprefix(inherited.get("local_prefix", "")), **inherited}


def filters_of(rules: list[RuleTable], way: str) -> list[str]:
    return [local_filter(rule) for rule in rules if rule["direction"] in (way, BOTH)]


def with_filters(old: list[RuleTable], changed: Mapping[str, list[str]], prefix: str) -> list[RuleTable]:
    """Return the rules with new local filters for OUT, IN or both. A filter that stays keeps its prefixes and its QoS.

    ``prefix`` is the remote prefix that the kind of broker requires.
    """
    wanted = {way: changed.get(way, filters_of(old, way)) for way in (OUT, IN)}
    rules = []
    for rule in old:
        ways = [way for way in wanted if rule["direction"] in (way, BOTH) and local_filter(rule) in wanted[way]]
        rules += [rule | {"direction": BOTH if len(ways) > 1 else ways[0]}] if ways else []
    for way, filters in wanted.items():
        models = [rule for rule in old if rule["direction"] in (way, BOTH)]
        models.sort(key=lambda rule: local_filter(rule) in filters)  # one that is replaced comes first
        new = [filter for filter in dict.fromkeys(filters) if filter not in filters_of(old, way)]
        rules += [_new_rule(way, filter, models, prefix if way == OUT else "") for filter in new]
    return rules


def with_both_ways(old: list[RuleTable], filters: list[str]) -> list[RuleTable]:
    """Return the rules with new local filters for BOTH. A filter that stays keeps its prefixes and its QoS."""
    one_way = [rule for rule in old if rule["direction"] != BOTH and local_filter(rule) not in filters]
    known = {local_filter(rule): rule | {"direction": BOTH} for rule in old}
    models = [rule for rule in old if rule["direction"] == BOTH] or old
    return one_way + [known.get(filter) or _new_rule(BOTH, filter, models, "") for filter in dict.fromkeys(filters)]


def with_live_first(rules: Sequence[Mapping[str, object]], is_on: bool) -> list[dict[str, object]]:
    """Return the tables of rules, with ``live_first`` switched for all that send."""
    plain = [{key: value for key, value in rule.items() if key != "live_first"} for rule in rules]
    return [rule | {"live_first": True} if is_on and rule["direction"] != IN else rule for rule in plain]
