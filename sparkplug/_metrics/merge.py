"""Apply a metric of a data message to the complete metric of a birth.

These functions work on protobuf messages, not on the model, so that vendor codes and unknown fields survive.
"""

from collections.abc import Iterable
from typing import Final

from google.protobuf.unknown_fields import UnknownFieldSet

from sparkplug._metrics.metric_table import GOOD, QUALITY, VENDOR_QUALITY
from sparkplug.aware import split_fields
from sparkplug.sparkplug_b_pb2 import Payload as Pb

PbMetric = Pb.Metric

PROPERTIES_MAX: Final = 256  # of a metric; data cannot add keys beyond it

_KNOWN: Final = frozenset(field.number for field in Pb.Metric.DESCRIPTOR.fields)


def merged(whole: PbMetric, part: PbMetric) -> PbMetric:
    """Return ``whole`` with the value of ``part``. Template members, parameters and properties are merged by name."""
    result = PbMetric()
    result.CopyFrom(part)
    result.ClearField("alias")
    if whole.HasField("alias"):
        result.alias = whole.alias
    if whole.HasField("name"):
        result.MergeFromString(_field(whole, 1))  # the name may not be valid UTF-8
    if whole.datatype:
        result.datatype = whole.datatype
    if whole.is_transient:
        result.is_transient = True
    if whole.HasField("metadata") and not part.HasField("metadata"):
        result.metadata.CopyFrom(whole.metadata)
    if whole.HasField("properties"):
        result.properties.CopyFrom(_properties(whole.properties, part.properties))
    if whole.HasField("template_value") and part.HasField("template_value"):
        result.template_value.CopyFrom(_template(whole.template_value, part.template_value))
    if result.is_null:
        result.ClearField("value")
    elif result.WhichOneof("value") is None:
        _keep_value(whole, result)
    if len(UnknownFieldSet(whole)):
        present = _KNOWN | {number for number, _ in split_fields(part.SerializeToString())}
        fields = split_fields(whole.SerializeToString())
        result.MergeFromString(b"".join(data for number, data in fields if number not in present))
    return result


def add_member_datatypes(part: Pb.Template, whole: Pb.Template) -> None:
    """Fill in the template members' datatypes from the birth. Some nodes omit them in data, which Eclipse Tahu then
    cannot decode.
    """
    if not part.template_ref and whole.template_ref and isinstance(whole.template_ref, str):
        part.template_ref = whole.template_ref
    known = {member.name: member for member in whole.metrics}
    for member in part.metrics:
        born = known.get(member.name)
        if born is None:
            continue
        if not member.datatype and born.datatype:
            member.datatype = born.datatype
        if member.HasField("template_value"):
            add_member_datatypes(member.template_value, born.template_value)


def mark_historical(metrics: Iterable[PbMetric]) -> None:
    """Set ``is_historical`` on the metrics and their template members."""
    for metric in metrics:
        metric.is_historical = True
        if metric.HasField("template_value"):
            mark_historical(metric.template_value.metrics)


def _field(metric: PbMetric, number: int) -> bytes:
    """Return one encoded field of a metric."""
    if number == 1 and isinstance(metric.name, str):
        return PbMetric(name=metric.name).SerializeToString()
    return b"".join(data for found, data in split_fields(metric.SerializeToString()) if found == number)


def _keep_value(whole: PbMetric, result: PbMetric) -> None:
    """Keep the previous value after an update of the properties alone."""
    name = whole.WhichOneof("value")
    if name is None:
        result.is_null = True
    else:
        result.MergeFromString(_field(whole, Pb.Metric.DESCRIPTOR.fields_by_name[name].number))


def _properties(whole: Pb.PropertySet, part: Pb.PropertySet) -> Pb.PropertySet:
    """Merge properties by key. A value that arrives without a quality property has good quality, whatever the previous
    quality was.
    """
    result = Pb.PropertySet()
    result.CopyFrom(whole)
    if VENDOR_QUALITY in whole.keys and QUALITY in whole.keys:  # it describes the previous quality
        at = list(whole.keys).index(VENDOR_QUALITY)
        del result.keys[at], result.values[at : at + 1]
    known = dict(zip(result.keys, result.values, strict=False))
    if QUALITY in known and QUALITY not in part.keys:
        known[QUALITY].CopyFrom(Pb.PropertyValue(type=3, int_value=GOOD))
    for key, value in zip(part.keys, part.values, strict=False):
        if key in known:
            datatype = value.type or known[key].type
            known[key].CopyFrom(value)
            known[key].type = datatype
        elif isinstance(key, str) and len(result.keys) < PROPERTIES_MAX:
            result.keys.append(key)
            result.values.append(value)
    return result


def _template(whole: Pb.Template, part: Pb.Template) -> Pb.Template:
    """Merge a partial instance [tck-id-payloads-template-instance-members-data]. Data cannot add members."""
    result = Pb.Template()
    result.CopyFrom(whole)
    members = {member.name: member for member in result.metrics}
    for member in part.metrics:
        known = members.get(member.name)
        if known is not None:
            known.CopyFrom(merged(known, member))
    parameters = {parameter.name: parameter for parameter in result.parameters}
    for parameter in part.parameters:
        before = parameters.get(parameter.name)
        if before is not None:
            datatype = parameter.type or before.type
            before.CopyFrom(parameter)
            before.type = datatype
    return result
