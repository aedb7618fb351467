"""Put an entry of the audit log into words, such as "Added the user ann"."""

import json
import re
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from gateway.manage.catalog import catalog
from gateway.web.everyday_settings import labelled

_SUBJECT: Final = re.compile(r'(?:^| )(?:name|user|client_id|destination|node|topic)=("(?:[^"\\]|\\.)*")')
_IN_WORDS: Final = {  # the other operations are told by the start of their descriptions
    "users.add": "Saved the account",
    "users.set": "Changed the account",
    "users.set_role": "Changed the role of",
    "users.remove": "Removed the account",
    "own_password.change": "Changed their own password",
    "login.setup": "Created the first admin",
    "backups.download": "Downloaded a backup",
    "backups.restore": "Restored a backup",
    "machine.restart": "Restarted the service",
    "machine.reboot": "Rebooted the gateway",
    "resend.resend": "Resent a period to",
    "report.acknowledge": "Acknowledged gaps",
}


def text_of(entry: Mapping[str, Any], recorded: Mapping[int, list[str]]) -> str:
    """``recorded`` has the lines of each change by its number. Unlike those in the log, they can be labelled."""
    if changes := recorded.get(entry.get("change", 0)) or entry.get("changes"):
        return "; ".join(map(labelled, changes))
    operation, found = entry["operation"], _SUBJECT.search(entry["details"])
    subject = json.loads(found[1]) if found else ""
    if operation in _IN_WORDS:
        return f"{_IN_WORDS[operation]} {subject}".strip()
    described = _descriptions().get(operation, operation)
    return f"{described}: {subject}" if subject else described


@cache
def _descriptions() -> dict[str, str]:
    """Return the first clause of each operation's description."""
    texts = {operation.name: operation.function.__doc__ or operation.name for operation in catalog()}
    return {name: re.split(r"[.,:;]\s|\.$", text)[0].replace("`", "") for name, text in texts.items()}
