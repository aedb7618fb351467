"""What can go wrong with the rows of a plant.

A fault is a generator. It begins the fault, yields what must follow, and then ends the cause as the staff would.
"""

import json
import re
import signal
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from tests.campaigns.drill.plant.clock import HOUR_MS, MINUTE_MS
from tests.campaigns.drill.plant.rows.machines import PLC_TOPIC, Format
from tests.campaigns.drill.plant.rows.models import PASSWORD
from tests.campaigns.drill.plant.rows.plant import Plant

ANY_SOURCE: Final = "*"
# A number that is over a day ahead is no date, and is stored as a value.


class Effect(NamedTuple):
    alarms: tuple[str, ...]  # one of which must be raised, if a row is wrong
    spoils: str = ""  # the source whose rows of that time stay missing or misdated
    needs_resend: bool = False  # since Telegraf discards what it has acknowledged, which the gateway cannot know
    each_minute: Callable[[], object] = lambda: None


Fault = Callable[[Plant], Iterator[Effect]]


# The database and the collector


def database_down(plant: Plant) -> Iterator[Effect]:
    plant.database.set_up(False)
    yield Effect(("output_failing", "collector_stalled"))
    plant.database.set_up(True)


def password_changed(plant: Plant) -> Iterator[Effect]:
    plant.database.set_password("another-password")
    yield Effect(("output_failing",), needs_resend=True)
    plant.database.set_password(PASSWORD)


def type_conflict(plant: Plant) -> Iterator[Effect]:
    plant.database.refused = plant.chance.choice([plant.oven.topic, plant.counter.topic, PLC_TOPIC])
    yield Effect(("dead_letters",), needs_resend=True)
    plant.database.refused = ""


def collector_stopped(plant: Plant) -> Iterator[Effect]:
    plant.telegraf.set_running(False)
    yield Effect(("collector_offline",))
    plant.telegraf.set_running(True)


def store_overflows(plant: Plant) -> Iterator[Effect]:
    plant.database.set_up(False)
    plant.telegraf.set_running(False)
    for _ in range(10):
        plant.send_images(10)
    yield Effect(("gap",), ANY_SOURCE)
    plant.database.set_up(True)
    plant.telegraf.set_running(True)


# Machines


def _with_format(plant: Plant, format: Format, alarms: tuple[str, ...], messages: int = 1000) -> Iterator[Effect]:
    machine = plant.chance.choice([plant.oven, plant.counter, plant.meter])
    right, left = machine.format, iter(range(messages))
    machine.format = lambda value, utc: (right if next(left, None) is None else format)(value, utc)
    yield Effect(alarms, machine.topic)
    machine.format = right


def _truncated(value: int, utc: int) -> str:
    return f'{{"count": {value}, "timest'


def payloads_unreadable(plant: Plant) -> Iterator[Effect]:
    return _with_format(plant, _truncated, ("payload_unreadable",))


def one_payload_unreadable(plant: Plant) -> Iterator[Effect]:
    return _with_format(plant, _truncated, ("payload_lost",), messages=1)


def numbers_quoted(plant: Plant) -> Iterator[Effect]:
    machine = plant.chance.choice([plant.oven, plant.meter])
    right = machine.format
    machine.format = lambda value, utc: json.dumps(json.loads(right(value, utc)) | {"count": f"{value}pcs"})
    yield Effect(("number_became_text",), machine.topic)
    machine.format = right


def cable_pulled(plant: Plant) -> Iterator[Effect]:
    device = plant.chance.choice(plant.devices)
    device.wanted = False
    device.close()
    yield Effect(("source_silent",), "Plant/node" if device is plant.node else device.topic)
    device.wanted = True


def topic_mistyped(plant: Plant) -> Iterator[Effect]:
    plant.oven.wrong_topic = "plnat/oven"
    yield Effect(("source_silent",), plant.oven.topic)
    plant.oven.wrong_topic = ""


def one_topic_invalid(plant: Plant) -> Iterator[Effect]:
    machine = plant.chance.choice([plant.oven, plant.kiln, plant.meter])
    machine.wrong_topic = f"{machine.topic}/Tank #2"
    machine.measure()
    machine.wrong_topic = ""
    plant.settle()
    yield Effect(("gap",), machine.topic)


def publish_denied(plant: Plant) -> Iterator[Effect]:
    machine = plant.chance.choice([plant.oven, plant.kiln, plant.meter])
    plant.type(f"forebay acl deny write {machine.topic} --client-id {machine.name}")
    yield Effect(("gap", "publish_denied"), machine.topic)
    (number,) = re.findall(r"^(\d+) .* deny ", plant.type("forebay acl list").out, re.MULTILINE)
    plant.type(f"forebay acl remove {number}")


def sequence_gap(plant: Plant) -> Iterator[Effect]:
    plant.node.skip = plant.chance.randint(1, 3)
    yield Effect(("gap",), "Plant/node")


def plc_unreachable(plant: Plant) -> Iterator[Effect]:
    plant.plc.set_up(False)
    yield Effect(("input_offline", "source_silent"), PLC_TOPIC, each_minute=plant.plc.next_value)
    plant.plc.set_up(True)


def plc_refuses_tag(plant: Plant) -> Iterator[Effect]:
    plant.plc.refuses = True
    yield Effect(("input_tags_failing", "input_offline"), PLC_TOPIC, each_minute=plant.plc.next_value)
    plant.plc.refuses = False


# The gateway


def gateway_killed(plant: Plant) -> Iterator[Effect]:
    """It has read the last values, but perhaps neither stored nor delivered them."""
    plant.skip(MINUTE_MS)
    plant.measure()
    plant.settle()
    plant.stop(signal.SIGKILL)
    plant.start()
    yield Effect(("gap",), ANY_SOURCE)


def gateway_down(plant: Plant) -> Iterator[Effect]:
    """It cannot tell anybody before it is back, so the machines' values date from just before that."""
    plant.stop(plant.chance.choice([signal.SIGTERM, signal.SIGKILL]))
    plant.run(plant.chance.choice([20 * MINUTE_MS, 3 * HOUR_MS]))
    plant.start()
    yield Effect(("gateway_was_down",), ANY_SOURCE)


WITH_REAL_PROGRAMS: Final[tuple[Fault, ...]] = (
    database_down,
    password_changed,
    collector_stopped,
    payloads_unreadable,
    numbers_quoted,
    sequence_gap,
    plc_unreachable,
    gateway_killed,
    gateway_down,
)
FAULTS: Final[tuple[Fault, ...]] = (
    *WITH_REAL_PROGRAMS,
    type_conflict,
    one_payload_unreadable,
    cable_pulled,
    topic_mistyped,
    one_topic_invalid,
    publish_denied,
    plc_refuses_tag,
    store_overflows,
)
