"""Report the fields that were in every message of a machine, and have stopped."""

import shlex
from collections.abc import Iterator

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.sources import StoppedField
from gateway.manage.doctor import checks
from gateway.manage.gateway import Gateway
lazy from gateway.manage.machines.stopped_fields import all_stopped_fields  # it loads the Sparkplug decoder


@checks.costly
def check(gateway: Gateway) -> Iterator[Found]:
    for field in all_stopped_fields(gateway):
        successor = field["new_fields"][0] if len(field["new_fields"]) == 1 else "NEW"
        words = ["forebay", "source", "replace", field.get("source", "SOURCE")]
        command = shlex.join([*words, "--field", f"{field['address']}={successor}"])
        yield catalogue.FIELD_STOPPED.found(fault=what_stopped(field), command=command).at(topic=field["topic"])


def what_stopped(field: StoppedField) -> str:
    name = field["name"] if field["name"] == field["address"] else f"{field['name']} ({field['address']})"
    news = f"; new since then: {', '.join(field['new_fields'])}" if field["new_fields"] else ""
    return f"{name} came regularly on {field['topic']}, and has stopped{news}"
