"""Name the sources of many edge nodes as devices of a single edge node.

The edge node ``g/e`` becomes the device ``g:e``, and its device ``d`` becomes ``g:e:d``. ``:`` and ``%`` in an id are
written %3A and %25, so that names stay unique. Metrics keep their names. A template definition ``T`` and its references
become ``g:e:T``, because all definitions share one birth.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sparkplug._metrics.metric_table import GOOD, QUALITY, VENDOR_QUALITY
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PropertyValue, Template
from sparkplug.topic import NodeId

_STALE: Final = 500  # Sparkplug's quality code for a stale value


def own_device(id: NodeId, device: str | None) -> str:
    """Return the device id that represents a source."""
    levels = [id.group, id.node] if device is None else [id.group, id.node, device]
    return ":".join(level.replace("%", "%25").replace(":", "%3A") for level in levels)


def to_own(metric: Metric, id: NodeId) -> Metric:
    """Convert a source's metric for republishing: qualify template references and standardize the quality."""
    prefix = own_device(id, None) + ":"
    return _with_standard_quality(_without_member_aliases(_renamed(metric, lambda name: prefix + name)))


def to_source(metric: Metric, id: NodeId) -> Metric:
    """Convert a republished metric back to the source's form."""
    prefix = own_device(id, None) + ":"
    return _renamed(metric, lambda name: name.removeprefix(prefix))


def _without_member_aliases(metric: Metric) -> Metric:
    """The source's aliases would collide with those of the republished node."""
    if not isinstance(metric.value, Template):
        return metric
    members = [replace(_without_member_aliases(member), alias=None) for member in metric.value.metrics]
    return replace(metric, value=replace(metric.value, metrics=members))


def _with_standard_quality(metric: Metric) -> Metric:
    """Map a vendor's quality code to good (192 to 255, as in OPC) or bad, and keep it as another property."""
    if isinstance(metric.value, Template):
        members = [_with_standard_quality(member) for member in metric.value.metrics]
        metric = replace(metric, value=replace(metric.value, metrics=members))
    properties = metric.properties
    quality = None if properties is None else properties.values.get(QUALITY)
    if properties is None or quality is None or quality.value is None:
        return metric
    code = quality.value
    if code == _STALE:
        standard = _STALE
    elif isinstance(code, int) and GOOD <= code <= 255:
        standard = GOOD
    else:
        standard = 0  # bad
    if standard == code and quality.type == DataType.Int32:
        return metric
    values = properties.values | {QUALITY: PropertyValue(DataType.Int32, standard)}
    return replace(metric, properties=replace(properties, values=values | {VENDOR_QUALITY: quality}))


def _renamed(metric: Metric, rename: Callable[[str], str]) -> Metric:
    value = metric.value
    if not isinstance(value, Template):
        return metric
    ref = None if value.template_ref is None else rename(value.template_ref)
    members = [_renamed(member, rename) for member in value.metrics]
    name = rename(metric.name) if value.is_definition and metric.name is not None else metric.name
    return replace(metric, name=name, value=replace(value, template_ref=ref, metrics=members))
