"""Brokers and parts of the core's state whose times, offsets and sizes a test knows exactly."""

from gateway.broker.core.log.durable_queue import add_pending
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import SYNCHRONISED, Message, Segment
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.state_port import StatePort
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import Limits
from tests.conformance.client import Client
from tests.support.core.core_rig import broker
from tests.support.core.memory import UTC_OFFSET_MS

START = 10_000_000  # monotonic ms
START_UTC = START + UTC_OFFSET_MS  # a full hour
HOUR_MS = 3_600_000


def with_fields(target, **fields):
    for name, value in fields.items():
        assert hasattr(target, name), name
        setattr(target, name, value)
    return target


def assert_fields(target, **expected):
    assert {name: getattr(target, name) for name in expected} == expected


def assert_items(row, **expected):
    assert {name: row[name] for name in expected} == expected


def started(**limits):
    """Return a broker at START that has a synchronised clock, and takes notes for the completeness report."""
    b = broker(**{"sys_interval_ms": 0, **limits})
    b.crash()  # to start with these limits
    b.router.port(StatePort).set_utc(START_UTC, True, START)
    b.router.core.outcomes.on = True
    return b


def jump(b, ms):
    """Let time pass, with one tick at its end."""
    b.now += ms
    b.advance(0)


def bare_core(**limits):
    """Like ``started``, without a store or a driver."""
    core = Core(with_fields(Limits(), **limits), START, 1, FEATURES)
    core.arrivals.offset_ms = UTC_OFFSET_MS
    core.outcomes.on = True
    return core


def persistent_session(core, client_id="historian"):
    """Add an offline session. The first has the sid 1."""
    session = core.add_session(len(core.by_sid) + 1, client_id)
    session.backlog = Backlog(session.sid, 0, session)
    return session


def stored_segment(core, id, queue=None, **fields):
    """Add ten messages from the offset ``10 * id``, committed within 500 ms from ``id`` seconds after START."""
    segment = with_fields(Segment(id), committed=True, messages=10, bytes=1000, disk_bytes=400)
    segment.first_offset, segment.last_offset = 10 * id, 10 * id + 9
    segment.first_commit_at, segment.last_commit_at = START + 1000 * id, START + 1000 * id + 500
    core.log.load(with_fields(segment, **fields))
    core.log.skip_to(segment.last_offset + 1)
    if queue is not None:
        add_pending(queue, segment, segment.messages, segment.bytes)
        queue.is_fully_loaded = False
    return segment


def dated_message(utc_ms=START_UTC, topic=b"t", **fields):
    message = with_fields(Message(topic, b"1", 1, False), arrived_utc=utc_ms, clock_state=SYNCHRONISED)
    return with_fields(message, **fields)


def taken_losses(outcomes):
    return [(one.sid, one.cause, one.kind, one.topic, one.first, one.last, one.count) for one in outcomes.take_losses()]


def taken_totals(outcomes):
    """Return [acknowledged, sent, dropped, dead-lettered] by sid and by hours since START."""
    return {
        (sid, hour - START_UTC // HOUR_MS): totals
        for sid, tally in outcomes.take_tallies().items()
        for hour, totals in tally.hours.items()
    }


def reload_with(b, **limits):
    b.router.reload(with_fields(b.limits, **limits), b.now)
    b.pump()


def acl_of(*allowed, denied=()):
    """Return rules that let everybody publish anything, and read only these filters."""
    rules = [Rule(True, READ, filter) for filter in allowed] + [Rule(False, READ, filter) for filter in denied]
    return Acl([Rule(True, WRITE, "#"), *rules], [], {})


def try_connect(b, name, connection_fields=None, **options):
    """Ask for a persistent MQTT 5 session, and return the client with its CONNACK."""
    client = Client(b.open(), 5)
    with_fields(client.link.client, **(connection_fields or {}))
    client.send_connect(name, **{"clean": False, "expiry": 1000, **options})
    client.connack = client.expect("CONNACK")
    return client
