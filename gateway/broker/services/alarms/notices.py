"""Turn changes of the alarms into notices. Each notice lists all active alarms."""

import json
import os
import re
import socket
import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key
from gateway.common.status.alarms import AlarmRow

LISTED_MAX: Final = 10_000  # changes times alarms, up to which each source has a notice of its own
SHORT_BYTES_MAX: Final = 4000  # ntfy takes 4,096
_ABOUT_CONTENT: Final = re.compile(r"HTTP status (400|413|422)\b")
_OF_SOURCES: Final = (  # a whole plant's may change
    catalogue.SOURCE_SILENT.alarm,
    catalogue.SOURCE_UNCOLLECTED.alarm,
    catalogue.CLIENT_CERTIFICATE_EXPIRING.alarm,
    catalogue.CLIENT_CERTIFICATE_EXPIRED.alarm,
)


class News(NamedTuple):
    key: Key
    state: str  # "alarm", "recovered" or "test"
    text: str
    alarm: Found | None = None  # the one that is raised
    ended: Found | None = None  # or the one that has recovered
    ending: str = ""  # see ``conditions.Change``


class Notice(NamedTuple):
    text: str
    document: bytes  # JSON


def notices(changes: Sequence[News], active: Sequence[AlarmRow]) -> Iterator[Notice]:
    """If there are too many changes, the sources with the same alarm and state share a notice.

    Uncollected side topics always do, since all devices of one make have them.
    """
    is_mass = len(changes) * max(len(changes), len(active)) > LISTED_MAX
    groups: dict[tuple[Key, str], list[News]] = {}
    for news in changes:
        is_shared = news.key.alarm == catalogue.TOPIC_UNCOLLECTED.alarm or (is_mass and news.key.alarm in _OF_SOURCES)
        key = Key(news.key.alarm, "") if is_shared else news.key
        groups.setdefault((key, news.state), []).append(news)
    gateway, ending = socket.gethostname(), f', "active": {json.dumps(active)}}}'.encode()
    for (key, state), (first, *more) in groups.items():
        text = f"{gateway}: {state}: {first.text}"
        if more:
            text += f", and {len(more)} more like this"
        if first.alarm is not None:
            text += f". Next step: {first.alarm.step}"
        fields: dict[str, object] = {
            "id": os.urandom(8).hex(),
            "time": time.time_ns() // 1_000_000,
            "gateway": gateway,
            "alarm": key.alarm,
            "subject": "" if more else first.key.subject,
            "state": state,
            "text": text,
        }
        if more:
            fields["subjects"] = [news.key.subject for news in (first, *more)]
        if first.alarm is not None:
            fields |= {"level": first.alarm.problem.level, "next_step": first.alarm.step}
        yield Notice(text, json.dumps(fields).encode().removesuffix(b"}") + ending)


def refuses_content(error: str) -> bool:
    """Tell whether a webhook's answer is about this notice, so that it may accept another."""
    return _ABOUT_CONTENT.match(error) is not None


def shortened(document: bytes) -> bytes:
    """Return a notice for a webhook that refuses long ones. ``omitted`` counts the entries that its lists lack."""
    if len(document) <= SHORT_BYTES_MAX:
        return document
    fields = json.loads(document)
    lists = [fields[key] for key in ("active", "subjects") if key in fields]
    fields["omitted"] = 0
    while len(document := json.dumps(fields).encode()) > SHORT_BYTES_MAX and any(lists):
        longest = max(lists, key=len)
        kept = len(longest) // 2
        fields["omitted"] += len(longest) - kept
        del longest[kept:]
    return document
