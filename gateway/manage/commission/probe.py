"""The commissioning probe of a live node, as a state machine without I/O.

The inputs are the node's events (``feed``), the time (``tick``) and the operator's answers (``answer``). ``take``
returns connection actions, questions and output lines. Times are monotonic ms. ``probe_verdict.py`` evaluates the
resulting ``findings``.
"""

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, final

from gateway.manage.commission.outage_analysis import Outage, Window, account
from gateway.manage.commission.probe_events import DATA, Closed, Connected, Message, Refused, Sighting
from gateway.manage.commission.probe_plan import ProbePlan, announcement, dead_link_ms, limit_ms

RISING: Final = 5  # values in a row that make a counter
UNACKED: Final = 3  # messages that must wait for their PUBACK before the link is cut


@final
@dataclass(frozen=True, slots=True)
class ConnectionAction:
    """An action on the node's connection, to be performed by ``probe_do``.

    "withhold" holds back PUBACKs until "release". "refuse" rejects new connections until "admit". "deaden" silences the
    link without closing it, until "revive". "cut" closes it.
    """

    action: str


@final
@dataclass(frozen=True, slots=True)
class Question:
    """A question to the operator. The probe pauses until ``answer`` is called."""

    text: str
    is_extra: bool = False  # it needs somebody at the device, or goes beyond the announcement


@final
@dataclass(frozen=True, slots=True)
class OutputLine:
    text: str


type Output = ConnectionAction | Question | OutputLine
type Script = Generator[None]


@final
@dataclass(slots=True)
class Findings:
    """The results of the steps. None means that a step was skipped or inconclusive."""

    connect: Connected | None = None
    qos: dict[str, int] = field(default_factory=dict)  # by message type, the lowest seen
    interval_ms: int = 0
    counter: str | None = None
    client_ids: set[str] = field(default_factory=set)
    bdseq_matches: bool | None = None
    bdseq_type: int = 0  # datatype of that of the births
    unacked: int | None = None  # messages without PUBACK when the link was cut
    resent: int | None = None
    resent_dup: bool | None = None
    replay_order: str | None = None  # of what was sent again against the new birth
    outage: Outage | None = None
    noticed_ms: int | None = None  # how long it took the device to leave a dead link
    unnoticed_ms: int | None = None  # for so long, it did not leave a dead link
    half_open: Outage | None = None
    reboot: Outage | None = None
    overflow: Outage | None = None
    skipped: dict[str, str] = field(default_factory=dict)  # step -> why
    failed: str = ""  # why the probe could not go on

    def data_qos(self) -> int | None:
        found = [self.qos[name] for name in DATA if name in self.qos]
        return min(found) if found else None


