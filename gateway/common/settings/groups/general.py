"""The settings for the gateway's name, the data folder, logging and imports."""

from pathlib import Path
from typing import Final

from gateway.common.settings.entry import core_setting, group, setting
from gateway.common.settings.kinds import Choice, Duration, FilePath
from gateway.common.settings.uplink_kinds import Text

NAME_CHARS_MAX: Final = 64


def _is_name(text: str) -> bool:
    """The name is also a tag in InfluxDB, and a login at a central gateway."""
    return len(text) <= NAME_CHARS_MAX and text == text.strip() and not set(text) & set("\\:")


@group("General")
class GeneralSettings:
    name: str = setting(
        "name",
        Text(f"a name such as lyon/line-4, of at most {NAME_CHARS_MAX} characters, without : or \\", _is_name),
        "",
        "The gateway's name, which new outputs and uplinks take and keep; a random name if empty.",
    )
    data_dir: Path = setting(
        "data_dir",
        FilePath(required=True),
        "var",
        "Folder of the database, the password file and the control socket.",
        restart=True,
    )
    import_mosquitto_db: Path | None = setting(
        "import.mosquitto_db",
        FilePath(),
        "",
        "A mosquitto.db whose sessions, queues and retained messages the next start imports, once per data_dir.",
        restart=True,
    )
    sys_interval: int = core_setting(
        "sys_interval", Duration(0, 86400, ms=True), "sys_interval_ms", "Time between $SYS publications; 0 = none."
    )
    log_level: str = setting("log.level", Choice("debug", "info", "warning", "error"), "info", "Minimum log level.")
    log_format: str = setting(
        "log.format",
        Choice("console", "json"),
        "console",
        "Log format: human-readable lines, or one JSON object per line.",
    )
