"""Run one seed: random actions and faults, then recovery with the liveness checks."""

import json
import random
from collections.abc import Callable

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.remote_session import META_KEY
from tests.property.simulation.broker import Broker
from tests.property.simulation.clients import INFLIGHT_MAX, Client, RemoteBroker
from tests.property.simulation.disk import Disk
from tests.property.simulation.history import History, Message
from tests.property.simulation.oracle import Oracle
from tests.property.simulation.scenario import DEAD_LETTERS, GROUP, UPLINK, Role, Scenario

STEPS = 100
RECOVERY_S = 120  # longer than any backoff or delay


def seed_range(text: str) -> range:
    """Parse "SEED" or "START:STOP"."""
    start, _, stop = text.partition(":")
    return range(int(start), int(stop) if stop else int(start) + 1)


class Simulation:
    def __init__(self, seed: int, tracing: bool = False, disk: Disk | None = None, row_bytes: int = 0) -> None:
        self.seed = seed
        self.rng = random.Random(seed)
        self.scenario = Scenario(self.rng)
        if row_bytes:
            self.scenario.settings["row_bytes_max"] = row_bytes
        self.broker = Broker(self.scenario, tracing, disk)
        self.disk = self.broker.disk
        self.history = History()
        self.oracle = Oracle(self.broker, self.history)
        self.clients = [self._client(role) for role in self.scenario.roles]
        self.active = [c for c in self.clients if not c.role.forgotten]
        self.disk.on_read_error = self._mark_unreadable

    def _client(self, role: Role) -> Client:
        return (RemoteBroker if role.name == UPLINK else Client)(role, self.broker, self.history, self.rng)

    def _mark_unreadable(self, records: bytes) -> None:
        for message in self.history.find(records):
            message.unreadable = True

    def run(self) -> None:
        try:
            self._set_up()
            self._disturb()
            self._recover()
        except Exception as error:
            error.add_note(f"To see the trace: python -m tests.property.simulation {self.seed} --trace")
            raise

    def _set_up(self) -> None:
        for line in (self.scenario.features, self.scenario.settings, *self.scenario.roles):
            self.broker.trace(line)
        for client in self.clients:
            if client.name != "logger":  # it subscribes later, when there are retained messages
                client.connect(self._will(client))
        self.broker.advance(1000)
        for client in self.clients:
            if client.role.forgotten:
                client.cut()

    def _disturb(self) -> None:
        table: list[tuple[str, int, Callable[[], None]]] = [
            ("", 30, self.publish),
            ("", 10, self.acknowledge),
            ("", 12, self.connect),
            ("", 5, self.disconnect),
            ("", 1, self.take_over),
            ("", 2, self.change_pace),
            ("", 1, self.ping),
            ("", 12, self.wait),
            ("", 3, self.disk.repair),
            ("retained", 1, self.resubscribe),
            ("stalls", 4, self.stall),
            ("purge", 3, self.purge),
            ("removal", 1, self.remove_session),
            ("reload", 2, self.reload),
            ("crashes", 2, self.crash),
            ("restarts", 1, self.restart),
            ("slow_commits", 4, self.slow_commits),
            ("failing_commits", 2, self.fail_commits),
            ("slow_reads", 3, self.slow_reads),
            ("failing_reads", 2, self.fail_reads),
            ("bad_sectors", 4, self.break_sector),
            ("corruption", 3, self.corrupt),
        ]
        _, weights, actions = zip(*[row for row in table if not row[0] or self.scenario.has(row[0])], strict=True)
        weights = [weight * self.rng.choice([1, 1, 2, 4] if weight < 10 else [1, 2]) for weight in weights]
        for step, action in enumerate(self.rng.choices(actions, weights, k=STEPS)):
            self.broker.trace(action.__name__)
            action()
            self.broker.run()
            if step % 8 == 0:
                self.oracle.check_counts()

    def _pick(self, condition: Callable[[Client], object]) -> Client | None:
        clients = [c for c in self.clients if condition(c)]
        if not clients:
            return None
        client = self.rng.choice(clients)
        self.broker.trace("  chosen:", client.name)
        return client

    # Actions of clients

    def publish(self) -> None:
        if client := self._pick(lambda c: c.connected and c.role.publishes):
            for _ in range(min(self.rng.choice([1, 1, 3, 8]), INFLIGHT_MAX - len(client.inflight))):
                client.publish(self._message(client))

    def _message(self, client: Client) -> Message:
        rng, create = self.rng, self.history.create
        kind, qos, size = (
            rng.choice(self.scenario.traffic),
            rng.choice([0, 1, 1, 1, 2]),
            rng.choice(self.scenario.sizes),
        )
        if client.name == UPLINK:
            return create(client.name, "in/a", qos, size)
        if kind == "alarm":
            return create(client.name, "alarm/a", qos, 20)
        if kind == "sparkplug":
            return client.sparkplug(rng.choice(["NBIRTH", "DBIRTH", "NDATA", "NDATA", "DDATA"]), qos, size)
        message = create(client.name, rng.choice(["t/a", "t/b"]), qos, size)
        if kind == "delayed":
            message.delay_s = rng.choice([1, 3, 10])
        elif self.scenario.has("expiry") and client.version == 5:
            message.expiry_s = rng.choice([0, 2])
        if kind == "retained":
            message.topic = f"r/{client.name}/{rng.randrange(rng.choice([2, 40]))}"
            message.retain = True
            if rng.random() < 0.15:
                message.payload = b""
        return message

    def _will(self, client: Client) -> Message | None:
        rng, has = self.rng, self.scenario.has
        if not has("wills") or not client.role.publishes or client.name == UPLINK:
            return None
        if client.will is not None and rng.random() < 0.7:
            return client.will  # firmware often registers the same bytes on every connection
        if has("sparkplug"):
            will = client.sparkplug(rng.choice(["NDEATH", "DDEATH"]), rng.choice([0, 1, 2]), 20)
        else:
            will = self.history.create(client.name, "t/will", rng.choice([0, 1, 2]), 20)
            if has("retained") and rng.random() < 0.5:
                will.topic, will.retain = f"r/{client.name}/will", True
        will.will = True
        will.delay_s = rng.choice([0, 0, 2]) if client.version == 5 else 0
        return will

    def acknowledge(self) -> None:
        if client := self._pick(lambda c: c.unsent_acks):
            client.acknowledge(self.rng.choice([1, 3, None]))

    def connect(self) -> None:
        for client in self.active:
            if client.socket is None and self.rng.random() < (0.6 if client.role.publishes else 0.3):
                client.connect(self._will(client))

    def disconnect(self) -> None:
        if client := self._pick(lambda c: c.socket):
            if client.connected and self.rng.random() < 0.3:
                client.disconnect()
            else:
                client.cut()

    def take_over(self) -> None:
        if client := self._pick(lambda c: c.connected):
            client.abandon()
            client.connect(self._will(client))

    def change_pace(self) -> None:
        if client := self._pick(lambda c: c.role.filters):
            client.prompt = not client.prompt

    def ping(self) -> None:
        if client := self._pick(lambda c: c.connected):
            client.ping()

    def resubscribe(self) -> None:
        if client := self._pick(lambda c: c.connected and c.subscribed):
            client.subscribe()

    def stall(self) -> None:
        if client := self._pick(lambda c: c.connected and c.role.filters):
            if client.socket.stalled:
                client.resume_reading()
            else:
                client.socket.stalled = True

    def wait(self) -> None:
        read_faults = self.disk.unreadable or self.disk.reads_fail
        self.broker.advance(self.rng.choice([10, 100, 300, 1100, 15_000 if read_faults else 4000]))

    # Actions of the operator

    def purge(self) -> None:
        client = self._pick(lambda c: c.role.filters and not c.connected)
        if client and self.broker.router.discard(client.name, self.broker.now) >= 0:
            self.history.account(client.name).purged_at = self.history.time()

    def remove_session(self) -> None:
        client = self._pick(lambda c: c.has_session and c.role.persistent and not c.name.startswith("$"))
        if client is None:
            return
        drops = self.oracle.sessions()[client.name]["drops"]
        before = self.oracle.status()["drops"].get("session_end", 0)
        assert self.broker.router.remove_session(client.name, self.broker.now)
        drops["session_end"] = self.oracle.status()["drops"].get("session_end", 0) - before
        account = self.history.account(client.name)
        self.oracle.check_delivered(account, drops, [m for m in account.expected if not m.delay_s and not m.will])
        client.cut()
        client.end_session()

    def reload(self) -> None:
        self.scenario.retune()
        self.broker.trace(self.scenario.settings)
        self.broker.reload()

    def restart(self) -> None:
        self._start(crashed=not self.broker.stop())

    def _start(self, crashed: bool) -> None:
        if crashed:
            self.history.crashed = True
            stored = json.loads(self.disk.store.meta.get(META_KEY, "[]"))
            self.history.uplink_unanswered |= any(unanswered for *_, unanswered, _unseen in stored)
            if self.oracle.status()["store"]["error"]:
                self._excuse_replaced_wills()
            for client in self.clients:
                client.on_crash()
        self.broker.start()
        self.connect()

    def _excuse_replaced_wills(self) -> None:
        """Tolerate wills lost to a known limit: the store holds one will per client.

        If a client reconnects while the disk rejects its published will, that will is only in RAM.
        """
        for name, row in self.disk.store.wills.items():
            for m in self.history.messages:
                if m.will and m.publisher == name and m not in self.history.find(row):
                    m.acknowledged = 0

    # Faults

    def crash(self) -> None:
        self.oracle.check_counts()
        self.broker.kill(self.rng.random() < 0.5)
        self._start(crashed=True)

    def slow_commits(self) -> None:
        self.disk.commit_ms = self.rng.choice([0, 5, 100, 100, 6000])

    def fail_commits(self) -> None:
        self.disk.rejects = "" if self.disk.rejects else self.rng.choice(["all", "messages"])

    def slow_reads(self) -> None:
        self.disk.read_ms = self.rng.choice([5, 200, 2000])

    def fail_reads(self) -> None:
        self.disk.reads_fail = not self.disk.reads_fail

    def break_sector(self) -> None:
        if self.disk.store.segments:
            self.disk.unreadable.add(self.rng.choice(list(self.disk.store.segments)))

    def corrupt(self) -> None:
        for message in self.history.find(b"".join(self.disk.damage(self.rng))):
            self.broker.trace(f"  #{message.number} is corrupt")
            message.corrupted = True

    # Recovery

    def _recover(self) -> None:
        self.broker.trace("faults stop")
        bad_sectors = self.disk.unreadable
        self.disk.repair()
        for client in self.clients:
            client.prompt = True
            client.resume_reading()
            client.acknowledge()
        if bad_sectors and not self.scenario.quota and not self.scenario.has("retention"):
            self._check_delivery_past(bad_sectors)
        if not self.scenario.quota or self.scenario.when_full == "drop_oldest":
            self._check_service()  # forgotten sessions must not block the others
        self.broker.trace("forgotten clients return")
        self.active = self.clients
        if self.scenario.settings.pop("log_keep_bytes", 0):
            self._check_service()
            self.broker.reload()  # without a log for replay, so that the store can empty
        self._wait_for(self._backlog)
        self._check_service()
        self._wait_for(self._backlog)
        self.oracle.check_counts()
        unordered = {c.name for c in self.clients if isinstance(c, RemoteBroker) and not c.in_order}
        self.oracle.check_drained(unordered | {GROUP, DEAD_LETTERS})
        if self.scenario.has("retained"):
            inspector = self._client(Role("inspector", 5, {"r/#": 1}, persistent=False))
            inspector.prompt = True
            inspector.connect()
            self.broker.advance(1000)
            self.oracle.check_retained(self.history.account("inspector").replayed)

    def _check_delivery_past(self, bad_sectors: set[int]) -> None:
        """Check that new messages reach the collector while older ones stay unreadable."""
        self.disk.unreadable = bad_sectors
        probes = self._check_service()
        received = self.history.account("collector").received
        self._wait_for(lambda: [f"#{m.number} is behind a bad sector" for m in probes if m not in received])
        self.broker.trace("bad sectors become readable")
        self.disk.repair()

    def _check_service(self) -> list[Message]:
        """Check that every active client can connect, ping and publish. Return the published messages."""
        self._wait_for(self._unanswered)
        probes = []
        for client in self.active:
            client.ping()
            if client.role.publishes:
                probes.append(self.history.create(client.name, "in/a" if client.name == UPLINK else "t/a", 1, 20))
                client.publish(probes[-1])
        self._wait_for(lambda: self._unanswered() or [f"#{m.number} refused" for m in probes if not m.acknowledged])
        return probes

    def _unanswered(self) -> list[str]:
        found = [f"{c.name} cannot connect" for c in self.active if not c.connected]
        found += [f"{c.name} awaits PINGRESP" for c in self.active if c.pings]
        found += [f"{c.name} awaits {len(c.inflight)} acknowledgements" for c in self.active if c.inflight]
        return found + (["the store reports an error"] if self.oracle.status()["store"]["error"] else [])

    def _accept_the_rest(self) -> None:
        """Make the remote broker stop refusing messages once only suspected poison messages are left. The uplink keeps
        those until another message is accepted.
        """
        row = self.broker.router.port(UplinkPort).row("up", self.broker.now)
        if row is not None and 0 < self.broker.router.core.sessions[UPLINK].backlog_length() <= row["suspects"]:
            for client in self.clients:
                if isinstance(client, RemoteBroker):
                    client.refuses = False

    def _backlog(self) -> list[str]:
        self._accept_the_rest()
        if DEAD_LETTERS not in self.oracle.roles:  # nobody reads the private queue
            self.broker.router.remove_session(DEAD_LETTERS, self.broker.now)
        status = self.oracle.status()
        counts = {
            "queued messages": status["queue"]["messages"],
            "queued bytes": status["queue"]["bytes"],
            "inflight": status["inflight"],
            "delayed": status["delayed"]["messages"],
            "paused publishers": status["parked"],
            "waiting bytes": status["waiting_bytes"],
            "segments": status["store"]["segments"],
            "missing PUBRELs": sum([len(c.unreleased) for c in self.clients]),
            "segments on disk": len(self.disk.store.segments),
        }
        return [f"{count} {name}" for name, count in counts.items() if count] or self._unanswered()

    def _wait_for(self, pending: Callable[[], list[str]]) -> None:
        for _ in range(RECOVERY_S):
            for client in self.active:
                if client.socket is None:
                    client.connect()
            self.broker.run()
            if not pending():
                return
            self.broker.advance(1000)
        for row in (self.oracle.status(), *self.oracle.sessions().values()):
            self.broker.trace(row)
        raise AssertionError(f"stuck: {', '.join(pending())}")
