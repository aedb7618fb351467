"""The status of a standby pair, as one of its boxes sees it."""

from typing import Final, TypedDict

PROTECTED: Final = "protected"  # either box may be destroyed
UNPROTECTED: Final = "unprotected"
SPLIT: Final = "split"  # the standby has messages that the active box lacks

ACTIVE: Final = "active"
STANDBY: Final = "standby"
ABSENT: Final = "absent"


class PairBox(TypedDict):
    box: str  # "a" or "b"
    role: str  # ACTIVE, STANDBY or ABSENT
    hostname: str  # "" if it is absent, like the version
    version: str


class PairStatus(TypedDict):
    state: str  # PROTECTED, UNPROTECTED or SPLIT
    reason: str  # why it is not protected
    addresses: list[str]  # the floating ones, without a prefix length
    can_switch: bool
    this: PairBox
    other: PairBox
