"""The buffers, the disk and its wear, and the history."""

import functools
from typing import Final

from gateway.common.problems.findings import ALWAYS, POWER_CUT, WARNING
from gateway.common.problems.problem import Diagnosis, Link, Problem
from gateway.common.problems.rows.parts import note, surveyed, to_setting, warning
from gateway.common.status.health import FAILING

_buffer: Final = functools.partial(
    Problem,
    health_code="buffer_filling",
    summary="the queue of {subject} is {percent}% full",
    message="the queue of {subject} is {percent}% full (its limit is {limit}); when it is full, messages are lost",
    step="bring back the destination with the longest queue (`forebay sessions list`), or raise the limit",
    ends="below 85% of that level",
    recovery="the queue of {subject} has room again",
)
_RAISE_LIMIT: Final = "Bring back the destination with the longest queue, or raise the limit."
STORE_BUFFER_FILLING: Final = _buffer(
    name="store_buffer_filling",
    begins="the store is `alarms.buffer_percent` (80%) full",
    link=Link("Raise the limit", "/settings/storage", _RAISE_LIMIT),
    guide="what-happens.md#the-disk-is-full",
)
UPLINK_BUFFER_FILLING: Final = _buffer(
    name="uplink_buffer_filling",
    begins="an uplink's `max_bytes` is that full",
    link=Link("Raise the limit", "/uplinks/edit?name={name}", _RAISE_LIMIT),
)
COLLECTOR_BUFFER_FILLING: Final = _buffer(
    name="collector_buffer_filling",
    begins="a collector's [`max_bytes`](delivery.md) is that full",
    link=Link("Raise the limit", "/settings#set.application_log.max_bytes", _RAISE_LIMIT),
)
STORE_FULL: Final = surveyed(
    name="store_full",
    level=FAILING,
    message="the queues have reached the disk limit: {outcome}",
    step="connect {queues}, free some disk space, or raise store.max_bytes",
    general_step="connect the destination with the longest queue (`forebay sessions list`), free some disk space, "
    "or raise `store.max_bytes`",
    begins="the store is full, so publishers are paused or the oldest messages are evicted",
    ends="when the queues drain, or the limit rises",
    link=Link("Raise the limit", "/settings/storage", _RAISE_LIMIT),
    diagnosis=Diagnosis('store.when_full is "{when_full}"'),
    guide="what-happens.md#the-disk-is-full",
)
STORE_SHARE: Final = surveyed(
    name="store_share",
    level=FAILING,
    message="{subject} take {used} of their limit of {limit}",
    general_step="delete those that nobody needs, or raise `store.max_bytes`; for retained messages in RAM, raise "
    "`mqtt.max_retained_bytes`",
    begins="retained or delayed messages, sessions, births or wills take 90% of their limit",
    ends="below 90% of the limit",
    link=to_setting("{setting}"),
    diagnosis=Diagnosis("new ones are refused at the limit"),
)
_disk: Final = functools.partial(
    Problem,
    alarm_name="disk_error",
    level=FAILING,
    quiet_s=60,
    ends="when the disk works again",
    recovery="the disk works again",
)
READ_ONLY: Final = _disk(
    name="read_only",
    message="the disk cannot be written: {cause}",
    step="repair or replace the disk; the gateway detects this automatically",
    begins="the disk has been unwritable since the start",
    diagnosis=Diagnosis(
        "QoS 0 is delivered, but messages that need storage are delayed and then refused, and persistent "
        "sessions cannot connect",
        loses=(ALWAYS,),
    ),
    guide="fix/troubleshoot.md#a-full-or-read-only-disk",
)
STORE_FAILS: Final = _disk(
    name="store_fails",
    message="the gateway cannot write to its disk, so it refuses new values: {cause}",
    step="replace the disk, or free up space",
    begins="the store cannot write",
    diagnosis=Diagnosis(
        "messages that need storage are not acknowledged; publishers are paused, then refused after store.error_hold_s",
        loses=(ALWAYS,),
    ),
    guide="fix/troubleshoot.md#a-full-or-read-only-disk",
)
STORE_READ_ERRORS: Final = _disk(
    name="store_read_errors",
    message="the disk returns read errors{extent}",
    step="replace the disk",
    begins="the disk returns read errors",
    diagnosis=Diagnosis("the messages are kept and retried, and delivered when they can be read"),
    guide="fix/replace-gateway.md",
)
FLASH_FAILING: Final = surveyed(
    name="flash_failing",
    message="the storage is about to fail: {cause}",
    step="run `forebay backup FILE`, then replace the storage",
    begins="the storage is worn out, or nearly out of spare blocks",
    ends="when the storage is replaced",
    link=Link("Open System", "/system", "Download a backup, then replace the storage.", True),
    diagnosis=Diagnosis("worn-out flash usually fails suddenly and completely"),
    guide="fix/replace-gateway.md",
)
_flash_life: Final = functools.partial(
    Problem,
    health_code="flash_life_short",
    message="this load wears out the storage in {life}, with {written} a day: {cause}",
    recovery="the storage lasts as long as is accepted",
    diagnosis=Diagnosis("the gateway never slows a device or drops a value to spare the storage", severity=WARNING),
)
FLASH_LIFE_SHORT: Final = _flash_life(
    name="flash_life_short",
    step="{remedy}; or use storage with more endurance and set store.endurance; or accept this life with "
    "`forebay config set store.accepted_life_years={years}`",
    general_step="reconnect an offline destination, let a slow one acknowledge sooner, or set "
    "`store.retained_interval` if retained messages are the cause; or use storage with more endurance and set "
    "`store.endurance`; or accept this life with `forebay config set store.accepted_life_years=YEARS`",
    ends="within a week of lighter load, or when that life is accepted",
    begins="the last 24 hours have [written more](boards.md#a-load-that-does-not-fit) than the accepted life allows",
    link=Link("Show the flash wear", "/diagnostics", "Remove the cause, use better storage, or accept this life."),
)
FLASH_LIFE_VERY_SHORT: Final = _flash_life(
    name="flash_life_very_short",
    step="{remedy}; or use storage with more endurance and set store.endurance",
    general_step="remove the cause in the same way, or use storage with more endurance and set `store.endurance`",
    ends="within a week of lighter load",
    begins="the same, if the storage may not even last a year, which is the least that can be accepted",
    link=Link("Show the flash wear", "/diagnostics", "Remove the cause, or use better storage."),
)
FLASH_ENDING: Final = Problem(
    name="flash_ending",
    message="the storage is near its end: {percent}% of its life is left",
    step="run `forebay backup FILE`, then replace the storage",
    ends="when the storage is replaced, or when a lighter load leaves it six months and over a twentieth of its life",
    begins="a twentieth of the storage's life is left, or at most half and less than three months",
    recovery="the storage is no longer near its end",
    link=Link("Open System", "/system", "Download a backup, then replace the storage.", True),
    diagnosis=Diagnosis("worn-out flash usually fails suddenly and completely", severity=WARNING),
    guide="fix/replace-gateway.md",
)
COMMIT_PACING: Final = Problem(
    name="commit_pacing",
    message="the gateway slows your devices to protect its flash storage{life}",
    general_step="run `forebay config set store.share_commits=true`, or use storage with more endurance and set "
    "`store.endurance`",
    ends="after five minutes without a spaced commit",
    begins="the [wear allowance](boards.md#commit-pacing) is spent",
    recovery="the gateway no longer slows your devices",
    link=Link(
        "Show the flash wear",
        "/diagnostics",
        "No value is lost. Fit a high-endurance card, and enter its endurance under Settings.",
    ),
    diagnosis=Diagnosis("{cause}", severity=WARNING),
)
HISTORY_STOPPED: Final = Problem(
    name="history_stopped",
    message="the history has stopped, because {cause}",
    step="make room on the disk of the data folder, or repair it; the gateway's log has any error",
    ends="when it is written again",
    begins="the [history](history.md) cannot be written, or the file system has no room for it",
    recovery="the history is written again",
    quiet_s=60,
    link=Link("Show the history", "/report#history", "Make room on the disk, or replace it."),
    diagnosis=Diagnosis("what a destination loses from now on cannot be resent", severity=WARNING),
)
HISTORY_SHORT: Final = Problem(
    name="history_short",
    message="the history reaches back {reach}, and not the {wanted} of application_log.keep_age",
    step="raise store.max_bytes or application_log.history, use a larger disk, or lower application_log.keep_age",
    ends="when it has more room, or less is asked for",
    begins="history that is younger than `application_log.keep_age` had to be deleted",
    recovery="the history is no longer cut short",
    quiet_s=60,
    link=Link("Show the history", "/report#history", "Give the history more room, or ask for less."),
    diagnosis=Diagnosis("{cause}, so earlier periods cannot be resent", severity=WARNING),
    spares_data=True,
)

