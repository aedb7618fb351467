"""Report the fields that were in every message of a machine, and have stopped."""

import shlex
from collections.abc import Iterable, Iterator

from gateway.common.problems.findings import GATEWAY, HERE, WARNING
from gateway.common.status.sources import StoppedField
from gateway.manage.doctor.finding import Finding


def check(fields: Iterable[StoppedField]) -> Iterator[Finding]:
    for field in fields:
        successor = field["new_fields"][0] if len(field["new_fields"]) == 1 else "NEW"
        words = ["forebay", "source", "replace", field.get("source", "SOURCE")]
        command = shlex.join([*words, "--field", f"{field['address']}={successor}"])
        yield Finding(
            "field_stopped",
            WARNING,
            what_stopped(field),
            "its series gets no more rows, and its last value still counts as good",
            f"if the device has renamed it: {command}; if it is gone for good, stop storing it in the source's tags",
            GATEWAY,
            HERE,
            topic=field["topic"],
        )


def what_stopped(field: StoppedField) -> str:
    name = field["name"] if field["name"] == field["address"] else f"{field['name']} ({field['address']})"
    news = f"; new since then: {', '.join(field['new_fields'])}" if field["new_fields"] else ""
    return f"{name} came regularly on {field['topic']}, and has stopped{news}"
