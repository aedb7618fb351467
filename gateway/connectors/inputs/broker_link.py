"""An input's two connections to the broker's control socket: one for MQTT, and one for its reports.

Neither is opened again. If one ends, so does the input's ``Runner``, and another is started.
"""

import asyncio
import contextlib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.net.control_path import LINE_BYTES_MAX
from gateway.broker.net.small_client import ClientError, SmallClient
from gateway.broker_access.control_stream import BrokerLostError, ControlStream, open_mqtt
from gateway.common.control import commands
from gateway.common.settings.groups.input import InputRow
from gateway.common.status.inputs import Progress
from gateway.common.status.report import INPUT_GAP
from gateway.common.system.clock import boottime_ms
from gateway.connectors.inputs.model import Sample
from gateway.mqtt.packets import V5, Connect, Disconnect
from gateway.values.model import BAD
from gateway.values.reader import CLOCK_UNSET

VALUES_MAX: Final = 20_000  # in a message; these two are within the limits of the payload reader
BYTES_MAX: Final = 4_000_000
_HEADER_BYTES: Final = 1024  # of a packet, which are left free for its topic and properties
_TAG_BYTES_MAX: Final = LINE_BYTES_MAX - _HEADER_BYTES  # of the values for tag topics, in one report
_RETRY_S: Final = 1.0
_KEEP_ALIVE_S: Final = 60
_WINDOW: Final = 100  # messages without a PUBACK


class Reading(NamedTuple):
    """The samples of one poll or notification."""

    samples: Sequence[Sample]
    taken_at: int  # monotonic ms


class _Message(NamedTuple):
    payload: bytes
    samples: Sequence[Sample]
    is_clock_unset: bool


@final
class BrokerLink:
    """The Sink of an input. Its methods raise BrokerLostError."""

    def __init__(self, row: InputRow, clock_unset_until: int = 0) -> None:
        self.values = 0
        self.waiting_since: float | None = None  # for a PUBACK, in the loop's time
        self.latest: dict[str, Sample] = {}  # the last published sample of each tag
        self._row = row
        self._clock_unset_until = clock_unset_until  # boot time in ms
        self._bytes_max, self._keep_alive_s, self._window = BYTES_MAX, _KEEP_ALIVE_S, _WINDOW
        self._mqtt: SmallClient
        self._control: ControlStream
        self._is_connected = False
        self._opened = contextlib.ExitStack()

    async def open(self, path: Path) -> None:
        self._control = await ControlStream.open(path)
        self._opened.callback(self._control.close)
        self._mqtt = await open_mqtt(path)
        self._opened.callback(self._mqtt.close)
        name = self._row.user_name
        try:
            answer = await self._mqtt.connect(Connect(V5, name, True, _KEEP_ALIVE_S, name))
        except ClientError as error:
            raise BrokerLostError(str(error)) from None
        if answer.properties is None:
            raise BrokerLostError("the broker refused the connection")
        self._is_connected = True
        self._bytes_max = min(BYTES_MAX, answer.properties.maximum_packet_size - _HEADER_BYTES)
        if answer.properties.receive_maximum > 0:
            self._window = min(answer.properties.receive_maximum, _WINDOW)
        self._keep_alive_s = min(max(answer.properties.server_keep_alive, 0) or _KEEP_ALIVE_S, _KEEP_ALIVE_S)

    def say_goodbye(self) -> None:
        """Tell the broker that the end of the connection is intended, so that the report has no lost connection."""
        if self._is_connected:
            self._mqtt.send(Disconnect())

    def close(self) -> None:
        self._opened.close()

    async def keep_alive(self) -> None:
        try:
            await self._mqtt.keep_alive(self._keep_alive_s / 2)
        except ClientError as error:
            raise BrokerLostError(error.why) from None

    async def report(self, progress: Progress) -> bool:
        """Return whether the topic has got a new destination since the last report."""
        return await self._control.ask(commands.input_progress.call(name=self._row.name, progress=progress))

    async def missed(self, cause: str, first: int, last: int) -> None:
        await self._control.ask(commands.input_missed.call(name=self._row.name, missed=(cause, first, last)))

    async def tell_missed(self, cause: str, first: int, last: int) -> None:
        """Like ``missed``, but do not wait until the gap is on disk."""
        await self._control.tell(
            commands.input_missed.call(name=self._row.name, missed=(cause, first, last), waits=False)
        )

    async def publish(self, samples: Sequence[Sample]) -> None:
        await self.publish_all([Reading(samples, boottime_ms())])

    async def publish_all(self, readings: Sequence[Reading]) -> None:
        """Publish one message for each reading, or several if one would be too large."""
        messages: list[_Message] = []
        for reading in readings:
            messages += await self._messages_of(reading.samples, reading.taken_at < self._clock_unset_until)
        for first in range(0, len(messages), self._window):
            await self._send([message.payload for message in messages[first : first + self._window]])
        for message in messages:
            self.values += len(message.samples)
            self.latest.update((sample.name, sample) for sample in message.samples)
            if self._row.tag_topics:
                for payloads in _tag_payloads(message.samples, message.is_clock_unset):
                    await self._control.ask(commands.input_tag_values.call(name=self._row.name, tag_values=payloads))

    async def _messages_of(self, samples: Sequence[Sample], is_clock_unset: bool) -> list[_Message]:
        """A single value that is too large for a message becomes a gap."""
        if not samples:
            return []
        payload = payload_of(samples)
        if is_clock_unset:
            payload = _marked_clock_unset(payload)
        values = payload.count(b",") - 3 * len(samples)  # about; each element of an array is one
        if len(payload) <= self._bytes_max and (values <= VALUES_MAX or len(samples) == 1):
            return [_Message(payload, samples, is_clock_unset)]
        if len(samples) == 1:
            await self.missed(INPUT_GAP, samples[0].time, samples[0].time)
            return []
        middle = len(samples) // 2
        first_half = await self._messages_of(samples[:middle], is_clock_unset)
        return first_half + await self._messages_of(samples[middle:], is_clock_unset)

    async def _send(self, payloads: list[bytes]) -> None:
        self.waiting_since = asyncio.get_running_loop().time()
        try:
            while payloads := await self._mqtt.publish_all(self._row.topic, payloads):  # noqa: ASYNC110
                await asyncio.sleep(_RETRY_S)
        except ClientError as error:
            raise BrokerLostError(error.why) from None
        self.waiting_since = None


