"""Run one uplink: connect, replace a connection that stalls or is outdated, and report the state.

``UplinkStateMachine`` decides when and where to connect, ``StallWatch`` whether a connection works, and
``RemoteSubscriptions`` which subscriptions must end. The supervisor passes them the core's events and acts.
"""

import asyncio
import contextlib
import random
from typing import Final, cast, final

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import MqttProtocol
from gateway.broker.services.uplink import state_machine
from gateway.broker.services.uplink.connect import DialError, TlsFileWatch, dial
from gateway.broker.services.uplink.core_config import (
    cause_of_connack,
    client_id_of,
    falls_back,
    login_of,
    refusal,
    rule_problem,
    use_v3,
)
from gateway.broker.services.uplink.fallbacks import WILL_CODES, Fallbacks
from gateway.broker.services.uplink.former_addresses import DialTarget
from gateway.broker.services.uplink.line_summary import LineSummary
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.rate_meter import RateMeter
from gateway.broker.services.uplink.remote_subscriptions import RemoteSubscriptions
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.stall_watch import StallWatch
from gateway.broker.services.uplink.state_machine import UplinkStateMachine
from gateway.broker.services.uplink.status_topic import StatusTopic
from gateway.broker.services.uplink.takeovers import Takeovers
from gateway.broker.services.uplink.uplink_log import UplinkLog
from gateway.broker.services.uplink.version_probe import IGNORES_MQTT_5, answers, must_fall_back
from gateway.common.base.uplink_config import (
    BEAT,
    CONNECTED,
    DENIED,
    FORGOTTEN,
    LOST,
    REFUSED,
    STATUS,
    UNWELCOME,
    Event,
    Login,
)
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.uplink_kinds import Remote
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.common.status.uplinks import UplinkStatus, without_client
from gateway.mqtt.packets import V5
from gateway.mqtt.reasons import SESSION_TAKEN_OVER

UNKNOWN_LEVEL_CODES: Final = (1, 2)  # 3.1.1 CONNACK codes that may mean a rejected bridge bit
LOOK_MS: Final = 5_000  # poll interval for files and the rate
SAMPLE_MS: Final = 1_000  # interval between health samples
BLOCKED_MS: Final = 2_000  # without progress, before a cause that the core knows is shown
ID_OFFSET_MAX: Final = 30_000


