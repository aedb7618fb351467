"""Read what an NBIRTH tells about its device: make, model, firmware, a QoS setting, and its control metrics."""

import re
from typing import Final

from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.status.sparkplug import NodeCommand
from sparkplug._metrics.metric_table import BD_SEQ
from sparkplug.datatypes import INTEGERS, DataType, type_name
from sparkplug.model import Metric, PayloadError
from sparkplug.payload import decode

CONTROLS_MAX: Final = 16
_CONTROL: Final = re.compile(rb"\x0a([\x0b-\x40])(?=Node (?:Control|Info)/)")  # a metric's name field, with its length
# A library may put a folder of its own in front, as mqtt-spb-wrapper does with CMD/.
_QOS_SETTING: Final = re.compile(
    r"(?i)([^/]+/)?((node control|cmd|commands?|config\w*|settings?)/(\w+/)*)((mqtt|publish|data)[ _]?)*qos"
)
_READ_ONLY: Final = re.compile(r"(?i)(data|attr|properties|node info)/")  # folders that only report a setting
_QOS_WORD: Final = re.compile(r"(?i)qos|quality.?of.?service")
_SETTING_FOLDER: Final = re.compile(r"(?i)(^|/)(node control|cmd|commands?|config\w*|settings?|mqtt)/")
LIKELY_MAX: Final = 10
_NAME_CHARS_MAX: Final = 200
_PROPERTIES: Final = {
    "Properties/Hardware Make": "make",
    "Properties/Hardware Model": "model",
    "Properties/FW": "firmware",
    "Properties/Firmware Version": "firmware",
}


def is_qos_setting(metric: Metric) -> bool:
    """Tell whether a metric of an NBIRTH looks like the setting for the QoS of the node's data."""
    name = metric.name or ""
    is_writable = len(name) <= _NAME_CHARS_MAX and not _READ_ONLY.match(name)
    return metric.datatype in INTEGERS and is_writable and _QOS_SETTING.fullmatch(name) is not None


def qos_command(metric: Metric) -> NodeCommand | None:
    """Return the command that would switch a node to QoS 1 by this metric, or None if it cannot hold a QoS."""
    if not metric.name or metric.name == BD_SEQ:
        return None
    if metric.datatype in INTEGERS:
        return {"metric": metric.name, "datatype": type_name(metric.datatype), "value": 1}
    if metric.datatype == DataType.String and metric.value in ("0", "1", "2"):
        return {"metric": metric.name, "datatype": type_name(metric.datatype), "value": "1"}
    return None


def likely_qos_metrics(metrics: list[Metric]) -> list[str]:
    """Name the metrics of an NBIRTH that may set the QoS: first those that say so, then settings that are 0."""
    names = {metric.name: metric.value for metric in metrics if metric.name and qos_command(metric)}
    named = [name for name in names if _QOS_WORD.search(name)]
    others = [name for name, value in names.items() if value in (0, "0") and _SETTING_FOLDER.search(name)]
    return list(dict.fromkeys(named + others))[:LIKELY_MAX]


def _qos_setting_among(metrics: list[Metric]) -> NodeCommand | None:
    """Prefer the shortest path. A further folder may stand for another part of the node, as in Modem/Config/QoS."""
    settings = [metric for metric in reversed(metrics) if is_qos_setting(metric)]
    if not settings:
        return None
    return qos_command(min(settings, key=lambda metric: (metric.name or "").count("/")))


def read_birth(facts: NodeFacts, payload: bytes) -> None:
    """Update the facts. A birth can be large, so it is decoded only if it may have a property or a QoS setting."""
    try:
        payload = inflated(payload)
        metrics = decode(payload).metrics if b"Properties/" in payload or b"qos" in payload.lower() else []
    except PayloadError:
        return
    names = [payload[found.end() : found.end() + found[1][0]] for found in _CONTROL.finditer(payload)]
    facts.controls = [name.decode(errors="replace") for name in names[:CONTROLS_MAX]]
    facts.qos_setting = _qos_setting_among(metrics)
    for metric in metrics:
        name = metric.name or ""
        if name in _PROPERTIES and isinstance(metric.value, str):
            setattr(facts, _PROPERTIES[name], metric.value)
