"""Stand-ins for Telegraf and Factry get every value, through overflows, rejections, new ids and failovers."""

import json
import re
from types import SimpleNamespace

import pytest

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.services.resend.job import ResendJob
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, PAYLOAD, Stamp, with_values
from gateway.common.base.value_options import DEFAULTS
from sparkplug.payload import decode
from tests.support.core.core_rig import broker, core_of, session_of
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug.messages import T0, data, nbirth
from tests.support.sparkplug.value_rig import install

NEW = Collector("historian", "historian", ("line/#", "spBv1.0/#"), queue_qos0=True, keep_queue=True)
TELEGRAF = NEW._replace(stamp=with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True))
FACTRY = NEW._replace(client_id="*main*", failover="*spare*", stamp=Stamp(PAYLOAD))
DEAD = "$dead/$collector/historian"
BUFFER = 10_000


class ProductRig:
    """A broker in memory with a declared collector, and a device that publishes JSON."""

    def __init__(self, collector, **limits):
        self.b = b = broker(declared=[collector], max_inflight=1000, **limits)
        b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
        b.crash()
        b.limits.users.passwords = {"historian"}
        b.router.reload(b.limits, b.now)
        install(b)
        self.device = TimedClient(b, "plc", persistent=False)

    def connect(self, name="historian", filters=NEW.filters, **options):
        client = TimedClient(self.b, name, 4, user="historian", **options)
        client.link.send(mqtt.subscribe([(one, 1) for one in filters], client.pid(), 4))
        return client

    def send_tags(self, count, value=1, topic="line/press"):
        self.device.publish(topic, json.dumps({f"tag{n}": value for n in range(count)}).encode())

    def owed(self, name="historian"):
        return session_of(self.b, name).backlog_length() if name in core_of(self.b).sessions else 0


def publishes(client):
    packets, client.early = [*client.early, *client.come()], []
    return [packet for packet in packets if packet.type == mqtt.PUBLISH]


def is_connected(client):
    return any(c.link is client.link and c.session is not None for c in core_of(client.broker).connections)


class Telegraf:
    """It buffers points, drops the oldest on an overflow, and acknowledges the messages that it has stored whole."""

    def __init__(self, plant, **options):
        self.plant, self.options = plant, options
        self.client, self.connections = plant.connect(**options), 1
        self.buffer, self.rows, self.topics = [], [], set()
        self.most_buffered = 0
        self.is_down, self.rejects = False, None

    def run(self, seconds):
        for _ in range(seconds * 10):
            self.plant.b.advance(100)
            if not is_connected(self.client):
                self.client, self.buffer = self.plant.connect(**self.options), []
                self.connections += 1
            for packet in publishes(self.client):
                self.topics.add(packet["topic"])
                if points := re.findall(rb"values,topic=.*? \d{19}\n", packet["payload"], re.DOTALL):
                    assert b"".join(points) == packet["payload"]
                    self.buffer.append((packet["pid"], points))
                else:
                    self.client.puback(packet["pid"])
            self.most_buffered = max(self.most_buffered, sum(len(points) for _, points in self.buffer))
            if not self.is_down:
                self.flush()

    def flush(self):
        batch, self.buffer = self.buffer, []
        for pid, points in batch:
            if self.rejects is None or self.rejects not in points[0]:
                self.rows += points
                self.client.puback(pid)


@pytest.mark.parametrize(
    ("messages", "tags", "value"), [(150, 100, 1), (1, 16_385, 1), (3, 7000, 1), (1, 9500, 'a\n"b\\\nc')]
)
def test_points_in_flight_fit_the_buffer(messages, tags, value):
    plant = ProductRig(TELEGRAF)
    for _ in range(messages):
        plant.send_tags(tags, value)
    telegraf = Telegraf(plant)
    telegraf.is_down = True
    telegraf.run(10)
    assert 8000 <= telegraf.most_buffered <= 9000
    telegraf.is_down = False
    telegraf.run(15)
    assert telegraf.most_buffered < BUFFER
    assert len(telegraf.rows) == len(set(telegraf.rows)) == messages * tags
    assert (plant.owed(), telegraf.connections) == (0, 1)