def payload_of(samples: Sequence[Sample]) -> bytes:
    """Return a list of tags, with the field names of decoded topics."""
    return _json({"metrics": [_metric_of(sample) for sample in samples]}).encode()


def _marked_clock_unset(payload: bytes) -> bytes:
    """Make readers take the arrival time, which can be corrected, in place of the timestamps."""
    return CLOCK_UNSET + payload.removeprefix(b"{")


def _tag_payloads(samples: Sequence[Sample], is_clock_unset: bool) -> Iterator[dict[str, str]]:
    """Yield the payloads for the tags' own topics by their names, in parts that fit into a report."""
    payloads: dict[str, str] = {}
    total = 0
    for sample in samples:
        payload = _tag_payload(sample, is_clock_unset)
        size = _reported_bytes(sample.name, payload)
        if size > _TAG_BYTES_MAX:  # a large array
            payload = _tag_payload(sample._replace(value=None, quality=BAD), is_clock_unset)
            size = _reported_bytes(sample.name, payload)
        if sample.name in payloads or total + size > _TAG_BYTES_MAX:
            yield payloads
            payloads, total = {}, 0
        payloads[sample.name] = payload
        total += size
    yield payloads


def _tag_payload(sample: Sample, is_clock_unset: bool) -> str:
    payload = _json(_metric_of(sample))
    return _marked_clock_unset(payload.encode()).decode() if is_clock_unset else payload


def _reported_bytes(name: str, payload: str) -> int:
    return len(json.dumps({name: payload}))


def _metric_of(sample: Sample) -> dict[str, object]:
    metric = {"name": sample.name, "value": sample.value, "timestamp": sample.time, "quality": sample.quality}
    if sample.unit:
        metric["unit"] = sample.unit
    if sample.is_repeat:
        metric["repeat"] = True
    return metric


def _json(document: dict[str, object]) -> str:
    return json.dumps(document, separators=(",", ":"))
