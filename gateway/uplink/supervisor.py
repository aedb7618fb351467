"""Run one uplink: connect, monitor the connection and its TLS files, and report its state."""

import asyncio
import random
import secrets
from typing import Any, Final, NamedTuple, cast, final

from gateway.core.base.uplink_config import (
    BEAT,
    CONNECTED,
    DENIED,
    FORGOTTEN,
    LOST,
    OUT,
    REFUSED,
    STATUS,
    UNWELCOME,
    Event,
    Login,
)
from gateway.mqtt.reasons import reason_name
from gateway.net.connection import Turn
from gateway.settings.uplink import UplinkRow
from gateway.settings.uplink_kinds import Remote
from gateway.uplink import course
from gateway.uplink.course import UplinkStateMachine
from gateway.uplink.dial import DialError, OpenConnection, dial, why
from gateway.uplink.fallbacks import WILL_CODES, Fallbacks
from gateway.uplink.files import Files
from gateway.uplink.link import attach
from gateway.uplink.login import client_id_of, login_of, refusal, rule_problem, status_topic_of
from gateway.uplink.remembered import SavedState
from gateway.util.log import Log

UNKNOWN_LEVEL_CODES: Final = (1, 2)  # with which a 3.1.1 CONNACK may answer the bridge bit
LOOK_MS: Final = 5_000  # poll interval for files and counters


class Site(NamedTuple):
    """State shared by all uplinks."""

    turn: Turn
    log: Log
    remembered: SavedState