def test_message_in_parts_stays_queued_until_its_last_part_is_acknowledged():
    plant = ProductRig(TELEGRAF)
    plant.send_tags(12_000)
    telegraf = Telegraf(plant)
    telegraf.is_down = True
    telegraf.run(10)
    telegraf.flush()
    assert (len(telegraf.rows), plant.owed()) == (9000, 1)
    plant.b.crash()
    telegraf.is_down = False
    telegraf.run(10)
    assert (len(set(telegraf.rows)), plant.owed()) == (12_000, 0)


def test_late_acknowledgement_of_a_part_does_not_complete_its_message():
    plant = ProductRig(TELEGRAF)
    for tags in (4000, 12_000):
        plant.send_tags(tags)
    telegraf = Telegraf(plant)
    telegraf.is_down = True
    telegraf.run(10)
    pid_of_part, _ = telegraf.buffer[-1]
    telegraf.client = plant.connect()  # the first message is converted again, so the second has to wait
    telegraf.client.puback(pid_of_part)
    assert plant.owed() == 2


def test_window_of_dropped_points_is_delivered_again():
    plant = ProductRig(TELEGRAF)
    for _ in range(100):
        plant.send_tags(100)
    telegraf = Telegraf(plant)
    telegraf.is_down = True
    telegraf.run(5)
    telegraf.buffer, telegraf.is_down = [], False  # its other inputs have pushed them all out
    telegraf.run(60)
    assert len(telegraf.rows) == len(set(telegraf.rows)) == 10_000
    assert (plant.owed(), telegraf.connections) == (0, 2)


def test_database_outage_closes_nothing_although_empty_messages_are_acknowledged():
    plant = ProductRig(TELEGRAF)
    telegraf = Telegraf(plant)
    telegraf.is_down = True
    for _ in range(10):
        plant.send_tags(2)
        plant.device.publish("line/cleared", b"")
        plant.device.publish("spBv1.0/STATE/scada", b"{}")
        telegraf.run(20)
    assert (telegraf.connections, plant.owed(DEAD)) == (1, 0)


@pytest.mark.parametrize("is_sparkplug", [False, True])
def test_message_that_is_always_skipped_becomes_a_dead_letter_and_is_requeued_as_the_same_point(is_sparkplug):
    plant = ProductRig(TELEGRAF)
    telegraf = Telegraf(plant)
    plant.device.publish(*nbirth(), qos=0)
    telegraf.is_down = True
    if is_sparkplug:
        plant.device.publish(*data(T0 + 1, 1, 77), qos=0)
    else:
        plant.send_tags(1, 77)
    telegraf.run(5)
    original = telegraf.buffer[-1][1]
    telegraf.is_down, telegraf.rejects = False, b"value=77"
    closed_at = []
    for second in range(0, 200, 2):
        plant.send_tags(1, topic="line/other")
        telegraf.run(2)
        if telegraf.connections - 1 > len(closed_at):
            closed_at.append(second)
    first, second, third = closed_at
    assert 20 <= first < 40 <= second - first < 80 <= third - second
    assert (plant.owed(), plant.owed(DEAD)) == (0, 1)
    plant.b.crash()
    install(plant.b)
    telegraf.rejects, telegraf.rows = None, []
    assert plant.b.router.port(DeadLetterPort).requeue(DEAD, None, plant.b.now) == ""
    telegraf.run(5)
    assert [row for row in telegraf.rows if b"value=77" in row] == original
    assert plant.owed(DEAD) == 0


@pytest.mark.parametrize("former_lingers", [False, True])
def test_new_client_id_with_a_clean_session_gets_the_backlog(former_lingers):
    plant = ProductRig(NEW._replace(client_id="hist-*"))
    former = plant.connect("hist-1")
    if not former_lingers:
        former.disconnect()
    plant.device.publish("line/a", b"old")
    new = plant.connect("hist-2", persistent=False)
    if former_lingers:
        former.drop()
        for _ in range(7):
            plant.b.advance(1000)
        assert not is_connected(new)
        new = plant.connect("hist-2", persistent=False)
    plant.device.publish("line/a", b"new")
    plant.b.advance(1000)
    assert new.take() == [b"old", b"new"]


