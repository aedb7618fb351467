"""Which problems only follow from another. The health then shows that cause alone, since its step ends both.

A cause is at least as grave as what follows from it, so the verdict stays the same. Each keeps its own alarm, on whose
name a receiver may depend.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Problem

# By problem: its causes, if they have the same subject
OF_SUBJECT: Final[Mapping[Problem, tuple[Problem, ...]]] = {
    catalogue.INPUT_SILENT: (catalogue.INPUT_OFFLINE, catalogue.INPUT_HALTED),
    catalogue.INPUT_SHORTFALL: (catalogue.INPUT_OFFLINE, catalogue.INPUT_HALTED),
    catalogue.PAYLOAD_LOST: (catalogue.PAYLOAD_UNREADABLE,),
    catalogue.COLLECTOR_OFFLINE: (catalogue.COLLECTOR_MISSING, catalogue.LOGIN_REFUSED),
    catalogue.COLLECTOR_STALLED: (catalogue.COLLECTOR_POISONED,),
    catalogue.UPLINK_OFFLINE: (catalogue.UPLINK_REJECTED, catalogue.UPLINK_TAKEN_OVER, catalogue.UPLINK_HEARTBEAT),
}
# And those that count whatever their subject is
OF_GATEWAY: Final[Mapping[Problem, tuple[Problem, ...]]] = {
    catalogue.NOTHING_COLLECTED: (
        catalogue.SOURCE_UNCOLLECTED,
        catalogue.INPUT_UNCOLLECTED,
        catalogue.DEVICE_UNCOLLECTED,
    ),
    catalogue.STORE_BUFFER_FILLING: (catalogue.STORE_FULL,),
    catalogue.UPLINK_OFFLINE: (catalogue.SAFE_MODE, catalogue.READ_ONLY),
}


def root_causes(problems: Sequence[Found]) -> list[Found]:
    """Leave out the problems that another one explains."""
    kinds = {found.problem for found in problems}
    cases = {(found.problem, found.subject) for found in problems}

    def is_explained(found: Found) -> bool:
        name = found.fields.get("name", found.subject)  # of an input, whose subject as a source has a prefix
        if any((cause, name) in cases for cause in OF_SUBJECT.get(found.problem, ())):
            return True
        return not kinds.isdisjoint(OF_GATEWAY.get(found.problem, ()))

    return [found for found in problems if not is_explained(found)]
