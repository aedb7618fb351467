"""Find the last messages from before a watch began, so that the live values include tags that do not change."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from gateway.broker.features.conversion.rules_in_force import Place, place_of
from gateway.broker.history import reader
from gateway.broker.services.inputs.job import socket_of
from gateway.broker.store.admin.queue_reader import QueueError, newest
from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access import control_client as control
from gateway.common.base.carried_decisions import ends_in, hints_in
from gateway.common.base.series_ends import FIRST_ROWS
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.settings.groups.input import InputRow
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway

SEARCHED_MAX: Final = 10_000  # messages at the end of the log
SEARCHED_BYTES_MAX: Final = 4 << 20
BLOCKS_MAX: Final = 200  # at the end of the history
RETURNED_MAX: Final = 1000  # of those; reading their values costs far more than finding them
RETURNED_FOR_EACH: Final = 20  # further machine
FACTOR_MAX: Final = 8  # by which the searched bytes of the history grow for several machines
PER_TOPIC_MAX: Final = 100  # tags may share a topic, each in a message of its own
INPUT_ANSWER_S: Final = 1.0


class EarlierMessage(NamedTuple):
    topic: str
    payload: bytes
    arrived: int  # UTC ms
    place: Place | None = None  # of a stored message
    hints: bytes = b""


def from_log(
    gateway: Gateway, is_wanted: Callable[[str], bool], only_sent: bool = False, machines: int = 1
) -> Iterator[EarlierMessage]:
    """Yield the last stored messages of each topic, oldest first. A busy topic does not displace a quiet one.

    ``only_sent`` leaves out the first rows of series, which repeat a value with the time of a change. The limits grow
    with the number of ``machines`` that the topics belong to.
    """
    found = []
    factor = min(machines, FACTOR_MAX)
    returned_max = RETURNED_MAX + RETURNED_FOR_EACH * (machines - 1)
    with contextlib.suppress(OSError):
        kept = reader.newest(gateway.data_dir, is_wanted, BLOCKS_MAX, factor * SEARCHED_BYTES_MAX)
        found += [(stored.message, stored.arrived) for stored in kept]
    with contextlib.suppress(QueueError):  # the health reports a damaged store
        queued = newest(gateway.data_dir / DATABASE, SEARCHED_MAX, SEARCHED_BYTES_MAX)
        found += [(waiting.message, waiting.arrived) for waiting in queued]
    by_offset = {
        message.offset: EarlierMessage(
            message.topic.decode(errors="replace"),
            message.payload,
            arrived,
            place_of(message, arrived),
            hints_in(message.props),
        )
        for message, arrived in found
        if not (only_sent and ends_in(message.props) == FIRST_ROWS)
    }
    by_topic: dict[str, list[EarlierMessage]] = {}
    for _, earlier in sorted(by_offset.items()):
        if earlier.arrived and is_wanted(earlier.topic):
            by_topic.setdefault(earlier.topic, []).append(earlier)
    for messages in list(by_topic.values())[:returned_max]:
        yield from messages[-min(max(1, returned_max // len(by_topic)), PER_TOPIC_MAX) :]


def from_input(gateway: Gateway, row: InputRow, positions: Sequence[int]) -> Iterator[EarlierMessage]:
    """Yield a message with the last value that an input has published for these tags, if it is running."""
    with contextlib.suppress(NoBrokerError, RefusedError):
        request = commands.latest_values.call(latest=len(positions), positions=list(positions))
        payload = control.ask(socket_of(gateway.data_dir, row.name), request, INPUT_ANSWER_S)
        if payload:
            yield EarlierMessage(row.topic, payload.encode(), utc_ms())
