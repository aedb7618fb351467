"""Watch the admitted lines of a central gateway: the logins in ``timestamp.trusted_users``.

A line is silent while its login has no connection. A login that has only been used by a program, and never by a
gateway's uplink, is no line. The state table keeps what was last known of each login, for the time after a restart.
"""

import contextlib
import json
from typing import Final, NamedTuple, final

from gateway.broker.features.line_port import LinePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.services.base import Context, Service
from gateway.broker.services.uplink.summary_format import decoded
from gateway.common.base.wording import natural_order
from gateway.common.settings.table import Settings
from gateway.common.status.line_gateways import AWAITED, CONNECTED, SILENT, LineRow, Summary

ROW_PREFIX: Final = "line gateway "
_SHARERS_SHOWN: Final = 5


class _Known(NamedTuple):
    is_line: bool = True
    was_seen: bool = False
    left_utc: int | None = None  # None while it is connected, and if that time was lost in a crash
    summary: Summary | None = None

    @property
    def milestones(self) -> tuple[object, ...]:
        """What is worth a write to the disk. The rest of the summary changes all the time."""
        return self.is_line, self.was_seen, self.left_utc is None, self.summary and self.summary["version"]


@final
class LineWatch(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._port, self._state = context.turn.router.port(LinePort), context.turn.router.port(StatePort)
        stored = context.take_rows(ROW_PREFIX)
        self._known = {key.removeprefix(ROW_PREFIX): _restored(data) for key, data in stored.items()}
        self._expected_since: dict[str, int] = {}  # by login, in the order of the rows

    def configure(self, settings: Settings) -> None:
        now, logins = self.context.turn.now(), sorted(settings.timestamp_trusted_users, key=natural_order)
        for login in {*self._known, *self._expected_since} - set(logins):
            self._port.forget(login)
            if self._known.pop(login, None) is not None:
                self._state.keep(ROW_PREFIX + login, None, now)
        self._expected_since = {login: self._expected_since.get(login, now) for login in logins}

    def status(self) -> list[LineRow]:
        """The alarms ask every few seconds, which also keeps the stored rows current."""
        now = self.context.turn.now()
        return [self._row(login, known, now) for login in self._expected_since if (known := self._learn(login)).is_line]

    def stop(self) -> None:
        for login in self._expected_since:
            self._learn(login, is_leaving=True)

    def _learn(self, login: str, is_leaving: bool = False) -> _Known:
        before, contact = self._known.get(login, _Known()), self._port.contact(login)
        if contact is None:
            return before
        has_left = is_leaving or not contact.is_connected()
        known = self._known[login] = _Known(
            is_line=contact.is_gateway or (before.was_seen and before.is_line),
            was_seen=True,
            left_utc=self._state.utc_ms(contact.heard_at()) if has_left else None,
            summary=decoded(contact.summary),
        )
        if known.milestones != before.milestones:
            self._state.keep(ROW_PREFIX + login, json.dumps(known._asdict()).encode(), self.context.turn.now())
            self.context.turn.touch()
        return known

    def _row(self, login: str, known: _Known, now: int) -> LineRow:
        contact = self._port.contact(login)
        is_connected = contact is not None and contact.is_connected()
        heard_at = self._expected_since[login] if contact is None else contact.heard_at()
        seen_utc = known.left_utc if contact is None else self._state.utc_ms(heard_at)
        row: LineRow = {
            "name": login,
            "state": CONNECTED if is_connected else SILENT if known.was_seen else AWAITED,
            "silent_s": 0 if is_connected else max(now - heard_at, 0) // 1000,
            "last_seen_s": None if seen_utc is None else max(self._state.utc_ms(now) - seen_utc, 0) // 1000,
            "summary": known.summary,
        }
        if contact is not None and len(client_ids := contact.client_ids()) > 1:
            row["shared_by"] = client_ids[:_SHARERS_SHOWN]
        if contact is not None and is_connected and contact.facts.fault:
            row["facts_fault"] = contact.facts.fault
        return row


def _restored(data: bytes) -> _Known:
    with contextlib.suppress(ValueError, TypeError, KeyError):
        row = json.loads(data)
        return _Known(row["is_line"], row["was_seen"], row["left_utc"], decoded(json.dumps(row["summary"]).encode()))
    return _Known()
