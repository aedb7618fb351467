"""Find the processes of the gateway for which the processor is the limit."""

from collections.abc import Iterator, Sequence

from gateway.common.base.destinations import output_name
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.broker import Status
from gateway.common.status.inputs import GATEWAY_OVERLOADED, InputStatus, shortfall_of
from gateway.common.status.process import Overload

_LATE = "Values arrive late, but the gateway has lost none"


def find(status: Status) -> Iterator[Found]:
    if "overload" in status:
        yield _of_broker(status["overload"])
    by_process: dict[int | None, list[InputStatus]] = {}
    for row in status["inputs"]:
        by_process.setdefault(row.get("pid"), []).append(row)
    for rows in by_process.values():
        if any(map(is_short_of_processor, rows)):
            yield _of_inputs(rows)


def is_short_of_processor(row: InputStatus) -> bool:
    shortfall = shortfall_of(row)
    return shortfall is not None and shortfall.get("cause") == GATEWAY_OVERLOADED


def _of_broker(load: Overload) -> Found:
    return catalogue.GATEWAY_OVERLOADED.found(
        process="the broker",
        load=f"it takes {load['messages_per_s']} messages/s from {load['senders']} clients, which send more, "
        f"and most from {load['busiest']} ({load['busiest_per_s']} messages/s)",
        outcome=_LATE + ". Those without a time of their own are dated late, and a device loses values once its own "
        "buffer is full",
        fix="let the devices send less often, or more values in each message",
    )


def _of_inputs(rows: Sequence[InputStatus]) -> Found:
    """``rows`` are the inputs of one process."""
    largest = max(rows, key=lambda row: row["delivery"]["ordered"] if "delivery" in row else 0)
    percents = [shortfall["percent"] if (shortfall := shortfall_of(row)) else 100 for row in rows]
    tags = sum(row["tags"] for row in rows)
    if len(rows) == 1:
        process, load = f"the process that reads the source {largest['name']}", f"it polls {tags} tags"
    else:
        process = f"the process that reads {len(rows)} PLCs"
        load = f"it polls {tags} tags, and most values from {largest['name']} ({largest['tags']} tags)"
    return catalogue.GATEWAY_OVERLOADED.found(
        process=process,
        load=load,
        outcome=f"Values are lost: it makes only {round(sum(percents) / len(percents))}% of the polls",
        fix="lengthen the intervals or read fewer tags",
    )


def blaming_the_processor(found: Found, status: Status) -> Found:
    """Replace the problem of an output that falls behind, if its own process is the limit and not its database."""
    if found.problem is not catalogue.COLLECTOR_BEHIND:
        return found
    name = output_name(found.subject)
    if not any(row["name"] == name and row.get("is_process_busy") for row in status["outputs"]):
        return found
    return catalogue.GATEWAY_OVERLOADED.found(
        process=f"the process that writes to the destination {name}",
        load=f"{found.fields['queued']} messages wait for it, and more arrive than it can write",
        outcome=_LATE,
        fix="send that destination fewer values",
    )
