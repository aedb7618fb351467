"""Settle whether a topic has the readings of one device or of several, also for the rows that are stored already."""

from typing import Any, Final, Literal, TypedDict

from gateway.broker_access import history_flush
from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.base.destinations import output_id, output_name
from gateway.common.base.value_options import NONE, with_hints
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.groups.source import ANSWER_PREFIX, SourceRules, name_for
from gateway.common.settings.row_kinds import table_of
from gateway.common.status.history import OFF
from gateway.manage.delivery.destination_names import label_of
from gateway.manage.gateway import Gateway
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.operation import operation
from gateway.manage.operations import resend, sources
lazy from gateway.manage.live_values.earlier_messages import from_log  # it loads the store
lazy from gateway.values.forms import metric_of
lazy from gateway.values.reader import read
lazy from gateway.values.tags import tagged_values

MESSAGES_MAX: Final = 6  # whose rows are shown
ROWS_OF_MESSAGE_MAX: Final = 10
SEVERAL: Final = "These are several devices"
ONE: Final = "This is one device"
_READ_AS_ONE: Final = "{} is read as one device. To change that, name the field that tells the devices apart."

type Metrics = list[dict[str, Any]]


class Answers(TypedDict):
    question: str
    several: Metrics  # the rows of recent messages under each answer
    one: Metrics
    cautions: list[str]  # what no answer corrects


class Settled(TypedDict):
    lines: list[str]
    is_complete: bool


@operation("GET", "/sources/devices", OPERATOR)
def answers(gateway: Gateway, topic: str, field: str = "") -> Answers:
    """Show the rows that a topic's recent messages have as several devices, and as one.

    `field` would tell the devices apart. The default is the field that the health asks about.
    """
    field = _field_of(gateway, topic, field)
    told_by = f"the field {field}" if field else "the login"
    question = f"Does {told_by} tell several devices apart on {topic}?" if field != NONE else _READ_AS_ONE.format(topic)
    found: Answers = {"question": question, "several": [], "one": [], "cautions": _cautions(gateway, topic)}
    history_flush.flush(gateway.ask)
    options, tags = gateway.settings.source_options.for_topic(topic), gateway.settings.source_options.tags_for(topic)
    for earlier in list(from_log(gateway, topic_selection(gateway, topic), only_sent=True))[-MESSAGES_MAX:]:
        for rows, device_field in ((found["several"], field), (found["one"], NONE)):
            answered = with_hints(options._replace(device_field=device_field), earlier.hints)
            values = tagged_values(tags, read(topic, earlier.payload, earlier.arrived, True, answered).values)
            rows.extend(map(metric_of, values[:ROWS_OF_MESSAGE_MAX]))
    return found


def _field_of(gateway: Gateway, topic: str, given: str) -> str:
    """Return "" if the question is about logins. An answer can be repeated, after which its field is the option."""
    if "#" in topic or "+" in topic:
        raise UsageError(f"{topic}: expected one topic, without wildcards")
    field = given or gateway.settings.source_options.for_topic(topic).device_field
    asked = field or gateway.ask(commands.device_question, topic=topic)
    if asked is None:
        raise UsageError(f"no question about the devices on {topic} is open: name the field that may tell them apart")
    return asked


def _cautions(gateway: Gateway, topic: str) -> list[str]:
    assurances = {output_id(row["name"]): row.get("assurance") for row in gateway.ask(commands.status)["outputs"]}
    history = gateway.ask(commands.history)
    cautions = ["The history is off, so the stored rows stay as they are."] if history["state"] == OFF else []
    for queue in sources.queues_taking(gateway, gateway.settings, [topic]):
        label, assurance = label_of(queue, gateway.settings), assurances.get(queue)
        if not output_name(queue):
            cautions.append(f"What {label} has already got is not corrected.")
        elif assurance and (reason := assurance.get("no_delete_reason")):
            cautions.append(f"{label} keeps the old rows beside the corrected ones, since {reason}.")
    return cautions


@operation("POST", "/sources/devices", ADMIN, slow=True)
def answer(gateway: Gateway, topic: str, devices: Literal["several", "one"], field: str = "") -> Settled:
    """Store the answer as the topic's `device_field`, and correct the rows that the history has, in each output.

    An output deletes the rows under the former names once it has stored the new ones. Repeat it if it is not complete.
    """
    field = _field_of(gateway, topic, field if devices == "several" else NONE)
    if devices == "several" and field == NONE:
        raise UsageError(_READ_AS_ONE.format(topic))
    if not field:
        gateway.ask(commands.device_question, topic=topic, keep_split=True)
        return {"lines": [f"Each login keeps its own series on {topic}."], "is_complete": True}
    if (running := gateway.ask(commands.running_resend)) and "first_offset" not in running:  # a repair gives way
        raise RefusedError("a resend is in progress: answer when it has ended")
    _store(gateway, topic, field)
    lines = [f"{topic} is read as one device." if field == NONE else f"{field} tells the devices on {topic} apart."]
    try:
        state = gateway.ask(commands.resend_answered, topic=topic)
        state = state and resend.await_end(gateway, state)
    except RefusedError as error:
        return {"lines": [*lines, f"The stored rows are not corrected: {error}"], "is_complete": False}
    if state and state["error"]:
        lines.append(f"The correction has stopped: {state['error']}. Give the same answer again to finish it.")
    elif state:
        lines.append(f"The rows of its history are being corrected: {state['messages']} messages are queued.")
    return {"lines": lines, "is_complete": not (state and state["error"])}


def _store(gateway: Gateway, topic: str, device_field: str) -> None:
    """Use a source that has just this topic, since the machine's other topics may need another answer."""
    rules, values = gateway.settings.source, {"device_field": device_field}
    if rule := next((rule for rule in rules if rule.has_topics and rule.filters == [topic]), None):
        present = table_of(SourceRules().show_row(rule)).get("values") or {}
        sources.set_.run(gateway, {"name": rule.name, "values": present | values})
    else:
        name = name_for(ANSWER_PREFIX + topic, {rule.name for rule in rules})
        sources.add.run(gateway, {"name": name, "topic": topic, "values": values})
