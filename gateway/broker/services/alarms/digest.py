"""Write the message that tells a person of several alarms at once, as an e-mail's text or as a chat service's JSON.

Alarms quote topics and client ids, which any device can choose. So no form here lets a text act as markup or a header.
"""

import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.common.problems.problem import Found
from gateway.common.util.safe_csv import utc_text

CHAT_ENTRIES_MAX: Final = 8  # keeps a message within the limits of Slack and Teams
STILL_ACTIVE_MAX: Final = 4  # alarms that a message names besides its news
_SUBJECT_CHARS_MAX: Final = 150
_TEXT_CHARS_MAX: Final = 600


class DigestEntry(NamedTuple):
    time: int  # UTC ms
    state: str  # "alarm", "recovered" or "test"
    text: str
    step: str
    case: Found | None = None  # of a machine, so that it may share an entry with others; it is not stored
    ending: str = ""  # of a recovery, see ``conditions.Change``; it is not stored either


class Digest(NamedTuple):
    gateway: str
    entries: Sequence[DigestEntry]  # at least one, the oldest first
    omitted: int  # later ones that did not fit
    active: int  # alarms now
    newest: Sequence[DigestEntry] = ()  # of those, unless they are in ``entries``

    def subject(self) -> str:
        first = next((entry for entry in self.entries if entry.state == "alarm"), self.entries[0])
        more = len(self.entries) + self.omitted - 1
        line = one_line(f"{self.gateway}: {first.state}: {first.text}", _SUBJECT_CHARS_MAX)
        return f"{line} (and {more} more)" if more else line

    def paragraphs(self, entries_max: int | None = None) -> list[str]:
        listed = self.entries
        if entries_max is not None and len(listed) > entries_max:  # recoveries must not crowd out an alarm
            alarms_first = sorted(listed, key=lambda entry: entry.state != "alarm")
            listed = sorted(alarms_first[:entries_max], key=lambda entry: entry.time)
        found = []
        for entry in listed:
            time = utc_text(entry.time)[:19].replace("T", " ")
            step = f"\nNext step: {entry.step}" if entry.step else ""
            found.append(f"{time} UTC, {entry.state}: {entry.text}{step}")
        if unlisted := len(self.entries) - len(listed) + self.omitted:
            found.append(f"{unlisted} more changes are in the gateway's log.")
        found += [f"Still active: {entry.text}\nNext step: {entry.step}" for entry in self.newest]
        return [*found, f"Active alarms on {self.gateway} now: {self.active}"]


def one_line(text: str, chars_max: int = _TEXT_CHARS_MAX) -> str:
    line = "".join(char if char.isprintable() else " " for char in text[: chars_max + 1])
    return line if len(line) <= chars_max else line[: chars_max - 3] + "..."


def slack_body(digest: Digest) -> bytes:
    """A code block has no formatting or mentions, also in Mattermost and Google Chat."""
    text = "\n\n".join([digest.subject(), *digest.paragraphs(CHAT_ENTRIES_MAX)])
    text = text.replace("`", "'").replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return json.dumps({"text": f"```\n{text}\n```"}).encode()


def teams_body(digest: Digest) -> bytes:
    """A workflow posts only an Adaptive Card. A TextRun, unlike a TextBlock, has no Markdown."""
    lines = [line for paragraph in digest.paragraphs(CHAT_ENTRIES_MAX) for line in paragraph.split("\n")]
    runs = [{"type": "TextRun", "text": digest.subject(), "weight": "Bolder"}]
    runs += [{"type": "TextRun", "text": line} for line in lines]
    blocks = [{"type": "RichTextBlock", "inlines": [run]} for run in runs]
    card = {"type": "AdaptiveCard", "version": "1.4", "body": blocks}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return json.dumps({"type": "message", "attachments": [attachment]}, ensure_ascii=False).encode()
