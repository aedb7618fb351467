"""The settings of the log that APPLICATION clients read. A client's own rule overrides them.

See docs/reference/delivery.md.
"""

from gateway.settings.entry import group, setting
from gateway.settings.kinds import Choice, Duration, Integer, Size


@group("Application log")
class ApplicationSettings:
    application_log_start: str = setting(
        "application_log.start",
        Choice("end", "earliest"),
        "end",
        "Where a new APPLICATION session starts: with new messages, or with the earliest still in the log.",
        "app_start",
    )
    application_log_max_bytes: int = setting(
        "application_log.max_bytes",
        Size(words={"unlimited": 0}),
        "unlimited",
        "Maximum backlog of an APPLICATION session. Beyond it the oldest messages are dropped (reason: retention).",
        "app_max_bytes",
    )
    application_log_max_age: int = setting(
        "application_log.max_age",
        Duration(words={"never": 0}),
        "never",
        "Maximum age of an APPLICATION session's unread messages. Older ones are dropped (reason: retention).",
        "app_max_age_s",
    )
    application_log_drain_rate: int = setting(
        "application_log.drain_rate",
        Integer(0, 1_000_000, {"unlimited": 0}),
        "unlimited",
        "Maximum messages per second delivered from an APPLICATION session's queue.",
        "app_drain_rate",
    )
    application_log_keep_bytes: int = setting(
        "application_log.keep_bytes",
        Size(),
        0,
        'Bytes of delivered messages to keep for forebay resend and "earliest". When set, no write is skipped.',
        "log_keep_bytes",
    )
    application_log_keep_age: int = setting(
        "application_log.keep_age",
        Duration(words={"unlimited": 0}),
        "unlimited",
        "Maximum age of the messages kept for replay.",
        "log_keep_age_s",
    )
