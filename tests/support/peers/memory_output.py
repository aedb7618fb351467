"""An output's process in virtual time, between a broker and a database in memory."""

import asyncio
import copy
import json
from unittest import mock

import pytest

from gateway.common.base.output_notes import resent_note
from gateway.common.settings.groups.output import Outputs
from gateway.common.status.facts import Complete, pack
from gateway.connectors.outputs import runner
from gateway.connectors.outputs.database import FactsRefusedError, Found, RefusedValuesError, UnavailableError
from gateway.connectors.outputs.points import name_of
from gateway.mqtt.packets import Publish
from tests.property.uplinks.memory import VirtualLoop

T0 = 1_767_225_600_000


class Broker:
    """The control socket and the MQTT connection. A message's packet id is also its offset."""

    def __init__(self, loop):
        self.queue, self.sent, self.acknowledged, self.refused = asyncio.Queue(), [], [], {}
        self.last_run = {
            "expected": {},
            "is_moved": False,
            "has_other_series": False,
            "crashed_at": 0,
            "was_failing": False,
        }
        self.losses, self.saves, self.writing, self.assurance = [], 0, None, None
        self.facts, self.complete_until = [], 0
        self.of_lines, self._unsent = [], []  # the answers with the facts of lines: all, and those to be sent
        self.commits = None  # a list makes each batch wait for a future in it
        self.receive, self.connect, self.ping = self.queue.get, mock.AsyncMock(), mock.Mock()
        self.utc = lambda: T0 + int(1000 * loop.time())

    def deliver_facts(self, gateway, message):
        self.of_lines.append({"message": message.decode(), "gateway": gateway, "arrived": self.utc()})
        self._unsent.append(self.of_lines[-1])

    def deliver(self, *names, copy_of=0, age_ms=0, note=b""):
        self.sent.append(len(self.sent) + 1)
        time_ns = (self.utc() - age_ms) * 10**6 + self.sent[-1]
        lines = "".join(f"values,topic=t,metric={name} value=1,quality=192i {time_ns}\n" for name in names).encode()
        note = resent_note(copy_of, T0) if copy_of else note
        self.queue.put_nowait(Publish(lines, b"t", 0, 0, self.sent[-1], 1, False, False, note))

    async def ask(self, call):
        request = json.loads(json.dumps(call))
        del request["cmd"], request["name"]
        if "wants_everything" in request:
            complete = Complete("output:db", self.utc(), self.complete_until, "output:db")
            facts = [*self.facts, complete] if request["wants_everything"] else [complete]
            if request["wants_everything"]:
                self._unsent = list(self.of_lines)
            own = {"message": pack(facts)[0].decode(), "gateway": "", "arrived": 0}
            answer = self._unsent.pop(0) if self._unsent else own
            return answer | {"has_more": answer is not own}
        self.last_run["expected"] |= request.get("expected", {})
        self.writing, self.assurance = request.get("writing", self.writing), request.get("assurance", self.assurance)
        self.saves += request.get("must_save", 0)
        if "lost_from" in request:
            self.losses.append((request["lost_from"][0], request["is_certain"]))
        if not request and self.commits is not None:
            self.commits.append(asyncio.Future())
            await self.commits[-1]
        if "wants_position" in request:
            offset = min({*self.sent, len(self.sent) + 1} - {*self.acknowledged, *self.refused})
            state = {"is_repairing": bool(self.losses), "has_messages": offset <= len(self.sent)}
            return {"offset": offset, "utc": self.utc(), "formers": [], **state}
        return copy.deepcopy(self.last_run) if "wants_last_run" in request else True

    async def tell(self, call):
        await self.ask(call)

    async def outlasts(self, _what, seconds):
        await asyncio.sleep(seconds)

    def receive_arrived(self):
        return None if self.queue.empty() else self.queue.get_nowait()

    def acknowledge(self, packet):
        self.acknowledged.append(packet.packet_id)

    def acknowledge_all(self, packet_ids):
        self.acknowledged += packet_ids

    def send(self, ack):
        self.refused[ack.packet_id] = ack.properties.reason_string


