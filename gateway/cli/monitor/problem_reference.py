"""Generate the page of problems: ``python -m gateway.cli.monitor.problem_reference > docs/reference/problems.md``."""

import re
import sys
from itertools import groupby
from typing import Final

from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.problem import OFFLINE_AFTER, Problem
from gateway.common.util.units import span

_HEAD: Final = """# Problems

Generated from `gateway/common/problems/catalogue.py` by `make docs`; do not edit.

Look up a reason of the [health](monitoring.md#health) or an [alarm](monitoring.md#alarms) by its code. The gateway's
own message gives the names and figures that stand here in capitals. A problem of the level `ok` only announces a loss;
the health counts its gap. Causes that stand together share the lines below them. An alarm marked with \\* can come
[five minutes later](monitoring.md#when-the-gateway-checks).
"""
_GUIDES: Final = {  # a section of the user's guide, and the codes that it explains
    "what-happens.md#the-database-is-down": ("collector_offline", "uplink_offline"),
    "what-happens.md#the-gateway-loses-power": ("gateway_was_down",),
    "what-happens.md#the-disk-is-full": ("buffer_filling", "store_full", "disk_budget", "disk_free"),
    "what-happens.md#a-device-reboots": ("source_silent",),
    "what-happens.md#a-devices-clock-is-wrong": ("device_clock", "device_clock_stopped", "input_clock"),
    "what-happens.md#the-gateways-clock-is-wrong": ("clock_was_wrong",),
    "what-happens.md#the-database-loses-rows": ("output_repaired", "output_paused"),
    "every-day/report.md#what-to-do-about-a-gap": ("gap", "messages_dropped"),
    "connect/check-values.md": ("values_misread", "payload_unreadable", "payload_lost", "number_became_text"),
    "fix/resend.md#resend-refused-values": ("dead_letters",),
    "fix/replace-gateway.md": ("flash_ending", "flash_failing", "store_read_errors"),
    "fix/troubleshoot.md#a-device-cannot-connect": ("login_refused",),
    "fix/troubleshoot.md#a-device-keeps-reconnecting": ("duplicate_client_id",),
    "fix/troubleshoot.md#the-database-cannot-store-values": ("output_failing",),
    "fix/troubleshoot.md#a-plc-is-offline-or-some-tags-cannot-be-read": ("input_offline", "input_tags_failing"),
    "fix/troubleshoot.md#a-full-or-read-only-disk": ("store_fails", "read_only"),
    "change/destinations.md#change-the-topics-of-a-destination": (
        "source_uncollected",
        "topic_uncollected",
        "nothing_collected",
    ),
}


def page() -> str:
    parts = [_HEAD]
    for code in sorted({problem.code for problem in PROBLEMS.values()}):
        parts.append(f"## `{code}`\n")
        for section, codes in _GUIDES.items():
            if code in codes:
                parts.append(f"See the [guide](../{section}).\n")
        for facts, alike in groupby((problem for problem in PROBLEMS.values() if problem.code == code), _facts):
            parts += [f"{problem.begins[0].upper()}{problem.begins[1:]}.\n" for problem in alike]
            parts.append(facts)
    return "\n".join(parts)


def _facts(problem: Problem) -> str:
    ends = problem.ends
    if problem.quiet_s:
        ends += f"; the alarm recovers {span(1000 * problem.quiet_s)} later"
    return (
        f"- **Next step:** {problem.general_step or _with_placeholders(problem.step)}.\n"
        f"- Level `{problem.level}`; {_alarm(problem)}. "
        f"It ends {ends}.\n"
    )


def _alarm(problem: Problem) -> str:
    alarm = "alarm" if problem.alarm == problem.code else f"alarm `{problem.alarm}`"
    if problem.surveyed:
        alarm += "\\*"
    if problem.delay_s == OFFLINE_AFTER:
        return f"{alarm} after `alarms.offline_after`"
    if problem.delay_s:
        return f"{alarm} after {span(1000 * problem.delay_s)}"
    return f"{alarm} at once"


def _with_placeholders(template: str) -> str:
    return re.sub(
        r"\{(\w+)[^}]*\}", lambda found: "NAME" if found[1] in ("subject", "arg") else found[1].upper(), template
    )


if __name__ == "__main__":
    sys.stdout.write(page())