@final
class Probe:
    """One probe run. Call ``take`` after each other method and perform its actions, until ``done``.

    The steps are generators, so that they read as a script: each ``yield`` waits for the next ``tick``. In them,
    ``start`` is an index into ``_messages``, and ``link`` is the number of a connection, from 1.
    """

    def __init__(self, node: str, plan: ProbePlan, now: int) -> None:
        self.findings = Findings()
        self.done = False
        self._node = node
        self._plan = plan
        self._now = now
        self._connections: list[Connected] = []
        self._messages: list[Message] = []
        self._output: list[Output] = []
        self._asking = False
        self._last_answer = False
        self._dead_link_ms = 0  # as announced
        self._ends_at: int | None = None  # the announced limit, while it applies
        self._script = self._run()

    def feed(self, sighting: Sighting) -> None:
        """Handle the node's next event."""
        self._now = max(self._now, sighting.at)
        if isinstance(sighting, Connected):
            self._connections.append(sighting)
            self.findings.connect = sighting
            self.findings.client_ids.add(sighting.client_id)
        elif isinstance(sighting, Closed | Refused):
            pass
        else:
            self._message(sighting)

    def tick(self, now: int) -> None:
        """Advance the probe's clock. Call ``feed`` for all earlier events first."""
        self._now = max(self._now, now)
        if self._asking or self.done:
            return
        if self._ends_at is not None and self._now >= self._ends_at:
            self.findings.failed = "it reached its time limit"
            self._do("revive", "admit", "release")
            self.done = True
            return
        try:
            next(self._script)
        except StopIteration:
            self.done = True

    def answer(self, yes: bool) -> None:
        self._last_answer = yes
        self._asking = False

    def take(self) -> list[Output]:
        output = self._output
        self._output = []
        return output

    def _message(self, message: Message) -> None:
        self._messages.append(message)
        findings = self.findings
        before = findings.qos.get(message.type, message.qos)
        findings.qos[message.type] = min(before, message.qos)
        if message.type == "NBIRTH" and message.bdseq is not None:
            findings.bdseq_type = message.bdseq_type
            link = next((c for c in self._connections if c.connection == message.connection), None)
            if link is not None and link.will_bdseq is not None:
                same = link.will_bdseq == message.bdseq
                findings.bdseq_matches = same and findings.bdseq_matches is not False

    # what the script is made of

    def _until(self, true: Callable[[], bool], ms: int) -> Generator[None, None, bool]:
        end = self._now + ms
        while not true():
            if self._now >= end:
                return False
            yield
        return True

    def _ask(self, text: str, is_extra: bool = False) -> Generator[None, None, bool]:
        self._output.append(Question(text, is_extra))
        self._asking = True
        yield  # tick() goes on when it is answered
        return self._last_answer

    def _do(self, *actions: str) -> None:
        self._output += [ConnectionAction(action) for action in actions]

    def _tell(self, text: str) -> None:
        self._output.append(OutputLine(text))

    def _reconnected(self) -> Generator[None, None, bool]:
        """Wait for the node to reconnect."""
        count = len(self._connections)
        came = yield from self._until(lambda: len(self._connections) > count, self._plan.reconnect_ms)
        if not came:
            self.findings.failed = f"the node did not reconnect within {self._plan.reconnect_ms // 1000} s"
        return came

    def _keep_alive_s(self) -> int:
        return self.findings.connect.keep_alive_s if self.findings.connect is not None else 0

    def _data(self, start: int = 0) -> list[Message]:
        return [message for message in self._messages[start:] if message.type in DATA]

    def _counts(self, message: Message) -> tuple[int, ...]:
        return message.integers.get(self.findings.counter or "", ())

    def _settled(self, start: int) -> Generator[None]:
        """Wait until no late message has arrived for a while.

        The wait begins with the node's first message, which may come some time after it connects.
        """
        link = len(self._connections)
        yield from self._until(
            lambda: any(message.connection >= link for message in self._data(start)), self._plan.samples_ms
        )
        known = [count for message in self._messages[:start] for count in self._counts(message)]
        lowest = min(known, default=0)  # below it a device counts anew
        highest, seen = lowest, start
        moved, end = self._now, self._now + self._plan.replay_ms
        quiet = max(self._plan.settle_ms, 3 * self.findings.interval_ms)
        while self._now < end and self._now - moved < quiet:
            for message in self._data(seen):
                counts = self._counts(message)
                if message.historical or any(lowest <= count <= highest for count in counts):
                    moved = message.at
                highest = max((highest, *counts))
            seen = len(self._messages)
            yield

    # the steps

    def _run(self) -> Script:
        keep_alive_s = self._keep_alive_s()
        if not (yield from self._ask(f"{self._node}: {announcement(self._plan, keep_alive_s)} Continue?")):
            self.findings.failed = "declined by the user"
            return
        self._ends_at = self._now + limit_ms(self._plan, keep_alive_s)
        self._dead_link_ms = dead_link_ms(self._plan, keep_alive_s)
        steps: dict[str, Callable[[], Script]] = {
            "acknowledge": self._acknowledge,
            "outage": self._long_outage,
            "half_open": self._half_open,
            "reboot": self._reboot,
            "overflow": self._overflow,
        }
        yield from self._baseline()
        for name, step in steps.items():
            if self.findings.failed:
                break
            if name in self._plan.steps:
                yield from step()
        self._do("revive", "admit", "release")

    def _baseline(self) -> Script:
        """Observe one whole session from its CONNECT: connection settings, births, QoS, message interval and counter
        metric.
        """
        self._tell("disconnecting the node once to observe a full session")
        self._do("cut")
        if not (yield from self._reconnected()):
            return
        plan, link = self._plan, len(self._connections)
        yield from self._until(lambda: any(message.connection >= link for message in self._data()), plan.samples_ms)
        yield from self._sleep(plan.settle_ms)  # what it had stored comes in a rush, and says nothing of the interval
        start = len(self._messages)

        def enough() -> bool:
            data = self._data(start)
            if len(data) < plan.samples or data[-1].at - data[0].at < plan.settle_ms:
                return False
            return self._counting(data) or len(data) >= plan.patience * plan.samples

        yield from self._until(enough, plan.samples_ms)
        data = self._data(start)
        if len(data) < 2:
            self.findings.failed = f"{len(data)} data messages in {plan.samples_ms // 1000} s are too few to evaluate"
            return
        counter = plan.counter or _counter(data)
        counted = [message for message in data if counter is None or counter in message.integers]
        if len(counted) < 2:
            self.findings.failed = f"no data with the counter {counter} arrived"
            return
        self.findings.counter = counter
        self.findings.interval_ms = _interval(counted, counter)
        method = f"counter {counter}" if counter else "no counter metric: using timestamps, which is less reliable"
        self._tell(f"data at QoS {self.findings.data_qos()} every {self.findings.interval_ms} ms, {method}")

    def _counting(self, data: list[Message]) -> bool:
        """Return whether the counter metric has been identified yet."""
        name = self._plan.counter
        if name is None:
            return _counter(data) is not None
        return sum(name in message.integers for message in data) >= RISING

    def _acknowledge(self) -> Script:
        """Withhold PUBACK, cut the connection, and check whether the message is retransmitted."""
        findings, plan = self.findings, self._plan
        if not findings.data_qos():
            findings.skipped["acknowledge"] = "data at QoS 0 is never acknowledged"
            return
        self._tell("withholding acknowledgements, then disconnecting the node")
        self._do("withhold")
        yield  # what arrives until the action takes effect is still acknowledged, and will not come again
        start = len(self._messages)
        wait = max(plan.settle_ms, 3 * UNACKED * findings.interval_ms)
        yield from self._until(lambda: len(self._data(start)) >= UNACKED, wait)
        waiting = [message.digest for message in self._data(start) if message.qos > 0]
        if not waiting:
            findings.skipped["acknowledge"] = "no data arrived"
            self._do("release")
            return
        again = len(self._messages)
        self._do("cut", "release")
        if not (yield from self._reconnected()):
            return
        link = len(self._connections)

        def came() -> list[Message]:
            return [
                message
                for message in self._messages[again:]
                if message.connection >= link and message.digest in waiting
            ]

        def over() -> bool:
            """Tell whether all messages were retransmitted, or only new ones have arrived for a while."""
            if len({message.digest for message in came()}) == len(set(waiting)):
                return True
            fresh = [
                message.at
                for message in self._data(again)
                if message.connection >= link and message.digest not in waiting
            ]
            return bool(fresh) and self._now - fresh[0] >= max(plan.settle_ms, 3 * findings.interval_ms)

        def born() -> bool:
            return any(message.type == "NBIRTH" and message.connection >= link for message in self._messages[again:])

        yield from self._until(over, plan.samples_ms)
        if came():  # some clients, such as MQTT.js, retransmit before they send their birth
            yield from self._until(born, plan.settle_ms)
        found = came()
        findings.unacked = len(set(waiting))
        findings.resent = len({message.digest for message in found})
        if found:
            findings.resent_dup = all(message.dup for message in found)
            findings.replay_order = self._against_birth(found, again)
        self._tell(f"{findings.resent} of {findings.unacked} were retransmitted")

    def _against_birth(self, found: list[Message], start: int) -> str | None:
        born = next((n for n, message in enumerate(self._messages[start:]) if message.type == "NBIRTH"), None)
        if born is None:
            return None
        is_after = [self._messages[start:].index(message) > born for message in found]
        if not any(is_after):
            return "before_birth"
        return "after_birth" if all(is_after) else "mixed"

    def _long_outage(self) -> Script:
        away = self._plan.outage_ms
        if (needed := 3 * self.findings.interval_ms) > away:
            seconds = needed // 1000 + 1
            asked_at = self._now
            if not (yield from self._ask(f"The node sends seldom. Keep it offline for {seconds} s?", is_extra=True)):
                self.findings.skipped["outage"] = f"the node sends seldom, so it needs --outage {seconds}"
                return
            assert self._ends_at is not None
            self._ends_at += self._now - asked_at + 3 * needed
            away = needed
        self._tell(f"refusing the node's connections for {away // 1000} s")
        self.findings.outage = yield from self._outage(lambda: self._sleep(away))

    def _sleep(self, ms: int) -> Generator[None, None, bool]:
        yield from self._until(lambda: False, ms)
        return True

    def _outage(
        self, wait: Callable[[], Generator[None, None, bool]], making_ms: int = 0
    ) -> Generator[None, None, Outage | None]:
        """Simulate an outage and analyse the result.

        Return None if ``wait`` declines or the node does not reconnect.
        """
        start, cut_at = len(self._messages), self._now
        self._do("refuse", "cut")
        go = yield from wait()
        self._do("admit")
        if not (yield from self._reconnected()) or not go:
            return None
        return (yield from self._judge(start, cut_at, making_ms))

    def _judge(self, start: int, cut_at: int, making_ms: int = 0) -> Generator[None, None, Outage]:
        """Wait for the late messages, and analyse the outage. For ``making_ms``, see ``Window``; 0 = all of it."""
        back_at = self._connections[-1].at
        yield from self._settled(start)
        window = Window(start, cut_at, back_at, making_ms or back_at - cut_at, self._now)
        return account(self._messages, window, self.findings.counter, self.findings.interval_ms)

    def _half_open(self) -> Script:
        """Simulate a half-open connection, to measure when the node notices it and what it loses."""
        findings, outage = self.findings, self.findings.outage
        if outage is not None and outage.missing and not outage.late and not findings.data_qos():
            findings.skipped["half_open"] = "the node has no buffer, so this would only lose more data"
            return
        self._tell(f"simulating a dead link for up to {self._dead_link_ms // 1000} s")
        start, dead_at = len(self._messages), self._now
        count = len(self._connections)
        self._do("deaden")
        came = yield from self._until(lambda: len(self._connections) > count, self._dead_link_ms)
        self._do("revive")
        if came:
            findings.noticed_ms = self._connections[-1].at - dead_at
        elif self._dead_link_ms > 2000 * self._keep_alive_s():
            findings.unnoticed_ms = self._dead_link_ms
        if came or (yield from self._reconnected()):
            findings.half_open = yield from self._judge(start, dead_at)

    def _reboot(self) -> Script:
        findings = self.findings
        gather = max(10 * findings.interval_ms, self._plan.margin_ms)
        if not self._plan.is_attended:
            findings.skipped["reboot"] = "the device was not restarted"
            return
        self._ends_at = None  # the operator sets the pace from here

        def wait() -> Generator[None, None, bool]:
            yield from self._sleep(gather)
            return (
                yield from self._ask(
                    "The device's connections are being refused. Power-cycle it now, and answer yes once it is "
                    "running (no = skip this step)",
                    is_extra=True,
                )
            )

        findings.reboot = yield from self._outage(wait, gather)
        if not self._last_answer:
            findings.skipped["reboot"] = "the device was not restarted"

    def _overflow(self) -> Script:
        seconds = self._plan.overflow_ms // 1000
        self._ends_at = None  # the question names its own time
        if not (yield from self._ask(f"Keep the node offline for {seconds} s to measure its buffer?")):
            self.findings.skipped["overflow"] = "declined by the user"
            return
        self.findings.overflow = yield from self._outage(lambda: self._sleep(self._plan.overflow_ms))


def _interval(counted: list[Message], counter: str | None) -> int:
    """Return the mean interval between messages in ms, which allows for bursts."""
    first, last = counted[0], counted[-1]
    steps = len(counted) - 1
    if counter is not None:
        steps = max(last.integers[counter][-1] - first.integers[counter][-1], 1)
    return max((last.at - first.at) // steps, 1)


def _counter(data: list[Message]) -> str | None:
    """Find the most frequent integer metric that increases by one each time."""
    values: dict[str, list[int]] = {}
    for message in data:
        for name, held in message.integers.items():
            values.setdefault(name, []).extend(held)
    rising = {
        name: len(seen)
        for name, seen in values.items()
        if len(seen) >= RISING and all(b - a == 1 for a, b in pairwise(seen))
    }
    return max(sorted(rising), key=lambda name: rising[name]) if rising else None