class Database:
    """Stores all of a write or nothing, and counts the refused points without naming them."""

    def __init__(self):
        self.rows, self.marks, self.receipts, self.table = {}, {}, {}, "first"
        self.outage, self.refuses, self.writes, self.no_mark_reason = "", ("bad", "old"), [], ""
        self.on_write = lambda points, is_resent: None
        self.facts, self.refuses_facts = [], False
        self.can_read_rows = True  # also while it has a ``no_mark_reason``

    @property
    def names(self):
        return set(self.rows.values())

    def dump(self):
        return dict(self.rows), dict(self.marks), dict(self.receipts)

    def restore(self, dump):
        self.rows, self.marks, self.receipts = map(dict, dump)

    def check(self):
        if self.outage:
            raise UnavailableError(self.outage)

    def create(self):
        self.table = "created"

    def write(self, points, receipt=None, is_resent=False):
        self.check()
        if not self.table:
            raise UnavailableError("no such table")
        self.writes.append(len(points))
        self.on_write(points, is_resent)
        names = list(map(name_of, points))
        if refused := sorted(name for name in names if name.startswith(self.refuses)):
            count = sum(name[:3] == refused[0][:3] for name in refused)
            raise RefusedValuesError(f"no {refused[0]}", count=count, is_too_old=refused[0] == "old")
        self.rows.update(zip(points, names, strict=True))
        if receipt is not None:
            self.receipts[receipt.writer, receipt.slot] = receipt.number

    def accepts_others(self, point):
        return bool(point) and not name_of(point).startswith(self.refuses)

    def inspect(self, writer, last, receipts):
        self.check()
        if self.no_mark_reason:
            return Found(table=self.table, no_mark_reason=self.no_mark_reason, can_read_rows=self.can_read_rows)
        own = [
            number for (of, _), number in self.receipts.items() if of == writer and number >= min(receipts, default=0)
        ]
        return Found(self.marks.get(writer), own, not self.table, self.table)

    def write_mark(self, writer, mark):
        self.marks[writer] = mark

    def has_row(self, point):
        return point in self.rows

    def prepare_facts(self):
        if self.refuses_facts:
            raise FactsRefusedError("no rights")
        return bool(self.table)

    def stored_sources(self, gateway):
        return ["t"]

    def take_new_sources(self):
        return []

    def has_facts(self, last):
        return any(batch.complete == last for batch in self.facts)

    def write_facts(self, batch):
        self.check()
        self.facts.append(batch)

    def maintain(self):
        return ""

    def close(self):
        pass


class Output:
    def __init__(self, virtual):
        self._virtual, self.task = virtual, None
        self.broker, self.database = Broker(virtual.get_loop()), Database()

    def start(self, exact_times=False, **last_run):
        if self.task is not None:
            self.task.cancel()
        self.broker.last_run |= last_run
        keys = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "database": "plant", "topics": ["#"]}
        keys |= {"exact_times": exact_times, "gateway_tag": False}
        self.task = self._virtual.get_loop().create_task(runner.run(Outputs().row(keys, "output"), None, None))

    def wait(self, seconds=12):
        self._virtual.run(asyncio.sleep(seconds))
        if self.task.done():
            self.task.result()

    def store(self, *names, **details):
        """Send one message for each name, and wait for a check after each."""
        for name in names:
            self.broker.deliver(name, **details)
            self.wait(3)


async def _request(work, *arguments):
    await asyncio.sleep(0.002)
    return work(*arguments)


@pytest.fixture
def output(monkeypatch):
    with asyncio.Runner(loop_factory=VirtualLoop) as virtual:
        made = Output(virtual)
        monkeypatch.setattr(runner.ControlStream, "open", mock.AsyncMock(return_value=made.broker))
        monkeypatch.setattr(runner, "open_mqtt", mock.AsyncMock(return_value=made.broker))
        monkeypatch.setattr(runner, "open_connections", lambda *_: [made.database] * 2)
        monkeypatch.setattr(runner, "identity_of", lambda _: 1)
        monkeypatch.setattr(asyncio, "to_thread", _request)
        made.start()
        made.wait(1)
        yield made
