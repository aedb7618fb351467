"""Say which machine the topics of stored values belong to, as a list that another process or computer can use."""

from collections import Counter
from collections.abc import Iterable

from gateway.broker.machines.records import MachineRecord, Records
from gateway.broker.machines.sources import node_of
from gateway.common.base.source_tags import breadth_of, series_filter
from gateway.common.settings.groups.input import InputRow
from gateway.manage.spreadsheet.sheets import MachineFilter


def machine_filters(records: Records, inputs: Iterable[InputRow]) -> list[MachineFilter]:
    """The first filter that matches counts: series, then known topics, and then the declared filters."""
    declared = [(part, record) for record in records.all if record.rule for part in record.rule.parts]
    declared.sort(key=lambda owned: breadth_of(owned[0].filter))
    of_inputs = {record.input: record for record in records.all}
    owners = [(series_filter(part.filter, part.series), record) for part, record in declared if part.series]
    owners += [(row.topic, of_inputs[row.name]) for row in inputs]
    owners += [(sent.topic, records.owner_of(sent)) for sent in records.sent_within("#")]
    owners += [(part.filter, record) for part, record in declared]
    uses = Counter(record.title for record in records.all)

    def name_of(filter: str, record: MachineRecord) -> str:
        if record.rule is None and not record.login:
            return node_of(filter) or record.name
        is_ambiguous = uses[record.title] > 1 and record.title != record.name
        return f"{record.title} ({record.name})" if is_ambiguous else record.title

    return [{"filter": filter, "machine": name_of(filter, record)} for filter, record in owners]
