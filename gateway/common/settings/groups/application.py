"""The settings of the log that APPLICATION clients read. A client's own rule overrides them.

See docs/reference/delivery.md.
"""

from gateway.common.base.limits import HISTORY_AUTO, HISTORY_ON
from gateway.common.settings.entry import core_setting, group
from gateway.common.settings.kinds import Choice, Duration, Integer, Size

STARTS = {"end": 0, "earliest": 1}


@group("Application log")
class ApplicationSettings:
    application_log_start: str = core_setting(
        "application_log.start",
        Choice(*STARTS),
        "app_start",
        "Where a new APPLICATION session starts: with new messages, or with the earliest still in the log.",
        codes=STARTS,
    )
    application_log_max_bytes: int = core_setting(
        "application_log.max_bytes",
        Size(words={"unlimited": 0}),
        "app_max_bytes",
        "Maximum backlog of an APPLICATION session. Beyond it the oldest messages are dropped (reason: retention).",
    )
    application_log_max_age: int = core_setting(
        "application_log.max_age",
        Duration(words={"never": 0}),
        "app_max_age_s",
        "Maximum age of an APPLICATION session's unread messages. Older ones are dropped (reason: retention).",
    )
    application_log_drain_rate: int = core_setting(
        "application_log.drain_rate",
        Integer(0, 1_000_000, {"unlimited": 0}),
        "app_drain_rate",
        "Maximum messages per second delivered from an APPLICATION session's queue.",
    )
    application_log_history: int = core_setting(
        "application_log.history",
        Size(words={"auto": HISTORY_AUTO, "on": HISTORY_ON, "off": 0}),
        "history_bytes",
        "Keep the messages of destinations and added devices for forebay resend, in the room that queues do not "
        'need. A size limits it; "auto": on, unless keep_bytes is set.',
    )
    application_log_keep_bytes: int = core_setting(
        "application_log.keep_bytes",
        Size(),
        "log_keep_bytes",
        'Bytes of delivered messages to keep for forebay resend and "earliest", in place of the history. When set, no '
        "write is skipped.",
    )
    application_log_keep_age: int = core_setting(
        "application_log.keep_age",
        Duration(words={"unlimited": 0}),
        "log_keep_age_s",
        "Maximum age of the messages in the history or the retained log. A history without room for so long is a "
        "problem in the health.",
    )
