"""Tell people of alarms by e-mail, Teams and Slack, and send the heartbeat to an outside monitor.

Each channel has its own list of waiting entries and its own task, so one that is down delays no other. All that waits
goes into one message. The alarm service stores ``to_save`` whenever ``on_change`` is called.

Each e-mail recipient has a further channel, for the entries that the mail server has taken only for the others.

If a server refuses the content of a message, a plain one follows that only points to the gateway. Once that is
accepted, the refused entries are given up. Until then they stay, since the server may be refusing everything.
"""

import asyncio
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple, final

from gateway.broker.services.alarms.digest import (
    STILL_ACTIVE_MAX,
    Digest,
    DigestEntry,
    one_line,
    slack_body,
    teams_body,
)
from gateway.broker.services.alarms.notices import News, refuses_content
from gateway.broker.services.alarms.shared_entries import shared
from gateway.common.base.backoff import backoff
from gateway.common.problems.lines import Machine, is_of_machine
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.alarms import EMAIL, HEARTBEAT, SLACK, TEAMS, AlarmSettings
from gateway.common.status.alarms import WebhookStatus
from gateway.common.util.events import wait_at_most
from gateway.common.util.log import Log
from gateway.common.util.threads import in_thread
from gateway.common.util.times import utc_ms
lazy from gateway.broker.services.alarms import mail
lazy from gateway.broker.services.alarms.webhook import call

GATHER_S: Final = 7.0  # covers the next check, since one cause raises several alarms
QUIET_S: Final = 60.0  # after a message; it doubles for as long as news keeps coming
QUIET_S_MAX: Final = 900.0
RETRY_S, RETRY_S_MAX = 2.0, 60.0
HEARTBEAT_S: Final = 60.0
ENTRIES_MAX: Final = 200  # that wait for one channel; later ones are only counted
CASES_MAX: Final = 5000  # the same for the entries of machines, many of which share one entry in a message


class _Outcome(NamedTuple):
    is_sent: bool
    error: str
    deferred: Sequence[str] = ()  # the recipients that do not have it yet
    is_content_refused: bool = False


@dataclass
class _Channel:
    name: str  # its kind, or "email ADDRESS"
    entries: list[DigestEntry] = field(default_factory=list)
    omitted: int = 0
    error: str = ""  # of the last attempt
    has_news: asyncio.Event = field(default_factory=asyncio.Event)
    is_urgent: asyncio.Event = field(default_factory=asyncio.Event)  # a test or new settings end its pause
    task: asyncio.Task[None] | None = None

    @property
    def kind(self) -> str:
        return self.name.partition(" ")[0]

    @property
    def recipient(self) -> str:
        return self.name.partition(" ")[2]

    def add(self, entries: Sequence[DigestEntry], omitted: int) -> None:
        cases = sum(entry.case is not None for entry in self.entries)
        for entry in entries:
            is_case = entry.case is not None
            room = CASES_MAX - cases if is_case else ENTRIES_MAX - (len(self.entries) - cases)
            if room > 0:
                self.entries.append(entry)
                cases += is_case
            else:
                self.omitted += 1
        self.omitted += omitted
        self.has_news.set()

    async def pause(self, seconds: float) -> None:
        await wait_at_most(self.is_urgent, seconds)


