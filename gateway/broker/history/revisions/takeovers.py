"""Finish a replacement that was made before the swap: once the successor has sent, the former device is set apart.

The settings file stays as it is, since it may be read-only. The revisions record the change like any other, and a
former device that they have set apart stays so.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from gateway.common.base.topics import overlap
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import Part
from gateway.common.util.filter_index import index_of


def feeding_formers(rules: Sequence[SourceRule]) -> dict[str, list[Part]]:
    """Return by source the parts of the replaced devices whose values still go into its series.

    A series that is named after topics which no source has implies a former device with those topics.
    """
    replaced = [rule for rule in rules if any(part.series or part.is_former for part in rule.parts)]
    owned = index_of(part.filter for rule in rules if rule.has_table for part in rule.parts) if replaced else None
    found = {}
    for rule in replaced:
        declared = [part for part in rule.also if part.is_former and not part.is_set_apart]
        series = [part.stored_filter for part in rule.present_parts if part.series]
        implied = [Part(filter, "", True) for filter in series if owned is not None and not owned.overlaps(filter)]
        if declared or implied:
            found[rule.name] = declared + implied
    return found


def awaited_filters(rules: Sequence[SourceRule]) -> dict[str, str]:
    """Return the name of the source for each filter whose first message finishes a replacement."""
    formers = feeding_formers(rules)
    return {
        part.filter: rule.name
        for rule in rules
        for part in rule.present_parts
        if any(overlap(part.stored_filter, former.stored_filter) for former in formers.get(rule.name, ()))
    }


def with_formers_apart(rules: Sequence[SourceRule], is_finished: Callable[[str, Part], bool]) -> list[SourceRule]:
    """``is_finished`` takes the name of a source, and a part of its former device."""
    formers = feeding_formers(rules)
    settled = []
    for rule in rules:
        finished = [part for part in formers.get(rule.name, ()) if is_finished(rule.name, part)]
        also = [part.set_apart() if part in finished else part for part in dict.fromkeys((*rule.also, *finished))]
        settled.append(replace(rule, also=tuple(also)) if finished else rule)
    return settled