class Factry:
    """A stand-in for the historian. It dates a plain payload by its field ``timestamp``, or else by its delivery, and
    keeps one row per name and time.

    Its collector acknowledges what it has put into its buffer, which goes to a file only when its memory is full.
    """

    def __init__(self, plant, memory_points=20 * 5000):
        self.plant, self.rows, self.sent = plant, {}, {("sparkplug", T0): 10}  # the value of the birth
        self.memory_points, self.memory, self.file, self.is_historian_away = memory_points, {}, {}, False

    def produce(self):
        b = self.plant.b
        b.advance(1000)
        now, number = b.now + b.utc_offset_ms, (len(self.sent) + 1) // 2
        self.plant.device.publish("line/a", b"%d" % number, qos=0)
        self.plant.device.publish(*data(now, number % 256, number), qos=0)
        self.sent |= {("plain", now): number, ("sparkplug", now): number}

    def store(self, client):
        self.plant.b.advance(100)
        while packets := publishes(client):
            for packet in packets:
                if packet["topic"] == "line/a":
                    payload = json.loads(packet["payload"])
                    self.buffer(("plain", payload["timestamp"]), payload["value"])
                else:
                    for metric in decode(packet["payload"]).metrics:
                        if metric.alias == 1 or metric.name == "speed":
                            self.buffer(("sparkplug", metric.timestamp), metric.value)
            client.puback(*[packet["pid"] for packet in packets if packet["qos"]])
        if not self.is_historian_away:
            self.rows |= self.file | self.memory
            self.file, self.memory = {}, {}

    def buffer(self, key, value):
        (self.memory if len(self.memory) < self.memory_points else self.file)[key] = value

    def crash(self, client):
        self.memory = {}
        client.drop()


async def resend_all(b):
    turn = SimpleNamespace(router=b.router, now=lambda: b.now, touch=lambda: b.advance(10))
    (session,) = core_of(b).collectors
    context = SimpleNamespace(turn=turn, history=None, recorder=None, revisions=None, note_resent=lambda *_: None)
    await ResendJob(context, 1, [session.client_id], 0, T0 + 10**8, 1).run()


@pytest.mark.parametrize(("memory_points", "lost"), [(20 * 5000, 100), (10, 10)])
async def test_resend_repairs_a_crash_of_factrys_collector_while_its_historian_is_away(memory_points, lost):
    plant = ProductRig(FACTRY, log_keep_bytes=10**7)
    factry, client = Factry(plant, memory_points), plant.connect("a-main-1")
    plant.device.publish(*nbirth(), qos=0)
    factry.store(client)
    factry.is_historian_away = True
    for _ in range(50):
        factry.produce()
        factry.store(client)
    factry.crash(client)
    factry.is_historian_away, client = False, plant.connect("a-main-1")
    factry.store(client)
    assert len(factry.sent) - len(factry.rows) == lost
    await resend_all(plant.b)
    factry.store(client)
    assert factry.rows == factry.sent


@pytest.mark.parametrize("persistent", [True, False])
async def test_factry_stand_in_has_each_row_once_after_an_outage_an_overlap_and_a_resend(persistent):
    plant = ProductRig(FACTRY, log_keep_bytes=10**7)
    b, factry = plant.b, Factry(plant)
    plant.device.publish(*nbirth(), qos=0)
    plant.connect("a-main-1", persistent=persistent).drop()
    for _ in range(90):
        factry.produce()
    for turn in range(20):  # each takes the session from the other, often with messages unread
        client = plant.connect(("a-spare-1", "a-main-1")[turn % 2], persistent=persistent)
        factry.produce()
        if turn % 3 == 1:
            factry.store(client)
    factry.store(client)
    assert factry.rows == factry.sent and len(factry.rows) == 221
    assert not any(seen.takeovers for seen in core_of(b).client_records.values())

    for key in list(factry.rows)[20:60]:
        del factry.rows[key]
    await resend_all(b)
    factry.store(client)
    assert factry.rows == factry.sent


def test_failover_pair_that_keeps_taking_the_session_is_reported():
    plant = ProductRig(FACTRY)
    for turn in range(30):
        plant.connect(("a-spare-1", "a-main-1")[turn % 2])
        plant.b.advance(5000)
    assert max(seen.takeovers for seen in core_of(plant.b).client_records.values()) >= 3


@pytest.mark.parametrize(("collector", "blamed"), [(TELEGRAF, 0), (NEW, 3)])
def test_restarts_during_a_database_outage_blame_no_message_of_line_protocol(collector, blamed):
    plant = ProductRig(collector)
    plant.send_tags(1)
    for _ in range(3):
        client = plant.connect()
        assert publishes(client)
        client.drop()
    assert core_of(plant.b).client_records["historian"].stuck_ends == blamed