@final
class Supervisor:
    """Runs one uplink on the event loop from ``start`` to ``stop``. With ``held``, it waits for ``resume`` as if
    paused.
    """

    def __init__(self, row: UplinkRow, site: Site, paused: bool, held: bool = False) -> None:
        now = site.turn.now()
        self.denied: dict[str, int] = {}  # refused filter -> reason code
        self._site = site
        self._port = site.turn.router.port(UplinkPort)
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._dialling: asyncio.Task[None] | None = None
        self._attempt: Link | None = None  # awaits its CONNACK, or the end of ``_link``
        self._link: Link | None = None  # the connection that carries the session
        self._log = UplinkLog(row.name, site.log)
        self._watch = StallWatch(site, self._log, now)
        self._status_topic = StatusTopic(site.turn)
        self._summary = LineSummary(site)
        self._rate = RateMeter(now)
        self._paused = paused  # an operator has paused the uplink
        self._isolating = False  # the core suspects a message of ending the last connection
        self._dead_lettered = 0
        # Packet ids to skip at first, in case another client uses this client id.
        self._id_offset = random.randrange(1, ID_OFFSET_MAX)
        self._look_at = now  # when ``_poll`` is next due
        self._tried_ips = 0  # failed attempts in a row at the current name
        self._use(row, 0, now)
        self._subscriptions = RemoteSubscriptions(row, self.client_id, site, self._log)
        if paused or held:
            self._machine.pause(now)

    def _use(self, row: UplinkRow, address: int, now: int) -> None:
        self.row = row
        self.client_id = client_id_of(row, self._site.remembered.gateway_id)
        self._machine = UplinkStateMachine(len(row.addresses), row.hold_off_ms, now, address)
        self._files = TlsFileWatch((row.ca, row.cert, row.key))
        self._fallbacks = Fallbacks()
        self._takeovers = Takeovers()

    def start(self) -> None:
        if problem := rule_problem(self.row):
            self._log.warn(problem)
        self._settle(self._site.turn.now())

    def reconfigure(self, row: UplinkRow) -> None:
        """Connect with new settings. The old connection stays until that attempt has succeeded or failed."""
        now, link, paused = self._site.turn.now(), self._link, self._machine.state == state_machine.PAUSED
        self._cancel(now)
        old = self.row
        if (row.status_topics, row.status_topic, row.client_id) != (old.status_topics, old.status_topic, old.client_id):
            self._status_topic.show(self.row, self.client_id, connected=False)
        if self._takeovers.contested(now) and client_id_of(row, self._site.remembered.gateway_id) != self.client_id:
            self._subscriptions.disown()
        stays = link is not None and link.remote in row.addresses and row.addresses[0] == self.row.addresses[0]
        self._use(row, row.addresses.index(link.remote) if link is not None and stays else 0, now)
        self._subscriptions.use(row, self.client_id)
        if paused:
            self._machine.pause(now)
        self.start()

    def stop(self, for_good: bool = False) -> None:
        """Disconnect. Queued messages are kept. ``for_good``: also end the remote subscriptions."""
        now = self._site.turn.now()
        if for_good and self._link is not None:
            self._port.unsubscribe(self.row.name, sorted(self._subscriptions.asked(self._link.login)), now)
        self._disconnect(now)
        self._machine.pause(now)
        self._status_topic.show(self.row, self.client_id, connected=False)
        if self._timer is not None:
            self._timer.cancel()

    def pause(self) -> None:
        self._paused = True
        self.stop()
        self._log.info("paused")
        self._settle(self._site.turn.now())

    def resume(self) -> None:
        now = self._site.turn.now()
        self._paused = False
        self._fallbacks = Fallbacks()
        self._machine.resume(now)
        self._settle(now)

    @property
    def address(self) -> Remote:
        return self.row.addresses[self._machine.address]

    def view(self, now: int) -> UplinkStatus:
        """Return the uplink's row of ``forebay uplink list``."""
        row = without_client(self._port.row(self.row.name, now))
        link, health = self._link, self._watch.health
        state, since, error = self._machine.state, self._machine.since, self._machine.error
        if state == state_machine.PAUSED or health.stuck_ms < BLOCKED_MS:
            row["blocked"] = row["blocked_code"] = None
        blocked, blocked_cause = row.get("blocked"), row.get("blocked_code") or failures.UNKNOWN
        cause = failures.UNKNOWN if error and self._machine.linked else self._log.last_cause
        if link is not None and (self._watch.stalled or (blocked and health.stuck_here_ms >= BLOCKED_MS)):
            state, since = state_machine.STALLED, now - health.stuck_here_ms
            error, cause = blocked or self._watch.describe(self.row, link), blocked_cause
        elif link is not None and link.forwards and state == state_machine.CONNECTED:
            state = state_machine.FORWARDING
        elif blocked and row.get("rejecting"):
            error, cause = blocked, blocked_cause
        takeovers = self._takeovers.warning(self.client_id, now)
        doubts = [] if takeovers else self._takeovers.notes(self.client_id, now)
        return {
            "name": self.row.name,
            "state": state,
            "since_s": max(now - since, 0) // 1000,
            "no_progress_s": health.stuck_ms // 1000,
            "has_progressed": health.has_progressed,
            "address": str(link.remote) if link is not None else None,
            "addresses": [str(remote) for remote in self.row.addresses],
            "error": error or None,
            "last_error": self._log.last_error or None,
            "error_code": cause or None,
            "warnings": self._fallbacks.notes() + self._subscriptions.former.notes() + doubts,
            "takeovers": takeovers or None,
            "remote_session_expiry_s": self._subscriptions.expiry_s if self._subscriptions.expiry_s >= 0 else None,
            "remote_client_id": self.client_id,
            "denied": dict(self.denied),
            "rate_s": round(self._rate.per_second, 1) if link is not None else 0,
            **row,
        }

    # events from the core

    def on_event(self, event: Event) -> None:
        now, attempt, link = self._site.turn.now(), self._attempt, self._link
        if attempt is not None and event.login is attempt.login:
            self._on_attempt(attempt, event, now)
        elif link is not None and event.login is link.login:
            self._on_link(link, event, now)
        else:
            return  # the event is from a connection that we closed
        self._settle(now)

    def _on_attempt(self, attempt: Link, event: Event, now: int) -> None:
        """Handle an event of a connection that is not in use yet. If an optional feature may have caused its failure,
        try again without that.
        """
        if event.kind == CONNECTED:
            self._on_connected(attempt, event, now)
        elif event.kind == DENIED:
            self._on_link(attempt, event, now)
        elif event.kind in (REFUSED, LOST):
            self._attempt = None
            login, refused = attempt.login, event.kind == REFUSED
            is_former = self._subscriptions.former.is_former(login.remote, login.client_id)
            lacks_mqtt_5 = refused and falls_back(self.row, event.code)
            if not refused and login.version == V5:
                self._fallbacks.note_mqtt_5_unanswered(login)
            if lacks_mqtt_5:
                self._fallbacks.drop_mqtt_5(login, now)
                self._log.info(f"{attempt.remote} refuses MQTT 5: falling back to MQTT 3.1.1")
            if is_former or attempt.remote not in self.row.addresses:
                self._failed(attempt.remote, attempt.why_ended(event), now, False)
            elif lacks_mqtt_5:
                self._again(attempt, now)
            elif login.bridge and (not refused or event.code in UNKNOWN_LEVEL_CODES):
                self._fallbacks.drop_bridge_bit(login, refused, now)
                self._again(attempt, now)
            elif refused and login.status_topic and event.code in WILL_CODES:
                self._do_without(login, STATUS, now)
                self._again(attempt, now)
            else:
                failure, lasting = attempt.why_ended(event), False
                if refused:
                    text, lasting = refusal(event.code, login.version)
                    failure = Failure(f"CONNECT: {text}", cause_of_connack(event.code))
                self._failed(attempt.remote, failure, now, lasting, self._try_next_ip(attempt), attempt.address)

    def _again(self, attempt: Link, now: int) -> None:
        """Retry at once, without the feature that the broker refused."""
        if self._machine.linked:
            self._dial(attempt.address, attempt.login.visits)
        else:
            self._machine.retry("", now, random.random())

    def _try_next_ip(self, link: Link) -> bool:
        """Prefer the host name's next IP address, and return whether that address is still untried."""
        candidate = link.held.candidate
        if candidate is None:
            return False
        candidate.failed()
        self._tried_ips = (self._tried_ips + 1) % candidate.count
        return self._tried_ips != 0

    def _on_connected(self, link: Link, event: Event, now: int) -> None:
        self._attempt, self._link = None, link
        self._id_offset = self._tried_ips = 0
        self.denied.clear()
        if link.login.version == V5:
            self._fallbacks.note_mqtt_5_accepted(link.login)
        self._log.connected()
        self._machine.connected(link.address, now)
        self._watch.connected(link, now)
        if link.login.visits:
            self._log.info(f"closing the session that was left at {link.remote}")
            return self._dial(0)
        session_note = "" if event.present else ", new session (session present = 0)"
        self._log.info(f"connected to {link.remote}{session_note}")
        self._subscriptions.connected(link, event, now)

    def _on_link(self, link: Link, event: Event, now: int) -> None:
        if event.kind == LOST:
            self._on_lost(link, event, now)
        elif event.kind == BEAT:
            self._watch.on_beat(link, event.data)
        elif event.kind == UNWELCOME:  # the broker disconnects because of the status or the heartbeat topic
            self._takeovers.explained()
            self._do_without(link.login, event.text, now)
        elif event.kind == FORGOTTEN and self._attempt is None:  # the broker has acknowledged all UNSUBSCRIBEs
            self._subscriptions.set_asked(link.login, self._subscriptions.wanted(link.login))
        elif event.kind == DENIED:
            self.denied[event.text] = event.code
            self._log.warn(f"{link.remote} refuses the subscription to {event.text} (0x{event.code:02x})")
            if event.text == link.login.beat_topic:
                link.beat_at, link.beat_missing = state_machine.FAR, False
                self._machine.error = f"no heartbeat: the subscription to {event.text} is refused"

    def _on_lost(self, link: Link, event: Event, now: int) -> None:
        """Handle the end of the connection in use: look for signs of a takeover, and schedule the next attempt."""
        self._link = None
        attempt = self._attempt
        if event.replaced and attempt is not None:  # its replacement is under way
            if attempt.login.ends_filters and event.vacated:
                self._subscriptions.set_asked(link.login, set())
            return self._machine.dialling(attempt.address, now)
        if not self._machine.linked:
            return  # it had the previous settings
        failure = link.why_ended(event)
        self._log.error(f"{link.remote}: {failure.text}", failure.cause)
        self._cancel(now)
        self._isolating = event.blamed  # the core looks for a message that caused it, and paces the attempts
        named = event.code == SESSION_TAKEN_OVER  # the broker itself says that it was a takeover
        if not named and (event.code or isinstance(link.held.error, TimeoutError)):
            self._takeovers.unstable()
        elif named or (event.unprovoked and not event.unanswered):
            before = self._takeovers.notes(self.client_id, now)
            self._takeovers.note(named, now, isinstance(link.held.error, ConnectionError))
            for warning in set(self._takeovers.notes(self.client_id, now)) - set(before):
                self._log.warn(warning)
        if event.blamed or named:
            self._machine.retry(self._log.last_error, now, random.random())
        elif self._machine.lost(self._log.last_error, now, random.random(), event.moved) and not event.moved:
            self._try_next_ip(link)
        self._machine.due = max(self._machine.due, now + self._takeovers.pause_ms(random.random()))

    def _do_without(self, login: Login, feature: str, now: int) -> None:
        self._log.warn(self._fallbacks.reject(login, feature, now))

    # timers

    def _tick(self) -> None:
        self._timer = None
        now = self._site.turn.now()
        try:
            self._observe(now)
            self._act(now)
        finally:  # an exception must not stop the timer
            self._settle(now)

    def _observe(self, now: int) -> None:
        activity = self._port.activity(self.row.name)
        self._watch.observe(self.row, self._link, activity, self._paused, now)
        if activity.dead_lettered != self._dead_lettered:
            self._dead_lettered = activity.dead_lettered
            self._takeovers.explained()
        if not self._watch.health.stuck_ms:
            self._machine.progressed()

    def _act(self, now: int) -> None:
        link, name = self._link, self.row.name
        if link is not None:
            self._watch.beat_if_due(self.row, link, now)
            self._summary.send_if_due(self.row, link, now)
        if self._port.connection_to_central(name) is not None:
            self._site.send_facts(self.row)
        if link is not None and not self._watch.health.answered and now - self._machine.since >= SAMPLE_MS // 2:
            self._port.ping(name, now)
        if self._dialling is not None or self._attempt is not None:
            return
        if self._machine.state == state_machine.REFUSED and self._files.changed():
            self._machine.retry(self._machine.error, now, chance=0)  # the new files may be the repair
        candidate = link.held.candidate if link is not None else None
        spare = candidate.count - 1 if candidate is not None else 0
        address = self._machine.tick(
            now, self._watch.stalled, spare, 0 if self._watch.stalled else self._subscriptions.unvisited()
        )
        if address is not None:
            if self._watch.stalled and candidate is not None:
                candidate.failed()
            # Leaving a working connection to the first address is only a visit.
            self._dial(address, self._machine.linked and not self._machine.address and not self._watch.stalled)
        elif self._machine.linked and now >= self._look_at:
            self._poll(now)

    def _poll(self, now: int) -> None:
        """Reconnect after a certificate renewal, check a fallback of the MQTT version, and measure the rate."""
        self._look_at = now + LOOK_MS
        if self.address.tls and self._files.changed():
            self._log.info("new certificate files, reconnecting")
            self._dial(self._machine.address)
        elif self._link is not None and self._must_probe(self._link.login, now):
            self._dialling = self._loop.create_task(self._recheck_version(self._link))
        row = self._port.row(self.row.name, now)
        acknowledged = row["acknowledged"] if row else 0
        if isinstance(acknowledged, int):
            self._rate.sample(acknowledged, now)

    def _settle(self, now: int) -> None:
        """Sample the health, reschedule the timer and publish the state. Call after every change."""
        self._observe(now)
        link = self._link
        replacing = self._attempt is not None and self._attempt.login.replaces and self._status_topic.connected
        self._status_topic.show(self.row, self.client_id, link is not None or replacing)
        if self._timer is not None:
            self._timer.cancel()
        due = min(self._machine.due, now + SAMPLE_MS, link.beat_at if link is not None else state_machine.FAR)
        self._timer = self._loop.call_later(max(due - now, 0) / 1000, self._tick)
        self._site.turn.touch()

    # connecting

    def _dial(self, address: int, visits: bool = False) -> None:
        """Connect in a task. A current connection stays until the new one has its CONNACK."""
        row = self.row
        if address < len(row.addresses):
            target = DialTarget(row, row.addresses[address], self.client_id)
        else:  # whatever becomes of the visit, the first address is next
            former = self._subscriptions.former
            target = former.visit(former.left()[address - len(row.addresses)])
            address = 0
        self._dialling = self._loop.create_task(self._run(target, address, visits))

    async def _run(self, target: DialTarget, address: int, visits: bool) -> None:
        remote = target.remote
        try:
            login = await self._login(target, visits)
            if not self._subscriptions.former.admits(target, login):
                raise DialError("login", "the former session is given up")
            self._files.changed()  # record the files that this connection uses
            held = await dial(target.row, remote)
            if self._isolating:  # a large message may take long; the core's keep alive allows for its size
                held.without_send_timeout()
            self._attach(Link(held, login, remote, address))
        except DialError as e:
            self._failed(remote, Failure(str(e), e.cause), self._site.turn.now(), e.refused, unreachable=True)
        except Exception as e:  # a bug must not stop the retries
            self._log.defect(e)
            self._failed(remote, Failure(type(e).__name__), self._site.turn.now(), False)
        if self._dialling is asyncio.current_task():
            self._dialling = None
        self._settle(self._site.turn.now())

    async def _login(self, target: DialTarget, visits: bool) -> Login:
        """Build the login for one connection attempt. Raises DialError."""
        now = self._site.turn.now()
        login = login_of(*target)
        if login.version == V5 and self._must_probe(login, now):
            await self._probe_version(target, login)
        if self._fallbacks.lacks_mqtt_5(login, now):
            use_v3(login, target.row)
        self._fallbacks.apply(login, now)
        login.contested, login.id_offset, login.visits = self._takeovers.contested(now), self._id_offset, visits
        if visits:
            login.beat_topic = login.status_topic = ""
        with contextlib.suppress(TimeoutError):  # the gateway id goes to disk first, unless the disk hangs
            await asyncio.wait_for(asyncio.shield(self._site.save_soon()), self.row.connect_timeout_ms / 1000)
        return login

    async def _recheck_version(self, link: Link) -> None:
        """Return to MQTT 5 if the broker's silence was a network fault after all. Otherwise the link stays as it is."""
        self._fallbacks.drop_mqtt_5(link.login, self._site.turn.now())
        try:
            has_mqtt_5 = await answers(self.row, link.remote, V5)
        except DialError:
            has_mqtt_5 = False
        finally:
            if self._dialling is asyncio.current_task():
                self._dialling = None
        if has_mqtt_5:
            self._fallbacks.note_mqtt_5_accepted(link.login)
            self._dial(self._machine.address)

    def _must_probe(self, login: Login, now: int) -> bool:
        return self._fallbacks.may_ignore_mqtt_5(login) and not self._fallbacks.lacks_mqtt_5(login, now)

    async def _probe_version(self, target: DialTarget, login: Login) -> None:
        """Raises DialError."""
        if await must_fall_back(target.row, target.remote):
            self._fallbacks.drop_mqtt_5_briefly(login, self._site.turn.now())
            self._log.info(f"{target.remote}: {IGNORES_MQTT_5}: falling back to MQTT 3.1.1")
        else:
            self._fallbacks.forget_unanswered(login)

    def _attach(self, attempt: Link) -> None:
        login, old = attempt.login, self._link
        login.ip, login.replaces = attempt.ip, old is not None
        self._subscriptions.replacing(old, attempt)
        self._attempt = attempt
        # The connection sends CONNECT, and the core reports the CONNACK and the disconnect as events.
        # A compiled class cannot inherit from asyncio.Protocol.
        attempt.held.take(cast(asyncio.Protocol, MqttProtocol(self._site.turn, login.remote, False, login)))

    def _disconnect(self, now: int) -> None:
        self._cancel(now)
        self._link = None
        self._port.close(self.row.name, now)
        self._site.turn.touch()

    def _cancel(self, now: int) -> None:
        """Give up the attempt in progress."""
        if self._dialling is not None and self._dialling is not asyncio.current_task():
            self._dialling.cancel()
        self._dialling = None
        if self._attempt is not None:
            self._attempt = None
            if self._link is not None:
                self._port.abandon(self.row.name, now)
            else:
                self._port.close(self.row.name, now)

    def _failed(
        self,
        remote: Remote,
        failure: Failure,
        now: int,
        lasting: bool,
        again: bool = False,
        at: int = 0,
        unreachable: bool = False,
    ) -> None:
        """Handle a failed attempt. ``again``: the name of the address ``at`` has an untried IP address."""
        link = self._link
        if self._machine.linked and link is not None and not link.login.visits:
            self._log.error(f"cannot open a new connection to {remote}: {failure.text}", failure.cause)
            if again:
                self._dial(at, not self._machine.address and not self._watch.stalled and at != 0)
            return
        if link is not None:  # it has the previous settings, or carries no outgoing messages
            self._disconnect(now)
            self._machine.dialling(self.row.addresses.index(remote), now)
        self._takeovers.unstable()
        text = f"{remote}: {failure.text}"
        self._log.error(text, failure.cause, lasting)
        self._machine.failed(text, now, random.random(), lasting, again, unreachable)
