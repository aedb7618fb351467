"""One seed of the plant campaign: phases of traffic and mishaps, hours apart, and the report after each."""

import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access import backup
from gateway.broker_access.restore import restore
from gateway.common.control import commands
from gateway.common.errors import RefusedError
from gateway.manage.operations.queues import requeue
from tests.campaigns.drill.plant import oracle
from tests.campaigns.drill.plant.clock import HOUR_MS, MINUTE_MS, Clock, Moment
from tests.campaigns.drill.plant.devices import Device
from tests.campaigns.drill.plant.engine import Engine
from tests.campaigns.drill.plant.facts import ENGINE, Inbox, Incident, Key
from tests.campaigns.drill.plant.launcher import FULL_DISK_FILE
from tests.campaigns.drill.plant.oracle import Fault, Report
from tests.campaigns.drill.plant.receivers import Receiver
from tests.campaigns.drill.plant.site import MAX_PAYLOAD, NODES, Site

PHASES: Final = 7
HARMLESS_EVERY: Final = 5  # such seeds have only mishaps that lose nothing
ENGINE_EVERY: Final = 8  # one seed in so many keeps the queues of its APPLICATION clients in NATS
RESTARTS_MAX: Final = 3  # they take most of the processor time
PAUSES_MS: Final = (5 * MINUTE_MS, 20 * MINUTE_MS, HOUR_MS, 3 * HOUR_MS)
ERRORS_MS: Final = (-400 * 24 * HOUR_MS, -50 * HOUR_MS, -10 * MINUTE_MS, -20_000, 20_000, 2 * HOUR_MS)
FLOOD_BYTES: Final = 1_400_000  # more than the quota
WRITEBACK_MS: Final = 5 * MINUTE_MS
MARK_MS: Final = 5 * MINUTE_MS  # between two writes of the witness
NEVER: Final = 10**15
FULL_DISK: Final = {"store.error_hold_s": 0}
PAGE: Final = 4096
GRACE_S: Final = 20.0  # for messages at QoS 0 to reach the host


class Backup(NamedTuple):
    """The state of things when a backup was taken."""

    taken: Moment
    times: dict[Moment, int]  # that a later step of the clock moves
    drained: Moment
    values: int
    mapped: int
    confirmed: list[set[Key]]  # by receiver
    unsubscribed: list[Incident]
    file: bytes  # the database of the stopped gateway, if it was copied instead


