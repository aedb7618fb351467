"""An input's two connections to the broker's control socket: one for MQTT, and one for its reports.

Neither is opened again. If one ends, so does the process, and the broker starts another.
"""

import asyncio
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from gateway.broker.net.control_stream import BrokerLostError, ControlStream, open_mqtt
from gateway.broker.net.small_client import ClientError, RejectedError, SmallClient
from gateway.common.settings.groups.input import InputRow
from gateway.common.status.inputs import Progress
from gateway.common.status.report import INPUT_GAP
from gateway.common.system.clock import boottime_ms
from gateway.connectors.inputs.model import Sample
from gateway.mqtt.packets import V5, Connect
from gateway.values.reader import CLOCK_UNSET

VALUES_MAX: Final = 20_000  # in a message; these two are within the limits of the payload reader
BYTES_MAX: Final = 4_000_000
_HEADER_BYTES: Final = 1024  # of a packet, which are left free for its topic and properties
_RETRY_S: Final = 1.0
_KEEP_ALIVE_S: Final = 60


@final
class BrokerLink:
    """The Sink of an input. Its methods raise BrokerLostError."""

    def __init__(self, row: InputRow, clock_unset_until: int = 0) -> None:
        self.values = 0
        self.waiting_since: float | None = None  # for a PUBACK, in the loop's time
        self.latest: dict[str, Sample] = {}  # the last published sample of each tag
        self._row = row
        self._clock_unset_until = clock_unset_until  # boot time in ms
        self._bytes_max, self._keep_alive_s = BYTES_MAX, _KEEP_ALIVE_S
        self._mqtt: SmallClient
        self._control: ControlStream

    async def open(self, path: Path) -> None:
        self._control = await ControlStream.open(path)
        self._mqtt = await open_mqtt(path)
        name = self._row.user_name
        try:
            answer = await self._mqtt.connect(Connect(V5, name, True, _KEEP_ALIVE_S, name))
        except ClientError as error:
            raise BrokerLostError(str(error)) from None
        if answer.properties is None:
            raise BrokerLostError("the broker refused the connection")
        self._bytes_max = min(BYTES_MAX, answer.properties.maximum_packet_size - _HEADER_BYTES)
        self._keep_alive_s = min(max(answer.properties.server_keep_alive, 0) or _KEEP_ALIVE_S, _KEEP_ALIVE_S)

    async def keep_alive(self) -> None:
        try:
            await self._mqtt.keep_alive(self._keep_alive_s / 2)
        except ClientError as error:
            raise BrokerLostError(error.why) from None

    async def report(self, progress: Progress) -> bool:
        """Return whether the topic has got a new destination since the last report."""
        return bool(await self._control.ask(cmd="input", name=self._row.name, progress=progress))

    async def missed(self, cause: str, first: int, last: int) -> None:
        await self._control.ask(cmd="input", name=self._row.name, missed=[cause, first, last])

    async def publish(self, samples: Sequence[Sample]) -> None:
        """Publish one message, or several if one would be too large."""
        if not samples:
            return
        payload = payload_of(samples)
        if boottime_ms() < self._clock_unset_until:  # readers then take the arrival time, which can be corrected
            payload = CLOCK_UNSET + payload.removeprefix(b"{")
        values = payload.count(b",") - 3 * len(samples)  # about; each element of an array is one
        if len(payload) <= self._bytes_max and (values <= VALUES_MAX or len(samples) == 1):
            await self._send(payload)
            self.values += len(samples)
            self.latest.update((sample.name, sample) for sample in samples)
        elif len(samples) == 1:
            await self.missed(INPUT_GAP, samples[0].time, samples[0].time)
        else:
            await self.publish(samples[: len(samples) // 2])
            await self.publish(samples[len(samples) // 2 :])

    async def _send(self, payload: bytes) -> None:
        self.waiting_since = asyncio.get_running_loop().time()
        while True:
            try:
                await self._mqtt.publish(self._row.topic, payload)
            except RejectedError:
                await asyncio.sleep(_RETRY_S)
            except ClientError as error:
                raise BrokerLostError(error.why) from None
            else:
                self.waiting_since = None
                return


def payload_of(samples: Sequence[Sample]) -> bytes:
    """Return a list of tags, with the field names of decoded topics."""
    metrics = []
    for sample in samples:
        metric = {"name": sample.name, "value": sample.value, "timestamp": sample.time, "quality": sample.quality}
        if sample.unit:
            metric["unit"] = sample.unit
        if sample.is_repeat:
            metric["repeat"] = True
        metrics.append(metric)
    return json.dumps({"metrics": metrics}, separators=(",", ":")).encode()
