"""Make the commands that a gateway suggests address that gateway when it is managed remotely."""

import re
from typing import Final

_COMMAND: Final = re.compile(
    r"(?<![\w/.-])forebay (?=(?:acl|alarms|backup|cert|collector|config(?! init| import)|doctor|logs|mapping|network|"
    r"queue|restart|safe-mode|sessions|sparkplug(?! decode)|status|time|token|uplink|user)\b)"
)


def with_options(text: str, options: str) -> str:
    """Insert options such as ``--gateway NAME`` into each forebay command in the text."""
    return _COMMAND.sub(lambda _: f"forebay {options} ", text) if options else text