@final
class Supervisor:
    """Runs on the event loop from ``start`` to ``stop``."""

    def __init__(self, row: UplinkRow, site: Site, paused: bool) -> None:
        now = site.turn.now()
        self.row = row
        self.client_id = client_id_of(row, site.remembered.gateway_id)
        self.denied: dict[str, int] = {}  # refused filter -> reason code
        self._site = site
        self._course = UplinkStateMachine(len(row.addresses), row.hold_off_ms, row.heartbeat_ms, now)
        self._port = site.turn.router.uplinks
        self._files = Files((row.ca, row.cert, row.key))
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._dialling: asyncio.Task[None] | None = None
        self._held: OpenConnection | None = None  # the current connection
        self._login = Login(row.name, "", self.client_id)  # of this link
        self._fallbacks = Fallbacks()
        self._isolating = False  # the core suspects a message of ending the last connection
        self._expiry_s = -1  # the session expiry that the remote has imposed, -1 = none
        self._wanted: set[str] = set()  # filters that it subscribes to
        self._own_disconnects = 0  # local disconnects whose events are still to come and will be ignored
        self._nonce = secrets.token_hex(4)  # distinguishes our heartbeats from a previous process's
        self._look_at = now
        self._last_error = ""
        self._last_logged = ""  # the last error logged since it was connected
        self._shown = ""  # the state last published locally
        self._rate = (now, 0, 0.0)  # time, acknowledged by then, messages/s up to then
        if paused:
            self._course.pause(now)

    def start(self) -> None:
        if problem := rule_problem(self.row):
            self._site.log.warning(f"uplink {self.row.name}: {problem}")
        self._settle(self._site.turn.now())

    def stop(self) -> None:
        """Disconnect. Queued messages are kept."""
        self._cancel()
        self._disconnect(self._site.turn.now())
        self._course.pause(self._site.turn.now())
        self._show()

    def pause(self) -> None:
        self._cancel()
        now = self._site.turn.now()
        self._disconnect(now)
        self._course.pause(now)
        self._site.log.info(f"uplink {self.row.name}: paused")
        self._settle(now)

    def resume(self) -> None:
        now = self._site.turn.now()
        self._fallbacks = Fallbacks()
        self._course.resume(now)
        self._settle(now)

    @property
    def address(self) -> Remote:
        return self.row.addresses[self._course.address]

    def view(self, now: int) -> dict[str, Any]:
        """For ``forebay uplink list``."""
        row = self._port.row(self.row.name, now) or {}
        state, since = self._course.state, self._course.since
        if state == course.PAUSED:
            row["blocked"] = None
        blocked, blocked_ms = row.get("blocked"), row.pop("blocked_ms", 0)
        if blocked and self._course.linked and isinstance(blocked_ms, int):
            state, since = course.STALLED, now - blocked_ms
        notes = self._fallbacks.notes()
        return {
            "name": self.row.name,
            "state": state,
            "since_s": max(now - since, 0) // 1000,
            "address": str(self.address) if self._course.linked else None,
            "addresses": [str(remote) for remote in self.row.addresses],
            "error": (blocked if self._course.linked or row.get("rejecting") else None) or self._course.error or None,
            "last_error": self._last_error or None,
            "warnings": notes,
            "remote_session_expiry_s": self._expiry_s if self._expiry_s >= 0 else None,
            "remote_client_id": self.client_id,
            "denied": dict(self.denied),
            "rate_s": round(self._rate[2], 1) if self._course.linked else 0,
            **{key: value for key, value in row.items() if key not in ("client_id", "kind", "connected", "peer")},
        }

    # events from the core

    def on_event(self, event: Event) -> None:
        now = self._site.turn.now()
        if self._held is None and event.kind in (CONNECTED, BEAT, DENIED, FORGOTTEN):
            return  # from a connection that we closed
        if event.kind == CONNECTED:
            self.denied.clear()
            self._last_logged = ""
            self._course.connected(now, bool(self._login.beat_topic))
            kept = "" if event.present else ", new session (session present = 0)"
            self._site.log.info(f"uplink {self.row.name}: connected to {self.address}{kept}")
            self._forget(event.present, now)
            self._note_expiry(event.expiry_s)
        elif event.kind == UNWELCOME:
            self._do_without(event.text, now)
        elif event.kind == FORGOTTEN:
            self._ask(self._wanted)
        elif event.kind == REFUSED:
            if self._held is None:
                self._own_disconnects = max(self._own_disconnects - 1, 0)
                return
            self._held = None
            self._on_refused(event.code, now)
        elif event.kind == LOST:
            self._on_lost(event, now)
        elif event.kind == BEAT:
            self._on_beat(event.data, now)
        elif event.kind == DENIED:
            self.denied[event.text] = event.code
            self._site.log.warning(
                f"uplink {self.row.name}: {self.address} refuses the subscription to {event.text} (0x{event.code:02x})"
            )
            if event.text == self._login.beat_topic:
                self._course.beat_refused(f"no heartbeat: the subscription to {event.text} is refused")
        self._settle(now)

    def _on_refused(self, code: int, now: int) -> None:
        text, lasting = refusal(code, self.row.version)
        if self._login.bridge and code in UNKNOWN_LEVEL_CODES:
            self._fallbacks.drop_bridge_bit(self._login, True, now)
            self._course.retry("", now, random.random())
        elif self._login.status_topic and code in WILL_CODES:
            self._do_without(STATUS, now)
            self._course.retry("", now, random.random())
        else:
            self._failed(f"CONNECT: {text}", now, lasting)

    def _do_without(self, feature: str, now: int) -> None:
        self._site.log.warning(f"uplink {self.row.name}: {self._fallbacks.reject(self._login, feature, now)}")

    def _note_expiry(self, granted_s: int) -> None:
        granted_s = granted_s if granted_s < self.row.session_expiry_s else -1
        if granted_s >= 0 and granted_s != self._expiry_s:
            self._site.log.warning(
                f"uplink {self.row.name}: {self.address} lowers the session expiry to {granted_s} s: "
                "incoming messages are lost in a longer outage"
            )
        self._expiry_s = granted_s

    def _forget(self, present: bool, now: int) -> None:
        """Unsubscribe from the filters of removed rules, or the remote would send and queue their messages forever."""
        gone = self._site.remembered.asked(self.row.name, self._login.remote) - self._wanted if present else set()
        if gone:
            self._port.unsubscribe(self.row.name, sorted(gone), now)
            self._site.log.info(f"uplink {self.row.name}: no longer subscribed to {', '.join(sorted(gone))}")
        else:
            self._ask(self._wanted)

    def _ask(self, filters: set[str]) -> None:
        try:
            self._site.remembered.ask(self.row.name, self._login.remote, filters)
        except OSError as e:
            self._log_once(f"cannot save its subscriptions: {e.strerror}", True)

    def _on_lost(self, event: Event, now: int) -> None:
        if self._own_disconnects:
            self._own_disconnects -= 1
            return
        if self._held is None:
            return
        held, self._held = self._held, None
        text = event.text or "connection lost"
        if event.code:
            text = f"disconnected by the broker: {reason_name(event.code)} (0x{event.code:02x})"
        elif held is not None and held.error is not None:
            text = why(held.error)
        if event.unanswered and not event.moved:
            text += f", before it answered the SUBSCRIBE to {', '.join(event.unanswered[:3])}"
        if not self._course.linked:
            if self._login.bridge:
                self._fallbacks.drop_bridge_bit(self._login, False, now)
                self._course.retry("", now, random.random())
            else:
                self._failed(text, now, False)
            return
        self._log_once(f"{self.address}: {text}")
        self._isolating = event.blamed
        if event.blamed:
            self._course.retry(self._last_error, now, random.random())
        else:
            self._course.lost(self._last_error, now, random.random(), event.moved)

    def _on_beat(self, data: bytes, now: int) -> None:
        nonce, _, number = data.decode("ascii", "replace").partition(" ")
        if nonce != self._nonce or not number.isdecimal():
            return
        before = self._course.state
        self._course.beat_back(int(number), now)
        if self._course.state != before:
            self._site.log.info(f"uplink {self.row.name}: forwarding, heartbeat OK from {self.address}")

    # timers

    def _tick(self) -> None:
        self._timer = None
        now = self._site.turn.now()
        try:
            self._act(now)
        finally:  # an exception must not stop the timer
            self._settle(now)

    def _act(self, now: int) -> None:
        before, at = self._course.state, self.address
        action = self._course.tick(now, self._port.received(self.row.name))
        if action == course.LEAVE or self._course.state == course.STALLED != before:
            self._last_error = self._course.error
            self._site.log.warning(
                f"uplink {self.row.name}: {at} accepts messages but does not forward them: {self._course.error}"
            )
        if action == course.DIAL:
            self._dial(self._course.address)
        elif action == course.RETURN:
            self._dial(0)
        elif action == course.LEAVE:
            self._disconnect(now)
        elif action == course.GIVE_UP:
            if self._login.bridge:
                self._fallbacks.drop_bridge_bit(self._login, False, now)
            self._disconnect(now)
            self._failed(f"CONNECT: no answer within {course.HANDSHAKE_MS // 1000} s", now, False)
        elif action == course.BEAT:
            if not self._port.beat(self.row.name, f"{self._nonce} {self._course.beat}".encode(), now):
                self._course.beat_withheld()
        if self._course.linked and now >= self._look_at:
            self._poll(now)

    def _poll(self, now: int) -> None:
        """Reconnect after a certificate renewal, keeping the old connection until the new one is open."""
        self._look_at = now + LOOK_MS
        if self.address.tls and self._files.changed():
            self._site.log.info(f"uplink {self.row.name}: new certificate files, reconnecting")
            self._dial(self._course.address)
        row = self._port.row(self.row.name, now) or {}
        done = row.get("acknowledged", 0)
        then, before, _ = self._rate
        if isinstance(done, int) and now > then:
            self._rate = (now, done, max(done - before, 0) * 1000 / (now - then))

    def _settle(self, now: int) -> None:
        """Reschedule the timer and publish the state. Call after every change."""
        self._show()
        if self._timer is not None:
            self._timer.cancel()
        due = self._course.due
        if self._course.linked:
            due = min(due, self._look_at)
        self._timer = self._loop.call_later(max(due - now, 0) / 1000, self._tick) if due < course.FAR else None
        self._site.turn.touch()

    def _show(self) -> None:
        """Publish the state on the topic that mosquitto's bridges use."""
        state = "1" if self._course.linked else "0"
        if state != self._shown and self.row.status_topics != "off":
            self._shown = state
            topic = status_topic_of(self.row, self.client_id)
            self._site.turn.router.bridge.publish(topic, state.encode(), 1, True, self._site.turn.now())

    # connecting

    def _dial(self, address: int) -> None:
        """Connect in a task, keeping any current connection until the new one is open."""
        if self._dialling is None:
            self._dialling = self._loop.create_task(self._run(address))

    async def _run(self, address: int) -> None:
        remote = self.row.addresses[address]
        try:
            login = login_of(self.row, remote, self.client_id)
            self._fallbacks.apply(login, self._site.turn.now())
            self._files.changed()  # record the files that this connection uses
            held = await dial(self.row, remote)
            if self._isolating:  # a large message may take long; the core's keep alive allows for its size
                held.without_send_timeout()
        except DialError as e:
            self._dialling = None
            now = self._site.turn.now()
            if self._course.linked:
                self._log_once(f"cannot open a new connection to {remote}: {e}")
            else:
                self._failed(str(e), now, e.refused)
            self._settle(now)
            return
        except Exception as e:  # a bug must not stop the retries
            self._dialling = None
            self._site.log.defect(f"uplink {self.row.name}", e)
            now = self._site.turn.now()
            self._failed(type(e).__name__, now, False)
            self._settle(now)
            return
        self._dialling = None
        self._attach(held, login, address)

    def _attach(self, held: OpenConnection, login: Login, address: int) -> None:
        now = self._site.turn.now()
        self._disconnect(now)
        self._course.switched(address, now)
        self._held = held
        self._login = login
        self._wanted = {rule.there for rule in self.row.rules if rule.direction != OUT} | {login.beat_topic} - {""}
        self._ask(self._site.remembered.asked(self.row.name, self._login.remote) | self._wanted)
        remote = self.row.addresses[address]
        # a compiled class cannot inherit from asyncio.Protocol
        held.take(cast(asyncio.Protocol, attach(self._site.turn, login, f"{remote.host}:{remote.port}")))
        self._settle(now)

    def _disconnect(self, now: int) -> None:
        if self._held is not None:
            self._held = None
            self._own_disconnects += 1
            self._port.close(self.row.name, now)
            self._site.turn.touch()

    def _cancel(self) -> None:
        if self._dialling is not None:
            self._dialling.cancel()
            self._dialling = None

    def _failed(self, error: str, now: int, lasting: bool) -> None:
        """Handle a failed connection attempt."""
        text = f"{self.address}: {error}"
        self._log_once(text, lasting)
        self._course.failed(text, now, random.random(), lasting)

    def _log_once(self, text: str, lasting: bool = False) -> None:
        """Log an error unless it repeats the previous one."""
        self._last_error = text
        if text == self._last_logged:
            return
        self._last_logged = text
        if lasting:
            self._site.log.warning(f"uplink {self.row.name}: {text}")
        else:
            self._site.log.noise(f"uplink {self.row.name}", f"uplink {self.row.name}: {text}")
