"""What the rows of several subjects share."""

import functools
from typing import Any, Final

from gateway.common.problems.findings import COLLECTOR, COLLECTOR_AWAY, GATEWAY_KILLED, NOTE, PUBLISHER, WARNING
from gateway.common.problems.problem import EXPLAIN, Diagnosis, Fault, Link, Problem

SETTLE_S: Final = 300  # time to finish setting something up, or for a fault to pass
surveyed: Final = functools.partial(Problem, surveyed=True, delay_s=SETTLE_S)


def _of_doctor(
    *, name: str, message: str, meaning: str, step: str = "{fix}", link: Link = EXPLAIN, **diagnosis: Any
) -> Problem:
    """Make a row that only doctor shows. The further keywords, such as ``why``, are the fields of ``Diagnosis``."""
    shown = Diagnosis(**diagnosis)
    return Problem(name=name, message=message, step=step, meaning=meaning, link=link, diagnosis=shown, has_alarm=False)


warning: Final = functools.partial(_of_doctor, severity=WARNING)
note: Final = functools.partial(_of_doctor, severity=NOTE)
# The diagnosis of a problem whose step is to be taken on another machine
at_collector: Final = functools.partial(Diagnosis, where=COLLECTOR)
at_publisher: Final = functools.partial(Diagnosis, where=PUBLISHER)


def to_destinations(text: str) -> Link:
    return Link("Show the destinations", "/destinations", text)


def to_destination(text: str) -> Link:
    return Link("Show the destination", "/destination?name={subject}", text)


def to_setting(name: str, text: str = "") -> Link:
    return Link("Change the setting", f"/settings#set.{name}", text)


def to_doctor(text: str) -> Link:
    return Link("Explain", "/flows", text)


WHILE_AWAY: Final = (COLLECTOR_AWAY, GATEWAY_KILLED)
SHORT_OUTAGE: Final = "the destination is offline for less than {lasts}"
SETTING_CHANGED: Final = "when the setting is changed"
CLIENT_CORRECTED: Final = "when the client connects with the corrected setting"
LENGTHEN_SESSION: Final = "in the client, set a session expiry interval that is longer than the longest outage"
# Said wherever values wait
NOTHING_LOST: Final = "(nothing is lost until the queue is full; a separate alarm comes before that)"
WRONG_CLOCK_FAULT: Final = Fault("has a wrong clock", "have a wrong clock")
EXPIRING_FAULT: Final = Fault("has a certificate that expires soon", "have a certificate that expires soon")
