"""Set the topic filters of a machine, to which its tags, series and reading options apply."""

from typing import Any, TypedDict

from gateway.broker.machines.records import Records
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import covers
from gateway.common.errors import UsageError
from gateway.common.settings.groups.source_parts import Part, rebased
from gateway.common.status.sources import SourceSummary
from gateway.manage.editing.row_editor import SOURCES, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.claims import Claim, key_of_tags, keys_of_parts
from gateway.manage.machines.device_moves import Move
from gateway.manage.machines.machine_rows import keys_of_first_topics, new_row, with_keys
from gateway.manage.machines.own_filters import free_levels, naming_levels, own_parts, record_of, unshared_topics
from gateway.manage.machines.source_lookup import read_overview, read_records, require_source
from gateway.manage.machines.table_faults import intruders_of
from gateway.manage.operation import operation


class Topics(TypedDict):
    name: str
    topics: list[str]  # its present filters
    proposed: list[str]  # the filters for all that it has sent, and for nothing of another machine


@operation("GET", "/sources/topics", ADMIN)
def show(gateway: Gateway, name: str) -> Topics:
    """Return the topic filters of a machine, and those that the gateway proposes."""
    source, records = _device(gateway, name), read_records(gateway)
    record = record_of(records, source)
    present = [part.filter for part in record.rule.present_parts] if record and record.rule else []
    return {"name": source["name"], "topics": present, "proposed": _proposed_if_few(records, source) or present}


@operation("POST", "/sources/topics", ADMIN, edits=True)
def set_(gateway: Gateway, name: str, topics: list[str] | None = None) -> Topics:
    """Give a machine these topic filters, or else those that the gateway proposes. Its series stay."""
    source, records = _device(gateway, name), read_records(gateway)
    record = record_of(records, source)
    rule = record.rule if record else None
    filters = list(dict.fromkeys(topics or _proposed(records, source)))
    if not filters:
        raise UsageError(f"no topic is known to be only that of {source['name']}, so give its topic filters")
    for filter in filters:
        SOURCES.parsed({"name": "new", "topic": filter})
    earlier = list(rule.parts) if rule else []
    parts = [_with_series(Part(filter), earlier) for filter in filters]
    parts += [part for part in earlier if part.is_former and part.filter not in filters]
    claim = Claim(records, record, rule.name if rule else new_row(gateway, source)["name"], parts)
    if record is not None and not records.is_group(record):
        claim.require_free()
    keys: dict[str, Any] = {} if earlier else keys_of_first_topics(source)
    if not (rule and rule.has_table) and any(part.series for part in claim.parts):
        keys |= key_of_tags(claim.inherit())
    # Filters that a person has chosen are all that the table applies to.
    is_proposed = not topics or filters == _proposed_if_few(records, source)
    levels = [*(rule.own_levels if rule else ()), *naming_levels(records, source, claim.parts)] if is_proposed else []
    keys |= {"own_levels": free_levels(records, claim.parts, dict.fromkeys(levels)) or None}
    edit = Edit(gateway)
    claim.release(edit)
    gateway.draft.notes += claim.notes
    with_keys(edit, gateway, source, keys | keys_of_parts(claim.parts)).save()
    return {"name": source["name"], "topics": filters, "proposed": filters}


def _device(gateway: Gateway, name: str) -> SourceSummary:
    source = require_source(read_overview(gateway)["sources"], name)
    if source["input"] or any(Part(topic).is_node for topic in source["topics"]):
        raise UsageError(f"{source['name']}: only an MQTT device has topic filters of its own")
    return source


def _proposed_if_few(records: Records, source: SourceSummary) -> list[str]:
    try:
        return _proposed(records, source)
    except UsageError:  # it has too many topics
        return []


def _proposed(records: Records, source: SourceSummary) -> list[str]:
    """A filter stays unless another machine has it too, or sends within it."""
    record = record_of(records, source)
    parts = record.rule.parts if record and record.rule else ()
    shared = {intrusion.table.part for intrusion in intruders_of(records, record)} if record else set()
    for part in parts:
        if any(
            other.filter == part.filter and owner is not record for other, owner in records.owned_around(part.filter)
        ):
            shared.add(part)
    kept = [part for part in parts if part.is_former or part not in shared]
    topics = [own for own in unshared_topics(records, source) if not any(covers(part.filter, own) for part in kept)]
    return [part.filter for part in (*kept, *own_parts(records, source, topics)) if not part.is_former]


def _with_series(part: Part, earlier: list[Part]) -> Part:
    """A narrower or a further filter of a replaced machine continues the series too."""
    present = [own for own in earlier if own.series and not own.is_former]
    for own in present:
        if (head := rebased(part.head, own.head, own.series)) is not None:
            return part.stored_as(head)
    return part.stored_as(Move(present[0].head, present[0].series).applied(part.head)) if present else part