# Only doctor shows these

DURABILITY_OS: Final = warning(
    name="durability_os",
    message="acknowledged messages survive a broker crash, but not a power cut",
    why='with durability = "os" a PUBACK does not wait for the disk',
    step='durability = "fsync"',
    meaning='With `durability = "os"`, a power cut can lose acknowledged messages.',
    loses=(POWER_CUT,),
    only_while="the machine has power",
)
STORE_ON_BTRFS: Final = warning(
    name="store_on_btrfs",
    message="the data folder is on btrfs, which multiplies small writes",
    why="a small commit writes over 20 times as much as on ext4, which wears flash (docs/install/disk-size.md)",
    step="data_dir, or the container's volume, on ext4 or XFS",
    meaning="The data folder is on btrfs, which [multiplies small writes](boards.md#file-system).",
)
FLASH_WORN: Final = warning(
    name="flash_worn",
    message="the storage is worn: {percent:.0f} % of its life is left",
    why="worn-out flash usually fails suddenly and completely",
    step="run `forebay backup FILE`, then replace the storage",
    meaning="Less than a fifth of the storage's life is left.",
)
FLASH_WEAR: Final = warning(
    name="flash_wear",
    message="the storage will wear out in {life} at this rate",
    why="{written} a day are written to it; bursts and longer commits write less (docs/install/disk-size.md)",
    meaning="The flash will last under two years at the recent write rate.",
)
COMMIT_PACING_LIMITS: Final = warning(
    name="commit_pacing_limits",
    code="commit_pacing",
    message="spaced commits limit {names} to one inflight window per {interval_ms} ms{life}",
    meaning="Spaced commits limit a publisher to one inflight window for each commit.",
)
COMMITS_NOT_SHARED: Final = note(
    name="commits_not_shared",
    message="commits are not shared, so steady traffic takes more CPU time and disk writes than it needs to",
    why="sharing holds a PUBACK for up to 0.5 s while that does not slow its device; the crash window stays",
    meaning="The gateway runs without [shared commits](boards.md#shared-commits).",
)
FLASH_COMMITS_NOT_SHARED: Final = note(
    name="flash_commits_not_shared",
    code="commits_not_shared",
    message="commits are not shared, so the storage wears several times faster than it needs to",
    why="sharing slows no device and replaces spaced commits; on a flash card, a crash can then lose the last second "
    "of Sparkplug data at QoS 0, instead of 100 ms",
    meaning="The gateway runs without [shared commits](boards.md#shared-commits).",
)
STORE_DAMAGED: Final = warning(
    name="store_damaged",
    message="the queues were damaged at the last start: {cause}",
    why="not every such loss can be counted",
    step="read the log, and check the disk",
    meaning="The last start found [corrupt or missing data](../design/store-failures.md#corrupt-data).",
)
STORE_OLD_COPIES: Final = warning(
    name="store_old_copies",
    message="old copies of the database take {total}: {names}",
    why="a salvage or restore has kept them outside the disk limit; the gateway never reads them",
    step="delete them from the data folder",
    meaning="A salvage or restore has left [copies of the database](../design/store-format.md#disk-space).",
)
STORE_FILLING: Final = warning(
    name="store_filling",
    message="at the current rate the disk limit is reached in {left}: {outcome}",
    why='store.when_full is "{when_full}"',
    meaning="The store is over half full, and growing. The finding names the session, and the time that is left.",
    step=STORE_FULL.step,
)
