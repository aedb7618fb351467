"""Offer the present default to the S7 inputs of an earlier release."""

from collections.abc import Iterable, Iterator

from gateway.common.problems.findings import GATEWAY, HERE, NOTE
from gateway.manage.doctor.finding import Finding


def check(earlier_s7_inputs: Iterable[str]) -> Iterator[Finding]:
    for name in earlier_s7_inputs:
        yield Finding(
            "input_programming_connection",
            NOTE,
            f"the source {name} connects to its CPU as a programming device",
            "a CPU with only one such connection then refuses the engineering software",
            f"forebay input set {name} --connection-type auto",
            GATEWAY,
            HERE,
        )
