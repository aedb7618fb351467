"""Read what an NBIRTH tells about its device: make, model, firmware, a QoS setting, and its control metrics."""

import re
from typing import Final

from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.broker.services.nodes.facts import NodeFacts
from sparkplug.datatypes import INTEGERS, type_name
from sparkplug.model import Metric, PayloadError
from sparkplug.payload import decode

CONTROLS_MAX: Final = 16
_CONTROL: Final = re.compile(rb"\x0a([\x0b-\x40])(?=Node (?:Control|Info)/)")  # a metric's name field, with its length
_QOS_SETTING: Final = re.compile(r"(?i)((node control|config\w*|settings?)/(\w+/)*)((mqtt|publish|data)[ _]?)*qos")
_PROPERTIES: Final = {
    "Properties/Hardware Make": "make",
    "Properties/Hardware Model": "model",
    "Properties/FW": "firmware",
    "Properties/Firmware Version": "firmware",
}


def is_qos_setting(metric: Metric) -> bool:
    """Tell whether a metric of an NBIRTH looks like the setting for the QoS of the node's data."""
    return metric.datatype in INTEGERS and _QOS_SETTING.fullmatch(metric.name or "") is not None


def read_birth(facts: NodeFacts, payload: bytes) -> None:
    """Update the facts. A birth can be large, so it is decoded only if it may have a property or a QoS setting."""
    try:
        payload = inflated(payload)
        metrics = decode(payload).metrics if b"Properties/" in payload or b"qos" in payload.lower() else []
    except PayloadError:
        return
    names = [payload[found.end() : found.end() + found[1][0]] for found in _CONTROL.finditer(payload)]
    facts.controls = [name.decode(errors="replace") for name in names[:CONTROLS_MAX]]
    facts.qos_setting = None
    for metric in metrics:
        name = metric.name or ""
        if name in _PROPERTIES and isinstance(metric.value, str):
            setattr(facts, _PROPERTIES[name], metric.value)
        elif is_qos_setting(metric):
            facts.qos_setting = {"metric": name, "datatype": type_name(metric.datatype), "value": 1}
