"""The status of the history: the messages that the gateway keeps for a resend or an export."""

from typing import Final, TypedDict

# States.
ON: Final = "on"
OFF: Final = "off"
STOPPED: Final = "stopped"  # it is on, but new messages are not kept at present
UNUSED: Final = "unused"  # it is on, but no declared destination has a queue in the store
RETAINED_LOG: Final = "retained_log"  # application_log.keep_bytes is set, and takes its place

# Why history begins where it does, has a hole, or has stopped. These words are stored. WEAR, FORMAT and
# STUCK occur only in old records.
NEW: Final = "new"
QUOTA: Final = "quota"
DISK: Final = "disk"
SETTING: Final = "setting"
INDEX: Final = "index"
ERASED: Final = "erased"
RESET: Final = "reset"
WEAR: Final = "wear"
FORMAT: Final = "format"
CRASH: Final = "crash"
WRITE: Final = "write"
STUCK: Final = "stuck"
DAMAGE: Final = "damage"
UNREADABLE: Final = "unreadable"

CAUSES: Final = {
    NEW: "no earlier message was kept",
    QUOTA: "the disk limit has no more room",
    DISK: "the file system is filling",
    SETTING: "application_log.history or keep_age limits it",
    INDEX: "it has as many files as it can list",
    ERASED: "it was erased",
    RESET: "it was off, or the data was restored or repaired",
    WEAR: "the flash wear allowance is nearly spent",
    FORMAT: "the data has an earlier format",
    CRASH: "the gateway did not stop cleanly",
    WRITE: "the disk did not take the messages",
    STUCK: "a destination left an old message unacknowledged",
    DAMAGE: "the stored messages are damaged",
    UNREADABLE: "the stored messages could not be read",
}

HoleRow = TypedDict("HoleRow", {"from": int, "to": int, "cause": str})  # UTC ms


class HistoryStatus(TypedDict):
    state: str
    bytes: int  # on disk; the store's ``used_bytes`` leaves them out
    since: int | None  # UTC ms of its oldest message; None = it is empty
    reach_s: int | None
    limited_by: str  # why it does not reach further back
    stopped_by: str | None
    holes: list[HoleRow]  # periods of which it may lack messages
    erasing: bool
    moving: bool  # some of it is still in the queue's log
    cut_short: bool  # it is full, and has deleted messages within ``wanted_s``
    wanted_s: int | None  # application_log.keep_age
