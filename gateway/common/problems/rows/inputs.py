"""The PLCs that the gateway reads."""

import functools
from typing import Final

from gateway.common.problems.problem import OFFLINE_AFTER, Fault, Link, Problem
from gateway.common.problems.rows.parts import EXPIRING_FAULT, WRONG_CLOCK_FAULT

_to_form: Final = functools.partial(Link, "Change the source", "/inputs/edit?name={subject}", needs_admin=True)
_of_input: Final = functools.partial(Problem, spares_data=True)
INPUT_OFFLINE: Final = _of_input(
    name="input_offline",
    delay_s=OFFLINE_AFTER,
    message="the source {subject} is {state}, so no values are read: {cause}",
    step="check the PLC and its network; `forebay input test {arg}` tries it again",
    ends="when it is connected",
    begins="an [input](inputs.md) cannot read its PLC",
    recovery="the source {subject} is no longer offline",
    ends_by_removal=True,
    link=_to_form("Check the PLC and its network, or correct its address."),
    source_state="offline",
    machine_fault=Fault("is offline", "are offline", is_outage=True, state="offline"),
    guide="fix/troubleshoot.md#a-plc-is-offline-or-some-tags-cannot-be-read",
)
INPUT_HALTED: Final = INPUT_OFFLINE.variant(
    name="input_halted",
    step="the fault is on the gateway, not at the PLC: read the gateway's log, and check its memory, disk and load",
    begins="an input's [process](inputs.md#processes) has ended, hangs or cannot start, or the broker does not take "
    "its messages",
    link=Link(
        "Show the diagnostics",
        "/diagnostics",
        "The fault is on the gateway, not at the PLC. Read the log, and check the memory, the disk and the load.",
    ),
    machine_fault=Fault("is not read, for a fault on the gateway", "are not read, for a fault on the gateway"),
)
INPUT_TAGS_FAILING: Final = _of_input(
    name="input_tags_failing",
    quiet_s=10,
    message="the source {subject} cannot read {tags}",
    step="`forebay input test {arg}` says why for each tag; check a device that is busy or does not answer, and "
    "correct wrong tags with `forebay input set --tags FILE {arg}`",
    ends="when it reads all of them",
    begins="a PLC keeps refusing some tags of an input, or their bytes are no value, or may be a negative number",
    recovery="the source {subject} has no more failing tags",
    link=_to_form("Check a device that is busy or does not answer. Correct or remove wrong tags."),
    source_state="tags failing",
    machine_fault=Fault("has tags that cannot be read", "have tags that cannot be read"),
    guide="fix/troubleshoot.md#a-plc-is-offline-or-some-tags-cannot-be-read",
)
INPUT_SHORTFALL: Final = _of_input(
    name="input_shortfall",
    quiet_s=10,
    message="the source {subject} delivers {percent}% of its values: {cause}",
    step="{remedy}; `forebay input show {arg}` has the figures",
    general_step="find the cause with `forebay input show NAME`; lengthen the interval if polls are slow, check the "
    "wiring after timeouts or damaged frames, start a stopped CPU, or disconnect a second master",
    ends="when it delivers them again, or with its working hours",
    begins="an input keeps [delivering](inputs.md#shortfalls) under 90% of its values with good quality",
    recovery="the source {subject} no longer delivers too few values",
    link=_to_form("Remove that cause, or adjust the source to it."),
    source_state="values missing",
    machine_fault=Fault("delivers too few values", "deliver too few values"),
)
INPUT_CERTIFICATE_EXPIRING: Final = _of_input(
    name="input_certificate_expiring",
    message="the PLC of the source {subject} has a certificate that expires in {left}",
    step="renew it on the PLC; `forebay input test {arg}` then shows the new fingerprint to trust",
    begins="the certificate of an input's PLC expires soon",
    ends="when it is renewed, or the input still works after that date",
    recovery="the PLC of the source {subject} has a new certificate, or works with its expired one",
    link=_to_form("Renew it on the PLC, and trust the new one."),
    source_state="at risk",
    machine_fault=EXPIRING_FAULT,
)
INPUT_CLOCK: Final = Problem(
    name="input_clock",
    message="the times of the source {subject} are uncertain: its clock is {difference} the gateway's",
    step="give the gateway a time server, or set its time",
    ends="when the gateway's clock is confirmed, or both agree",
    begins="an OPC UA server's clock differs from the gateway's, and either may be wrong",
    recovery="the times of the source {subject} are no longer uncertain",
    link=Link("Show the values", "/values"),
    source_state="wrong clock",
    machine_fault=WRONG_CLOCK_FAULT,
    guide="what-happens.md#a-devices-clock-is-wrong",
)