@final
@dataclass(eq=False)
class Channels:
    _log: Log
    _active: Callable[[], list[Found]]  # the oldest first
    _on_change: Callable[[], None]
    _machines: Callable[[], list[Machine]] = list
    _channels: dict[str, _Channel] = field(default_factory=dict)

    def restore(self, saved: Any) -> None:
        try:
            for name, (rows, omitted) in saved.items():
                entries = [DigestEntry(int(time), str(state), str(text), str(step)) for time, state, text, step in rows]
                self._channels[name] = _Channel(name, entries[:ENTRIES_MAX], int(omitted))
        except (ValueError, TypeError, AttributeError) as error:
            self._log.warning(f"the waiting notifications cannot be read: {error}")

    def to_save(self) -> dict[str, tuple[list[tuple[int, str, str, str]], int]]:
        saved = {}
        for name, channel in self._channels.items():
            if channel.entries:
                entries, omitted = self._as_told(channel)
                saved[name] = [(entry.time, entry.state, entry.text, entry.step) for entry in entries], omitted
        return saved

    def _as_told(self, channel: _Channel) -> tuple[list[DigestEntry], int]:
        """Return the entries of the next message, and how many more there are."""
        entries = list(channel.entries)
        if any(entry.case for entry in entries):
            entries = shared(entries, self._machines(), self._active())
        return entries[:ENTRIES_MAX], channel.omitted + len(entries[ENTRIES_MAX:])

    def configure(self, settings: AlarmSettings) -> None:
        self._settings = settings
        wanted = [*settings.alarm_channels(), *map(_channel_of, settings.alarms_email_to)]
        for name in set(self._channels).difference(wanted):
            removed = self._channels.pop(name)
            if removed.task is not None:
                removed.task.cancel()
        for name in wanted:
            channel = self._channels.setdefault(name, _Channel(name))
            if channel.task is None:
                channel.task = asyncio.create_task(self._beat(channel) if name == HEARTBEAT else self._deliver(channel))
            elif channel.error:
                channel.is_urgent.set()

    def stop(self) -> None:
        for channel in self._channels.values():
            if channel.task is not None:
                channel.task.cancel()

    def status(self) -> dict[str, WebhookStatus]:
        found: dict[str, WebhookStatus] = {}
        for channel in self._channels.values():
            row = found.setdefault(channel.kind, {"pending": 0, "dropped": 0, "error": None})
            row["pending"] = max(row["pending"], len(channel.entries))
            row["dropped"] = max(row["dropped"], channel.omitted)
            row["error"] = row["error"] or channel.error or None
        return found

    def tell(self, changes: Sequence[News]) -> None:
        is_test = any(news.state == "test" for news in changes)
        entries: list[DigestEntry] = []  # made only if there is a channel
        for channel in self._channels.values():
            if is_test:
                channel.error = ""
                channel.is_urgent.set()
            elif channel.name == HEARTBEAT:
                continue
            if not channel.recipient:
                entries = entries or [_entry_of(news) for news in changes[:CASES_MAX]]
                channel.add(entries, len(changes) - len(entries))

    async def _deliver(self, channel: _Channel) -> None:
        failures = 0
        quiet_s = QUIET_S
        while True:
            if not channel.entries:
                quiet_s = QUIET_S
                channel.has_news.clear()
                await channel.has_news.wait()
                await channel.pause(GATHER_S)
            is_test = channel.entries[-1].state == "test"
            if not await self._attempt(channel):
                await channel.pause(backoff(RETRY_S, RETRY_S_MAX, failures))
                failures += 1
                continue
            failures = 0
            if not is_test:
                await channel.pause(quiet_s)
                quiet_s = backoff(quiet_s, QUIET_S_MAX)

    async def _beat(self, channel: _Channel) -> None:
        while True:
            await self._attempt(channel)
            await channel.pause(HEARTBEAT_S)

    def _digest_for(self, channel: _Channel) -> Digest:
        """Also name active alarms if the channel is full, or at a test, with which a new channel begins."""
        active, newest = self._active(), []
        entries, omitted = self._as_told(channel)
        if omitted or any(entry.state == "test" for entry in channel.entries):
            told = {entry.text for entry in channel.entries}
            for alarm in reversed(active):
                if (text := one_line(alarm.text)) not in told:
                    newest.append(DigestEntry(utc_ms(), "alarm", text, one_line(alarm.step)))
                if len(newest) == STILL_ACTIVE_MAX:
                    break
        return Digest(socket.gethostname(), entries, omitted, len(active), newest)

    async def _attempt(self, channel: _Channel) -> bool:
        channel.is_urgent.clear()
        count, omitted = len(channel.entries), channel.omitted  # more may come while they are sent
        try:
            digest = self._digest_for(channel)
            send = partial(_send, channel.kind, channel.recipient, self._settings)
            outcome = await in_thread(partial(send, digest))
            if outcome.is_content_refused and digest.entries:
                refusal = outcome.error
                outcome = await in_thread(partial(send, _stand_in(digest)))
                if outcome.is_sent:
                    self._log.warning(f"a {channel.name} notification was replaced by a plain one: {refusal}")
        except Exception as fault:  # out of threads or descriptors: delivery must resume afterwards
            outcome = _Outcome(False, f"{type(fault).__name__}: {fault}")
        if outcome.error and outcome.error != channel.error:
            self._log.warning(f"the {channel.name} notification fails: {outcome.error}")
        channel.error = outcome.error
        for name in map(_channel_of, outcome.deferred):
            if name in self._channels:
                self._channels[name].add(channel.entries[:count], omitted)
        if outcome.is_sent and count:
            del channel.entries[:count]
            channel.omitted -= omitted
            if channel.omitted and not channel.entries:  # it was full while this was sent
                channel.entries.append(DigestEntry(utc_ms(), "alarm", "more has changed than a message holds", ""))
            self._on_change()
        return outcome.is_sent


def _stand_in(refused: Digest) -> Digest:
    """Return a short message without any text that a device may have chosen."""
    state = "alarm" if any(entry.state == "alarm" for entry in refused.entries) else refused.entries[0].state
    text = f"your server has refused a message about {len(refused.entries) + refused.omitted} changes of the health"
    return Digest(
        refused.gateway, [DigestEntry(utc_ms(), state, text, "open the gateway's Overview")], 0, refused.active
    )


def _channel_of(recipient: str) -> str:
    return f"{EMAIL} {recipient}"


def _entry_of(news: News) -> DigestEntry:
    step, found = "" if news.alarm is None else one_line(news.alarm.step), news.alarm or news.ended
    case = found if found is not None and is_of_machine(found.as_reason()) else None
    return DigestEntry(utc_ms(), news.state, one_line(news.text), step, case, news.ending)


def _send(name: str, recipient: str, settings: AlarmSettings, digest: Digest) -> _Outcome:
    """Blocks. The libraries are imported late, because they take memory that most gateways do not need."""
    if name == EMAIL:
        try:
            error = mail.send(settings, digest, recipient)
        except mail.PartlyRefusedError as refusal:
            return _Outcome(True, str(refusal), refusal.deferred)
        except mail.ContentRefusedError as refusal:
            return _Outcome(False, str(refusal), is_content_refused=True)
        return _Outcome(not error, error)

    if name == TEAMS:
        error = call(settings.alarms_teams_url, teams_body(digest), settings.alarms_webhook_ca)
    elif name == SLACK:
        error = call(settings.alarms_slack_url, slack_body(digest), settings.alarms_webhook_ca)
    else:
        error = call(settings.alarms_heartbeat_url, None, settings.alarms_webhook_ca)
    return _Outcome(not error, error, is_content_refused=refuses_content(error))
