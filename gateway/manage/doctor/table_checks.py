"""The checks of tag tables and counters. They load ``machine_tables``, which is slow, only if it can find something."""

import base64

from gateway.common.control import commands
from gateway.common.problems.problem import Found
from gateway.manage.doctor import checks
from gateway.manage.gateway import Gateway, current_settings
from gateway.manage.machines.counter_names import may_have_counter
lazy from gateway.manage.doctor import machine_tables


@checks.for_health
def _problems(gateway: Gateway, _known: checks.Known) -> list[Found]:
    settings = current_settings(gateway)
    if not any(rule.has_table for rule in settings.source) and not _has_counters(gateway):
        return []
    return machine_tables.problems(gateway, settings)


def _has_counters(gateway: Gateway) -> bool:
    current = gateway.ask(commands.current_messages, filters=["#", "spBv1.0/#"])
    return any(may_have_counter(one["topic"].encode(), base64.b64decode(one["payload"])) for one in current)


@checks.costly
def _faults(gateway: Gateway) -> list[Found]:
    if not any(rule.has_table for rule in gateway.settings.source):
        return []
    return list(machine_tables.faults(gateway))
