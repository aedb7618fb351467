"""Manage all uplinks: configuration, commands and status."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, final

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request, Service
from gateway.broker.services.uplink.centrals import NO_CENTRAL, after_connecting, node_rules, with_rules
from gateway.broker.services.uplink.core_config import uplink_of
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.supervisor import Supervisor
from gateway.common.base.destinations import uplink_id
from gateway.common.base.uplink_config import CONNECTED, Event
from gateway.common.control import commands
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.table import Settings
from gateway.common.status.uplinks import OrphanSession, UplinkStatus, without_client
from gateway.common.util.masking import mask_urls_in

HOPS_MAX: Final = 8  # gateways that a message may come through


@final
class Uplinks(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        turn, log = context.turn, context.log
        self._turn, self._log = turn, log
        self._held = context.held
        self._remembered = SavedState(settings.data_dir)
        if self._remembered.note:
            log.warning(self._remembered.note)
        self._site = Site(turn, log, self._remembered)
        self._site.problems = lambda: context.problems()  # the alarms set that function later
        self._site.send_facts = self._send_facts
        self._renaming = ("", "")  # the old and the new name, announced for the next settings
        self._uplinks: dict[str, Supervisor] = {}

    def _send_facts(self, row: UplinkRow) -> None:
        self.context.service("facts")  # few gateways are lines, so it is loaded only now
        self.context.send_facts(row)

    def configure(self, settings: Settings) -> None:
        self._site.name = settings.name
        self.apply(settings.uplink, self._turn.now())
        if self._held and not self.context.held:
            self._release()

    def apply(self, rows: Sequence[UplinkRow], now: int) -> None:
        """Apply the configuration without interrupting unchanged uplinks."""
        wanted = {row.name: row for row in rows}
        if wanted and not self._uplinks:
            self._site.save_soon()  # a new gateway ID
        old, new = self._renaming
        self._renaming = ("", "")
        if old in self._uplinks and old not in wanted and new in wanted and new not in self._uplinks:
            self._uplinks.pop(old).stop()
            self._turn.router.port(UplinkPort).rename(old, new, now)
            self.context.renamed_uplink = (old, new)
            self._remembered.rename(old, new)
            self._site.save_soon()
        for name in [name for name in self._uplinks if name not in wanted]:
            self._uplinks.pop(name).stop(for_good=True)
            self._remembered.set_central(name, None)
        for name, row in self._configure_core(rows, now).items():
            supervisor = self._uplinks.get(name)
            if supervisor is not None and supervisor.row == row:
                continue
            if row.insecure:
                self._log.warning(f"uplink {name}: insecure = true: the remote broker's certificate is not verified")
            if supervisor is not None:
                supervisor.reconfigure(row)
            else:
                self._uplinks[name] = Supervisor(row, self._site, name in self._remembered.paused, self._held)
                self._uplinks[name].start()

    def _configure_core(self, rows: Sequence[UplinkRow], now: int) -> dict[str, UplinkRow]:
        """Return the rows as they run, with the rules that take the place of a Sparkplug replay."""
        running, uplinks = {}, []
        for row in rows:
            rules = node_rules(row, self._remembered.centrals.get(row.name, NO_CENTRAL))
            running[row.name] = with_rules(row, rules)
            uplinks.append(uplink_of(running[row.name]))
            uplinks[-1].node_rules = rules
        self.context.uplinks_with_nodes = {uplink.name for uplink in uplinks if uplink.node_rules}
        self._turn.router.port(UplinkPort).configure(uplinks, self._remembered.gateway_id, HOPS_MAX, now)
        return running

    def _release(self) -> None:
        """Allow the uplinks that are not paused to connect."""
        self._held = False
        for name, supervisor in self._uplinks.items():
            if name not in self._remembered.paused:
                supervisor.resume()

    def run(self) -> None:
        """Dispatch the core's events to the supervisors."""
        for event in self._turn.router.port(UplinkPort).take_events():
            supervisor = self._uplinks.get(event.uplink)
            if supervisor is not None:
                supervisor.on_event(event)
                if event.kind == CONNECTED and not event.login.visits:
                    self._note_central(supervisor.row, event)

    def _note_central(self, row: UplinkRow, event: Event) -> None:
        known = self._remembered.centrals.get(row.name)
        central = after_connecting(known or NO_CENTRAL, row, event.admission, event.is_gateway)
        if central == known:
            return
        self._remembered.set_central(row.name, central)
        self._site.save_soon()
        if node_rules(row, central) != node_rules(row, known or NO_CENTRAL):
            self.context.reconfigure()
        is_new_queue = known is None  # which has begun with the current values
        if not is_new_queue and central.series not in ("", (known or NO_CENTRAL).series):
            self._turn.router.port(UplinkPort).resend_retained(row.name)
            self.context.send_current_values(uplink_id(row.name))

    def stop(self) -> None:
        for supervisor in self._uplinks.values():
            supervisor.stop()

    def status(self) -> list[UplinkStatus]:
        """Return the rows of ``forebay uplink list``."""
        now = self._turn.now()
        return [uplink.view(now) for uplink in self._uplinks.values()] + orphan_rows(
            self._turn.router.port(UplinkPort), now
        )

    def command(self, name: str, request: Request) -> Any:
        uplink, to = request.get("name"), str(request.get("to"))
        if name == commands.uplink_rename:  # its state is carried over if the next settings have the new name
            self._renaming = (self._named(uplink).row.name, to)
        elif name == commands.uplink_move:
            if refusal := self._turn.router.port(UplinkPort).move(str(uplink), to, self._turn.now()):
                raise CommandError(refusal)
            self._turn.touch()
        else:
            return self._pause(self._named(uplink), name == commands.uplink_pause)
        return None

    def _pause(self, supervisor: Supervisor, paused: bool) -> asyncio.Future[UplinkStatus]:
        """Pause or resume an uplink. The result follows once the change is saved."""
        self._remembered.pause(supervisor.row.name, paused)
        if paused:
            supervisor.pause()
        else:
            supervisor.resume()
        return asyncio.ensure_future(self._saved(supervisor))

    async def _saved(self, supervisor: Supervisor) -> UplinkStatus:
        try:
            await self._remembered.save()
        except OSError as e:
            raise CommandError(
                f"cannot save the uplink state, so the change lasts only until a restart: {e.filename}: {e.strerror}"
            ) from e
        row: UplinkStatus = mask_urls_in(supervisor.view(self._turn.now()))
        return row

    def _named(self, name: object) -> Supervisor:
        if not self._uplinks:
            raise CommandError("no uplink is configured")
        supervisor = self._uplinks.get(name) if isinstance(name, str) else None
        if supervisor is None:
            raise CommandError(f"no uplink {name}: expected one of {', '.join(self._uplinks)}")
        return supervisor


