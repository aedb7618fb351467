"""Put machines into a group, such as a line or a hall."""

from typing import TypedDict

from gateway.common.auth.tokens import ADMIN
from gateway.common.errors import UsageError
from gateway.manage.editing.row_editor import Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.machine_rows import checked_group, with_keys_of_all
from gateway.manage.machines.source_lookup import read_overview, require_machines
from gateway.manage.operation import operation


class Grouped(TypedDict):
    group: str
    names: list[str]  # of the machines, as they are listed


@operation("POST", "/sources/group", ADMIN, edits=True)
def set_(gateway: Gateway, names: list[str], group: str) -> Grouped:
    """Put the machines `names` into a `group`.

    The empty text removes their group. A Sparkplug node then returns to its Sparkplug group.
    """
    if not names:
        raise UsageError("names: expected at least one machine")
    checked = checked_group(group)
    machines = require_machines(read_overview(gateway)["sources"], names)
    with_keys_of_all(Edit(gateway), gateway, machines, {"group": checked}).save()
    return {"group": checked or "", "names": [machine["name"] for machine in machines]}
