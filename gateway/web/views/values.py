"""Live metric values for a Sparkplug node's page."""

import base64
import binascii
import json
from typing import Any, Final, TypedDict, final

from gateway.broker_access.metric_names import Names
from gateway.common.status.sparkplug import NodeMessages
from gateway.web.render import Values
from gateway.web.views.times import clock_of
from sparkplug._codec.json_values import PlainPayload, label, plain
from sparkplug.model import PayloadError
from sparkplug.topic import TopicError

METRICS_MAX: Final = 500  # shown of one node
CHARS_MAX: Final = 120  # of one value


class _Metric(TypedDict):
    type: str
    value: str
    at: str
    changed: int  # the number of the last response that changed it; 0 = its birth


@final
class NodeValues:
    """Accumulates ``sparkplug_values`` responses; ``number`` is the cursor for the next request."""

    def __init__(self, key: str) -> None:
        self.number = 0
        self.unreadable = 0
        self._group, _, self._edge = key.partition("/")
        self._names = Names()
        self._values: dict[tuple[str, str], _Metric] = {}
        self._changes = 0

    def take(self, answer: NodeMessages) -> None:
        """Apply births, then data messages in order."""
        if answer["fresh"]:
            self._names = Names()
            self._values.clear()
        self.number = answer["number"]
        self._changes += 1
        for type, device, encoded in answer["said"]:
            topic = f"spBv1.0/{self._group}/{type}/{self._edge}" + (f"/{device}" if device else "")
            try:
                found = self._names.read(topic, base64.b64decode(encoded))
            except PayloadError, TopicError, binascii.Error:
                self.unreadable += 1
                continue
            if found is not None:
                self._note(device, plain(found.content), type.endswith("BIRTH"))

    def _note(self, device: str, payload: PlainPayload, birth: bool) -> None:
        for metric in payload["metrics"]:
            name = label(metric)
            old = self._values.get((device, name))
            at = metric.get("timestamp", payload.get("timestamp"))
            self._values[device, name] = {
                "type": str(metric.get("datatype") or (old["type"] if old else "")),
                "value": _shown(metric.get("value")),
                "at": "" if at is None else clock_of(at),
                "changed": 0 if birth else self._changes,
            }

    def rows(self) -> list[Values]:
        """Return the devices with their metrics, the node first. ``live`` marks values from the last response."""
        devices: dict[str, list[Values]] = {}
        for device, name in sorted(self._values)[:METRICS_MAX]:
            value = self._values[device, name]
            live = value["changed"] == self._changes
            devices.setdefault(device, []).append(
                {"name": name, **value, "live": live, "updated": value["changed"] > 0}
            )
        return [{"device": device, "metrics": metrics} for device, metrics in devices.items()]

    @property
    def left_out(self) -> int:
        return max(0, len(self._values) - METRICS_MAX)


def _shown(value: Any) -> str:
    if value is None:
        return "null"
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= CHARS_MAX else text[: CHARS_MAX - 3] + "..."
