"""Change several machines at once: put them into a group, such as a line or a hall, or give them a longest silence."""

from typing import Any, TypedDict

from gateway.common.auth.tokens import ADMIN
from gateway.common.errors import UsageError
from gateway.common.messages import invalid
from gateway.common.settings.groups.source import SILENCE
from gateway.manage.editing.row_editor import Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.claims import keys_of_own_topics
from gateway.manage.machines.machine_rows import (
    MachineKeys,
    checked_group,
    keys_of_first_topics,
    with_keys_of_all,
    with_own_keys,
)
from gateway.manage.machines.source_lookup import read_overview, read_records, require_machines
from gateway.manage.operation import operation


class Grouped(TypedDict):
    group: str
    names: list[str]  # of the machines, as they are listed


class Expected(TypedDict):
    silence: str
    names: list[str]  # of the machines, as they are listed


@operation("POST", "/sources/group", ADMIN, edits=True)
def set_(gateway: Gateway, names: list[str], group: str) -> Grouped:
    """Put the machines `names` into a `group`.

    A group that other machines have keeps its capitals.
    The empty text removes their group. A Sparkplug node then returns to its Sparkplug group.
    """
    if not names:
        raise UsageError("names: expected at least one machine")
    checked = checked_group(group)
    everyone = read_overview(gateway)["sources"]
    machines = require_machines(everyone, names)
    moved = {machine["name"] for machine in machines}
    others = sorted({one["group"] for one in everyone if one["name"] not in moved})
    if checked and checked not in others:
        checked = next((known for known in others if known.casefold() == checked.casefold()), checked)
    with_keys_of_all(Edit(gateway), gateway, machines, {"group": checked}).save()
    return {"group": checked or "", "names": [machine["name"] for machine in machines]}


@operation("POST", "/sources/expect", ADMIN, edits=True)
def expect(gateway: Gateway, names: list[str], silence: str) -> Expected:
    """Raise an alarm when one of the machines `names` sends nothing for longer than `silence`, such as 5m or never."""
    if not names:
        raise UsageError("names: expected at least one machine")
    try:
        has_alarm = bool(SILENCE.parse(silence))
    except ValueError:
        raise UsageError(invalid("silence", silence, SILENCE.allowed)) from None
    machines = require_machines(read_overview(gateway)["sources"], names)
    declared = {rule.name for rule in gateway.settings.source if rule.has_topics}
    records, changes = read_records(gateway), []
    for machine in machines:
        keys: dict[str, Any] = {}
        if machine["declaration"] not in declared:
            if not has_alarm:
                continue
            if not (topics := keys_of_own_topics(records, machine)):
                raise UsageError(f"{machine['name']} has sent nothing yet, so its topics are not known")
            keys = keys_of_first_topics(machine) | topics
        changes.append(MachineKeys(machine, keys | {"silence": silence}))
    with_own_keys(Edit(gateway), gateway, changes).save()
    return {"silence": silence, "names": [machine["name"] for machine in machines]}