def orphan_rows(port: UplinkPort, now: int) -> list[UplinkStatus]:
    return [_orphan_row(name, session) for name, session in port.orphans(now).items()]


def _orphan_row(name: str, session: OrphanSession) -> UplinkStatus:
    move = f"run forebay uplink rename {name} NEW"
    if session["orphaned_history"]:
        move = f"add the uplink {name} again with its [uplink.sparkplug] table"
    error = (
        f"{session['orphaned_messages']} messages wait for the broker {name}, which is no longer configured: "
        f"{move}, or forebay uplink remove {name} --discard"
    )
    return {
        "name": name,
        "state": "orphaned",
        "since_s": session["oldest_ms"] // 1000,
        "address": None,
        "addresses": [],
        "error": error,
        "last_error": None,
        "error_code": None,
        "warnings": [],
        "remote_session_expiry_s": None,
        "remote_client_id": "",
        "denied": {},
        "rate_s": 0,
        "remote": None,
        "session_present": None,
        "pause_ms": 0,
        "blocked": None,
        "blocked_code": None,
        "rejecting": False,
        "suspects": 0,
        "throttled_rate": None,
        "mqtt_version": None,
        "remote_is_gateway": False,
        "catch_up_rate": None,
        "pace_lifted_by": None,
        "subscriber_wait_s": None,
        "session_forgotten_at": [],
        "heard_filters": [],
        "refused": {},
        "too_large": 0,
        "dead_topic": None,
        "dead_session": None,
        "dead_letters": 0,
        "possible_duplicates": 0,
        "no_progress_s": None,
        "has_progressed": False,
        "takeovers": None,
        **without_client(session),
        "orphaned_messages": session["orphaned_messages"],
        "orphaned_history": session["orphaned_history"],
    }
