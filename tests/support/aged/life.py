"""Make an aged gateway: the real broker lives through a hundred days of a plant, on a virtual clock.

It is a Raspberry Pi 4 with a small quota, and was shut down three days ago. Its past is all below ``TOPICS``, and
went to the collector ``ARCHIVE``, so a test that uses other topics receives nothing of it.
"""

import json
import random
import shutil
import time

from gateway.broker.core.client import redelivery
from gateway.common.auth.ca import Authority
from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import SAVED_SHARE
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.sparkplug import spb_bytes as spb

BOARD = "pi-4"
QUOTA_BYTES = 8 << 20
DAY_S = 86_400
DAYS, DAYS_OFF = 100, 3
NODES, TAGS = 20, 20  # each node is born each morning
TRACES, TRACE_BYTES = 5, 20_000  # in a day
DEAD_LETTERS, DEAD_LETTER_QUEUE = 5, "$dead/$collector/archive"
ARCHIVE, TOPICS = "archive", ("works/#", "spBv1.0/works/#")
TRACE_TOPIC = "works/trace"
FORGOTTEN, FORGOTTEN_TOPIC = "old-panel", "works/status"
EXPIRING, EXPIRES_IN_DAYS = "old-press", 5  # the certificate of a device


def collector_settings(name, *topics):
    """Return the declaration that ``forebay collector add other`` writes. It has no login, so that tests need none."""
    return f"""\
[[collector]]
name = "{name}"
topics = {json.dumps(topics)}
queue_qos0 = true
keep_queue = true
[[client_type]]
client_id = "{name}"
type = "application"
"""


def write_settings(folder, more=""):
    """Write the settings file. ``more`` may have keys, followed by tables."""
    data = folder / "data"
    (folder / "forebay.toml").write_text(f"""\
data_dir = "{data}"
board = "{BOARD}"
store.max_bytes = {QUOTA_BYTES}
tls.cert = "{data}/ca/issued/gateway.crt"
tls.key = "{data}/ca/issued/gateway.key"
{more}
{collector_settings(ARCHIVE, *TOPICS)}""")


def make_new(folder):
    """Make the same gateway as it is on its first day."""
    _issue_certificates(folder, days_ago=0)
    write_settings(folder)


def make_aged(folder):
    _issue_certificates(folder, days_ago=DAYS + DAYS_OFF)
    write_settings(folder)
    with VirtualGateway(folder, _days_ago(DAYS + DAYS_OFF)) as gateway:
        archive, plc = gateway.collector(ARCHIVE, *TOPICS), gateway.wire("works-plc")
        nodes = [gateway.wire(f"machine{number}") for number in range(NODES)]
        for day in range(DAYS):
            gateway.machine.skip(DAY_S)
            _switch_on(nodes, gateway.machine.utc_ms)
            send_traces(plc, range(day * TRACES, (day + 1) * TRACES))
            time.sleep(0.5)
            if day == DAYS // 2:
                _forget_a_session(gateway, plc)
                archive.close()
                _make_dead_letters(gateway, plc)
        # The small quota stands for a large one, so the card gets the writes of a real plant in one step.
        gateway.machine.other_writes += int(2 * SAVED_SHARE * board(BOARD).lifetime_bytes)
        time.sleep(2)


def copy(original, folder):
    """Copy a stopped gateway. Both must be on one disk, or the gateway takes its card for a new one."""
    shutil.copytree(original / "data", folder / "data", dirs_exist_ok=True)
    write_settings(folder)


def send_traces(plc, numbers):
    """Publish messages that do not compress. Each begins with its number, in eight digits."""
    for number in numbers:
        plc.publish_done(TRACE_TOPIC, b"%08d" % number + random.Random(number).randbytes(TRACE_BYTES))


def _days_ago(days):
    return time.time_ns() // 1_000_000 - 1000 * DAY_S * days


def _issue_certificates(folder, days_ago):
    (folder / "data").mkdir(0o700, parents=True)
    authority = Authority(folder / "data/ca", _days_ago(days_ago))
    authority.create("works")
    authority.issue(EXPIRING, days=DAYS + DAYS_OFF + EXPIRES_IN_DAYS)
    authority.issue("gateway", server=True, hosts=["localhost"])


def _switch_on(nodes, utc_ms):
    tags = [spb.metric(f"Hall 2/Oven/Controller/Parameters/Setpoint {tag}", alias=tag + 1) for tag in range(TAGS)]
    birth = spb.nbirth(0, 0, utc_ms, *tags)
    for number, node in enumerate(nodes):
        node.publish(f"spBv1.0/works/NBIRTH/machine{number}", birth)


def _forget_a_session(gateway, plc):
    panel = gateway.wire(FORGOTTEN, clean=False)
    panel.subscribe(FORGOTTEN_TOPIC, qos=1)
    panel.disconnect()
    time.sleep(1)
    plc.publish_done(FORGOTTEN_TOPIC, b"running")
    time.sleep(1)


def _make_dead_letters(gateway, plc):
    """The archive skips some messages on one connection after another, until the gateway gives them up."""
    for _ in range(DEAD_LETTERS):
        plc.publish_done("works/scale", b"overload")
    for _ in range(redelivery.ATTEMPTS + 1):
        gateway.collector(ARCHIVE, *TOPICS, skipped_topic="works/scale")
        plc.publish_done("works/count", b"1")
        time.sleep(2)
        gateway.machine.skip(redelivery.PATIENCE_MAX_MS // 1000)