@final
class Campaign:
    """``run`` raises AssertionError at the first fault. ``story`` tells what happened, and ``seen`` counts it."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.chance = chance = random.Random(seed)
        self.rare = random.Random(f"rare {seed}")  # for mistakes of people and failures of the disk
        self.harmless = seed % HARMLESS_EVERY == 0
        self.story: list[str] = []
        self.seen: Counter[str] = Counter()
        self.clock = Clock(folder / "clock", chance.choice(ERRORS_MS) if chance.random() < 0.4 else 0)
        self.site = Site(folder, self.clock, chance.random() < 0.5, chance)
        self.facts = self.site.facts
        self._backup_file = folder / "backup"
        self._backup: Backup | None = None
        self._restarts = 0
        self._periods: list[tuple[Moment, Moment]] = []
        self._unsubscribed: list[Incident] = []  # until their collector has subscribed again
        self._denied = ""  # a client
        self._ends: list[Moment] = []  # of the runs before a reboot or a restore
        self._drained = self.clock.moment()  # when all queues were last empty
        self._careless = False  # the historian makes mistakes, which its declaration absorbs
        self._has_filled_disk = False
        self._unsaved: list[Incident] = []  # until the gateway starts with room on its disk
        self._silent: Device | None = None
        self._began = self.clock.moment()
        self._stream_lost_in = 0  # a phase
        self._lost_stream: Incident | None = None  # until the gateway has had time to notice
        self._configure()
        if seed % ENGINE_EVERY == ENGINE_EVERY // 2:
            self._add_engine(Engine(folder))
        self._say("settings", (self.clock.error_ms, self.site.settings))

    def _say(self, event: str, detail: object = "") -> None:
        self.seen[event] += 1
        self.story.append(f"{self.clock.gateway_ms()} phase {self.facts.phase}: {event} {detail}")
        self.site.network.note(f"phase {self.facts.phase}:", event, detail)

    def _maybe(self, probability: float) -> bool:
        """Decide on a mishap that can lose values."""
        return self.chance.random() < probability and not self.harmless

    def _rarely(self, probability: float) -> bool:
        return self.rare.random() < probability and not self.harmless

    def _configure(self) -> None:
        site, causes = self.site, self.facts.causes
        if self.chance.random() < 0.5:
            site.settings["collector"] = [
                {"name": "historian", "client_id": "historian", "product": "other", "topics": ["line/#"]}
            ]
            if self.rare.random() < 0.5:
                self._careless = True
                site.settings["collector"][0] |= {"topics": list(site.historian.inbox.filters), "keep_queue": True}
        if self.harmless or self.chance.random() < 0.5:
            site.settings["mqtt.mqueue_store_qos0_persistent"] = True
        else:
            causes.add("qos0_offline")
        if self._maybe(0.3):
            site.uplink["max_age"] = "30m"
            causes |= {"expired", "retention"}
        if self._maybe(0.3):
            site.uplink |= {"max_bytes": 200_000, "when_full": self.chance.choice(["drop_oldest", "drop_newest"])}
            causes |= {"queue_full", "retention"}
        if self._maybe(0.3):
            site.settings["client_type"] = [{"client_id": "mes", "type": "application", "max_age": "30m"}]
            causes.add("retention")
        elif self._maybe(0.4):
            site.mes.session_expiry_s = site.settings["mqtt.session_expiry_interval"] = 1800
            causes.add("session_end")

    def _add_engine(self, engine: Engine) -> None:
        site = self.site
        site.engine = engine
        site.settings |= engine.settings()
        site.settings.setdefault("client_type", [{"client_id": "mes", "type": "application"}])
        site.mes.inbox.reads_engine = True
        site.historian.inbox.reads_engine = "collector" in site.settings
        self._stream_lost_in = 0 if self.harmless else self.rare.randint(2, PHASES)

    def run(self) -> None:
        with self.site as site:
            try:
                site.open()
                for self.facts.phase in range(1, PHASES + 1):
                    self._phase()
                self.facts.phase += 1
                self._recover()
                history = site.ask(lambda: site.manage.ask(commands.history))
                self.seen[f"history {history['state']}, limited by: {history['limited_by']}"] += 1
            finally:
                log = site.gateway.log()
                assert "Traceback" not in log, log[log.find("Traceback") :][:3000]

    def write_evidence(self, folder: Path) -> None:
        """Write the journal of all clients, and a line for each value with what each receiver knows of it."""

        def fate(inbox: Inbox, key: Key) -> str:
            return "lacks" if key not in inbox.got else "unconfirmed" if key in inbox.unconfirmed else "has"

        facts = self.facts
        owed = [(inbox, set(oracle.owed(facts, inbox))) for inbox in facts.inboxes]
        values = [
            f"{one.first.ms} {one.last.ms} phase {one.phase} {one.id} {one.topic} taken={one.taken} "
            + " ".join(f"{inbox.destination}={fate(inbox, one.key)}" for inbox, own in owed if one in own)
            for one in facts.values
        ]
        (folder / "values").write_text("\n".join([*values, *map(str, facts.incidents), f"slack: {facts.slack_ms}\n"]))
        (folder / "journal").write_text("\n".join(self.site.network.journal))

    def _phase(self) -> None:
        site, chance, first = self.site, self.chance, self.clock.moment()
        for one in site.receivers:
            one.recent = set()
        self._silent = self.rare.choice([site.oven, site.meter]) if self.rare.random() < 0.2 else None
        self._outages()
        self._edit_acl()
        self._note_subscriptions()
        if chance.random() < 0.5:  # otherwise the mishaps meet a backlog that is being delivered
            site.settle()
        stalled = self._stall()
        self._traffic()
        if self._restarts < RESTARTS_MAX and chance.random() < 0.4:
            self._restart(first)
            self._note_subscriptions()
            self._traffic()
        site.barrier()
        stalled()
        self._lose_stream()
        if self._backup is None and self._maybe(0.15):
            self._take_backup()
        site.settle()
        if self.facts.phase == 1 or not self.clock.synchronised:  # the mapping may have begun
            site.note_births(first)
        self._periods.append((first, self.clock.moment()))
        if not self.clock.synchronised and chance.random() < 0.3:
            self._step_clock()
            site.skip(1500)
            site.settle()
        for ms in (3000, 70_000, 70_000):  # a gap in a node's sequence is given up, and the records are saved
            site.skip(ms)
        site.pass_replay_window()
        site.settle()
        if self._lost_stream is not None:
            self._lost_stream.last, self._lost_stream = self.clock.moment(), None
        if not site.link.cut and all(one.wanted for one in site.receivers) and self.clock.synchronised:
            self._drained = self.clock.moment()
        site.skip(chance.choice(PAUSES_MS))
        self._check()
        self._check_silence()

    def _recover(self) -> None:
        """End all mishaps. Whatever a receiver lacks then must lie in a gap."""
        site = self.site
        site.link.cut = False
        for one in (site.historian, site.mes, site.host):
            self._set_online(one, True)
        self._allow_all()
        self._note_subscriptions()
        if self.chance.random() < 0.5:
            site.uplink["max_payload"] = "unlimited"
            site.reload()
            site.settle()
            try:
                self._say("requeue", site.ask(lambda: requeue.function(site.manage, "$dead/cloud")))
            except RefusedError:
                self._say("no dead letters")
        site.settle()
        if not self.clock.synchronised:
            self._step_clock(0)
        site.skip(10 * MINUTE_MS)
        found = self._check(oracle.unsettled)
        if self.harmless:
            self._fail_on(oracle.false_alarms(self.facts, found), found)
        self._say("acknowledged", site.acknowledge())
        assert not (still := [gap for gap in site.report(since="7d")["gaps"] if gap["open"]]), f"still open: {still}"
        self.seen.update(f"gap: {gap['cause']}" for gap in found["gaps"])
        self.seen["values"] = sum(value.taken for value in self.facts.values)
        self.seen["values that a receiver lacks"] = sum(
            value.taken and value.key not in inbox.got
            for inbox in self.facts.inboxes
            for value in oracle.owed(self.facts, inbox)
        )

    # Traffic

    def _traffic(self) -> None:
        """Send a burst. It is still on its way, or not yet on disk, when this returns."""
        site, chance = self.site, self.chance
        if self._maybe(0.3):
            device, size = chance.choice([site.oven, site.camera, *site.nodes]), chance.choice([12_000, 30_000, 30_000])
            self._say("flood", device.name)
            self.facts.causes |= {"evicted", "disk"}  # QoS 0 cannot wait for room
            for _ in range(FLOOD_BYTES // size // 8):
                for _ in range(8):
                    device.measure(chance.randbytes(size))
                device.flush()
                site.barrier()
        site.camera.expiry_s = 600 if self._maybe(0.3) else 0
        if site.camera.expiry_s:
            self._say("expiry")
            self.facts.causes.add("expired")
        if self._maybe(0.15):
            self._say("oversized")
            self.facts.causes |= {"refused", "too_large"}
            site.oven.measure(bytes(MAX_PAYLOAD))
        if self._maybe(0.1) and self.facts.phase > 1:
            self._say("garbled")
            self.facts.causes.add("refused")
            chance.choice(site.presses).garbled = True
        if self._maybe(0.15):
            node = chance.choice(site.nodes)
            self._say("sequence gap", node.name)
            self.facts.causes.add("seq_gap")
            node.skip = 2
        for _ in range(chance.randrange(4, 12)):
            for device in site.devices:
                if device is not self._silent:
                    device.measure()
        for device in site.devices:
            device.flush()

    # Mishaps

    def _set_online(self, one: Receiver, online: bool) -> None:
        if online == one.wanted:
            return
        self._say("return" if online else "outage", one.name)
        if one is self.site.historian and self._careless:
            self._make_mistake(one, online)
        one.wanted = online
        if not online:
            one.close()
            self._session_may_end(one)

    def _make_mistake(self, one: Receiver, returns: bool) -> None:
        if returns:
            one.clean, one.qos = self.rare.random() < 0.5, self.rare.choice([0, 1])
            self.seen.update(["clean start"] * one.clean + ["subscription at QoS 0"] * (not one.qos))
        elif one.ready and self.rare.random() < 0.5:
            self._say("unsubscribe", one.name)
            one.unsubscribe()
            self.site.network.until(lambda: one.idle, "UNSUBACK")

    def _session_may_end(self, one: Receiver) -> None:
        if one is self.site.mes and "session_end" in self.facts.causes:
            self._unsubscribed.append(self._incident("no_session", one.name))
            self.facts.ended.add(one.name)
            if one.inbox.reads_engine:  # with a backlog of unknown size
                self._unsubscribed.append(self._incident("session_end", one.name))
                self.facts.incidents.append(Incident("session_end", self._began, self.clock.moment(), one.name))

    def _note_subscriptions(self) -> None:
        self.site.barrier()
        online = {one.name for one in self.site.receivers if one.wanted}
        self.facts.ended -= online
        for one in self._unsubscribed:
            if one.destination in online and (one.cause, one.destination) != ("acl", self._denied):
                one.last = self.clock.moment()
        self._unsubscribed = [one for one in self._unsubscribed if one.last is None]

    def _incident(self, cause: str, destination: str = "") -> Incident:
        self.facts.incidents.append(Incident(cause, self.clock.moment(), None, destination))
        return self.facts.incidents[-1]

    def _outages(self) -> None:
        site = self.site
        for one in (site.historian, site.mes, site.host):
            if self.chance.random() < 0.35:
                self._set_online(one, not one.wanted)
        if self.chance.random() < 0.35:
            self._say("return" if site.link.cut else "outage", "link")
            if site.link.cut:
                site.link.cut = False
            else:
                site.link.fail()

    def _stall(self) -> Callable[[], None]:
        """Perhaps let a receiver or the link hang. Return the function that ends this."""
        site, chance = self.site, self.chance
        one, how = chance.choice([site.historian, site.mes, site.host]), chance.choice(["slow", "deaf", "link", "", ""])
        if how == "link" and not site.link.cut:
            self._say("stall", how)
            site.link.silent = True
            return site.link.fail
        if how not in ("slow", "deaf") or not one.wanted:
            return lambda: None
        self._say("stall", f"{one.name} is {how}")
        setattr(one, how, True)

        def catch_up() -> None:
            one.slow = False
            one.acknowledge()

        return catch_up if how == "slow" else lambda: self._set_online(one, False)

    def _lose_stream(self) -> None:
        """The gateway cannot know which of the messages that it has ever appended were unread."""
        if self.site.engine is None or self.facts.phase != self._stream_lost_in:
            return
        self._say("lost stream", "" if self.site.gateway.running() else "while the gateway is down")
        self._stream_lost_in = 0
        self.site.engine.lose_stream()
        self._lost_stream = Incident("engine", self._began, None, ENGINE)
        self.facts.incidents.append(self._lost_stream)
        self.facts.causes.add("qos0_offline")

    def _edit_acl(self) -> None:
        site = self.site
        if self._denied:
            if self.chance.random() < 0.6:
                self._allow_all()
        elif self._maybe(0.2):
            self._deny(self.clock.moment())
            site.reload()

    def _deny(self, since: Moment) -> None:
        access, topic, client = self.chance.choice(
            [
                ("read", "line/#", "historian"),
                ("read", "line/1/#", "mes"),
                ("read", NODES, "historian"),
                ("read", "cell/#", "mes"),
                ("write", "line/1/#", "oven"),
                ("write", "cell/#", "press1"),
            ]
        )
        self._say("ACL edit", f"{client} may not {access} {topic}")
        self.site.settings["acl"].append({"deny": access, "topic": topic, "client_id": client})
        self.facts.causes.add("acl")
        self._denied = client
        self._unsubscribed.append(self._incident("acl", client))
        first = (topic == NODES and self.site.oldest_unmapped()) or since  # perhaps by the clock of an earlier boot
        if any(one.name == client and one.inbox.reads_engine for one in self.site.receivers):
            first = self._began  # the edit also applies to its backlog
        self.facts.incidents.append(Incident("acl", first, self._unsubscribed[-1].first, client))

    def _allow_all(self) -> None:
        site = self.site
        if not self._denied:
            return
        self._say("ACL edit", "all is allowed")
        del site.settings["acl"][1:]
        site.reload()
        for one in site.receivers:
            if one.name == self._denied and one.ready:
                one.subscribe()
                one.ping()
        self._denied = ""

    def _step_clock(self, error_ms: int | None = None) -> None:
        error_ms = self.chance.choice([0, 0, 0, *ERRORS_MS]) if error_ms is None else error_ms
        step_ms = error_ms - self.clock.error_ms
        self._say("clock step", step_ms)
        misleading = self.clock.ambiguous or (error_ms and self._restarts)
        if abs(step_ms) <= MINUTE_MS or misleading:  # the gateway lists the times by both clocks
            self.facts.slack_ms += abs(step_ms)
        self.site.expect_births()
        if step_ms:  # the mapping has dated values by this clock
            last = self.clock.moment()
            self.facts.incidents.append(Incident("misdated", next(iter(self.clock.provisional()), last), last))
        self.clock.step(error_ms)

    def _take_backup(self, file: bytes = b"", taken: Moment | None = None) -> None:
        self._say("copy" if file else "backup")
        confirmed = [one.inbox.got - one.recent for one in self.site.receivers]
        values = len(self.facts.values), self.site.mapped
        times = taken or self.clock.moment(), self.clock.provisional(), self._drained
        before = Backup(*times, *values, confirmed, self._unsubscribed[:], file)
        try:
            if not file:
                backup.take(self.site.data_dir, {}, self._backup_file, "drill", "now", lambda done, total: None)
            self._backup = before
        except backup.BackupError:
            assert self.site.may_exit, "the backup of an intact store has failed"

    def _restart(self, phase_began: Moment) -> None:
        """Stop or kill the gateway during a burst, and let something happen while it is down."""
        site, chance, kill = self.site, self.chance, self._maybe(0.65)
        self._restarts += 1
        if chance.random() < 0.7:
            site.network.until(lambda: all(one.idle for one in site.devices), "the devices")
        self._say("kill" if kill else "stop")
        crash = self._incident("crash") if kill else None
        self._session_may_end(site.mes)
        site.stop(kill, phase_began)
        stopped_at = self.clock.moment()
        for one in site.receivers:
            one.inbox.unconfirmed |= one.recent
        if crash is not None:
            crash.last, self.facts.exact_totals = stopped_at, False
        down = self._incident("gateway_down")
        may_fill_disk = self.clock.synchronised and not site.may_exit and self._backup is None
        if may_fill_disk and self._rarely(0.3) and not site.host.deaf:  # it would outlast the replay window
            stopped_at = self._run_on_full_disk(crash)
            down = self._incident("gateway_down")
        self.clock.skip(
            min(chance.choice([0, 10 * MINUTE_MS, 2 * HOUR_MS]), 10 * MINUTE_MS if self.harmless else NEVER)
        )
        self.facts.now_ms = self.clock.gateway_ms()
        self._fail_on(oracle.missing(self.facts, stopped := site.report()), stopped)
        self._lose_stream()
        restored = self._restore() if self._backup is not None else None
        alive = stopped_at if restored is None else restored.first  # as the store knows it
        intact = self.clock.synchronised and not site.may_exit and restored is None
        if intact and not kill and not self._has_filled_disk and self._rarely(0.7):
            self._take_backup((site.data_dir / DATABASE).read_bytes(), stopped_at)
        elif intact and self._rarely(0.25):
            return self._lose_database(down, crash)
        if self._maybe(0.3):
            self._damage()
        boot = self.clock.boot
        if not (self.clock.synchronised or site.may_exit) and chance.random() < 0.3:
            self._step_clock()
        elif chance.random() < 0.3:
            error_ms = chance.choice(ERRORS_MS) if self._maybe(0.5) else self.clock.error_ms
            self._say("reboot", error_ms)
            self.clock.reboot(error_ms)
            for one in self._unsubscribed:  # they go on by another clock
                one.last = stopped_at
            self._unsubscribed = [self._incident(one.cause, one.destination) for one in self._unsubscribed]
            if crash is not None and site.settings["durability"] == "os":  # as after a power cut
                crash.last = Moment(stopped_at.ms + WRITEBACK_MS)
            if self._unsaved and error_ms:  # only the witness shows when that run has ended
                self.facts.incidents.append(Incident("no_records", stopped_at, Moment(stopped_at.ms + MARK_MS)))
        if not self._denied and self._maybe(0.15):
            self._deny(stopped_at)
        site.start()
        self._note_start(down, crash)
        if restored is not None:
            restored.last = self.clock.moment()
            witnessed = Moment(stopped_at.ms + MARK_MS) if kill and not self.clock.synchronised else stopped_at
            self.facts.incidents += [Incident("restore", restored.first, witnessed)] * (boot != self.clock.boot)
        if restored is not None or boot != self.clock.boot:  # a clock that was behind can no longer be corrected
            behind = [end for end in self._ends if end.ms > alive.ms]
            self.facts.incidents += [Incident("clock", end, self.clock.moment()) for end in behind]
            self._ends.append(alive)

    def _note_start(self, down: Incident, crash: Incident | None) -> None:
        down.last = self.clock.moment()
        while self._unsaved:
            self._unsaved.pop().last = down.last
        if crash is not None:  # the gateway cannot know how long it ran after its last write
            self.facts.incidents.append(Incident("crash", crash.first, down.last))

    def _run_on_full_disk(self, crash: Incident | None) -> Moment:
        """Run the gateway for some minutes on a disk without free space. Return when it has ended."""
        site, kill = self.site, self.rare.random() < 0.5
        self._say("full disk", "ended by a kill" * kill)
        self._has_filled_disk, self.facts.exact_totals = True, False
        self.facts.causes |= {"disk", "seq_gap"}
        hour = Moment(self._drained.ms // HOUR_MS * HOUR_MS)  # of backdated messages, only the hours are known
        incidents = [Incident(cause, hour) for cause in ("no_records", *["crash"] * kill)]
        self.facts.incidents += incidents
        began = self.clock.moment()
        site.settings |= FULL_DISK
        (marker := site.config.with_name(FULL_DISK_FILE)).touch()
        host_wanted, site.host.wanted = site.host.wanted, site.host.wanted and site.central  # its STATE needs the disk
        site.start()
        self._note_start(self.facts.incidents[-len(incidents) - 1], crash)
        for _ in range(3):
            for device in site.devices:
                device.measure()
                device.flush()
            site.barrier()
            site.skip(3000)  # the recorder dates a refusal by its next tick
            site.skip(67_000)
        site.stop(kill, began)
        site.host.wanted = host_wanted
        marker.unlink()
        for key in FULL_DISK:
            del site.settings[key]
        site.write_settings()
        for inbox in self.facts.inboxes:  # their acknowledgements were not stored
            inbox.unconfirmed |= inbox.got
        self._unsaved += incidents
        self.facts.incidents.append(Incident("disk", hour, self.clock.moment()))  # the next run may have another clock
        return self.clock.moment()

    def _lose_database(self, down: Incident, crash: Incident | None) -> None:
        """Destroy the database. The gateway then knows no undeclared receiver, so all return at once."""
        site, how = self.site, self.rare.choice(["deleted", "emptied", "zeroed"])
        self._say("lost database", how)
        path = site.data_dir / DATABASE
        size = path.stat().st_size
        for file in site.data_dir.glob(DATABASE + "*" if how == "deleted" else DATABASE + "-*"):
            file.unlink()
        if how != "deleted":
            path.write_bytes(bytes(size * (how == "zeroed")))
        lost = Incident("no_records", Moment(0))
        self.facts.incidents.append(lost)
        self.facts.exact_totals, self._backup, site.link.cut = False, None, False
        for one in site.receivers:
            self._set_online(one, True)
            one.inbox.unconfirmed |= one.inbox.got
        del site.settings["acl"][1:]
        self._denied = ""
        site.start_receivers_first()
        self._note_start(down, crash)
        lost.last = self.clock.moment()

    def _restore(self) -> Incident:
        assert self._backup is not None
        then, self._backup = self._backup, None
        self._say("copy back" if then.file else "restore")
        if then.file:  # as cp does: into the same file
            for file in self.site.data_dir.glob(DATABASE + "[-.]*"):
                file.unlink()
            (self.site.data_dir / DATABASE).write_bytes(then.file)
        else:
            restore(self._backup_file, self.site.data_dir, f"old-{self._restarts}", replace=True, files=False)
        self.clock.freeze()

        # The backup's records know no later step of the clock, but its queued messages get those of the history.
        def by_either_clock(moment: Moment, choose: Callable[[int, int], int]) -> Moment:
            return Moment(choose(moment.ms, then.times.get(moment, moment.ms)), moment.true_ms)

        self.site.mapped, self._drained = then.mapped, by_either_clock(then.drained, min)  # its queues are back
        for value in self.facts.values[: then.values]:
            value.first, value.last = by_either_clock(value.first, min), by_either_clock(value.last, max)
        for moment, ms in then.times.items():
            moment.ms = ms
        for value in self.facts.values[then.values :]:  # the time of a later value can be by either clock too
            other_ms = value.first.true_ms + then.taken.ms - then.taken.true_ms
            value.first = Moment(min(value.first.ms, other_ms), value.first.true_ms)
            value.last = Moment(max(value.last.ms, other_ms), value.last.true_ms)
        if waiting := [value for value in self.facts.values[then.mapped : then.values] if value.origin]:
            self.site.note_births(waiting[0].first, waiting[-1].last)  # the first to be mapped begins a session
        for incident in then.unsubscribed:
            incident.last = None
        self._unsubscribed += then.unsubscribed
        for one, before in zip(self.site.receivers, then.confirmed, strict=True):
            one.inbox.unconfirmed |= one.inbox.got - before
        self.facts.exact_totals = False
        self.facts.incidents.append(Incident("restore", then.taken))
        return self.facts.incidents[-1]

    def _damage(self) -> None:
        """Overwrite a page of the database that is in use."""
        path = self.site.data_dir / DATABASE
        data = path.read_bytes()
        starts = [at for at in range(0, len(data), PAGE) if any(data[at : at + PAGE])]
        at, fill = starts[int(self.chance.random() * len(starts))], self.chance.randbytes(PAGE)
        self._say("bad page", at // PAGE)
        with path.open("r+b") as file:
            file.seek(at)
            file.write(fill)
        self.facts.incidents.append(Incident("damaged", self._drained))
        self.facts.damaged_at = self.facts.damaged_at or self.clock.true_ms()
        self.site.may_exit, self.facts.exact_totals = True, False
        for inbox in self.facts.inboxes:  # a queue whose position is lost starts again
            inbox.unconfirmed |= inbox.got

    # Checking

    def _fail_on(self, faults: Iterator[Fault] | list[Fault], found: Report) -> None:
        lines = [f"{one.destination}: {one.text}" for one in faults]
        rows = [str(row) for row in (*found["destinations"], *found["gaps"])]
        assert not lines, "\n".join([*lines, f"in the report from {found['from']} to {found['to']}:", *rows])

    def _judge(self, checks: Callable[[Report], list[Fault]], *period: int, **selection: str) -> Report:
        """Nothing tells when messages at QoS 0 have reached the host, so it is given some time."""
        site, end = self.site, time.monotonic() + GRACE_S
        while True:
            found, self.facts.now_ms = site.report(*period, **selection), self.clock.gateway_ms()
            faults = checks(found)
            if {one.destination for one in faults} != {site.host.inbox.destination} or time.monotonic() > end:
                self._fail_on(faults, found)
                self.seen[f"verdict: {found['verdict']}"] += 1
                return found
            site.network.run_for(0.5)

    def _check_silence(self) -> None:
        """A source that has sent nothing in a phase must not read as complete."""
        if self._silent is None or not self.clock.synchronised or self.facts.slack_ms:
            return
        first, last = (one.ms for one in self._periods[-1])
        sent = (value.first.ms for value in self.facts.values if value.topic == self._silent.topic)
        if first < last and not any(first - 2 * MINUTE_MS <= ms <= last + 2 * MINUTE_MS for ms in sent):
            self._say("silence", self._silent.name)
            found = self.site.report(first, last, source=self._silent.topic)
            assert found["verdict"] not in oracle.GOOD, f"{self._silent.name} was silent: {found}"

    def _check(self, *more: Callable[..., Iterator[Fault]]) -> Report:
        """Check the report of everything, of each phase, and of one phase for one destination and source."""
        facts, site = self.facts, self.site
        site.settle()
        checks = (oracle.missing, oracle.unfounded, *more)
        whole = self._judge(lambda found: [one for check in checks for one in check(facts, found)], 0, oracle.NO_END)
        faults = list(oracle.unhealthy(facts, whole, site.health(), site.report(since="7d")))
        self._fail_on(faults, whole)
        periods = [sorted((first.ms, last.ms)) for first, last in self._periods]
        for period in periods if more else periods[-2:]:
            self._judge(lambda found: list(oracle.missing(facts, found)), *period)
        inbox = self.chance.choice(facts.inboxes)
        source = self.chance.choice(sorted({value.source for value in oracle.owed(facts, inbox)}))
        selection = {"destination": inbox.destination, "source": source}
        self._judge(
            lambda found: list(oracle.missing(facts, found, **selection)), *self.chance.choice(periods), **selection
        )
        return whole
