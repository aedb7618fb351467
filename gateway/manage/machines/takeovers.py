"""Find when a machine's new device has taken over. What it has sent before, as on a bench, is not of that machine.

The revisions record when the device was given the series. If the swap came first, the device took over earlier: after
the last message with which a former device has fed the series.
"""

from collections.abc import Collection

from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.revisions.revisions import NOBODY, Revisions
from gateway.broker.history.revisions.timeline import BEGINNING, UNSET, Timeline, TimelineStep
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.output_notes import LogPosition
from gateway.common.base.source_tags import head_of, is_of_source
from gateway.common.settings.groups.source import SourceRule
from gateway.common.status.resend import ALL_SOURCES
from gateway.manage.gateway import Gateway


def takeovers(gateway: Gateway, sources: Collection[str], since: int) -> dict[str, LogPosition]:
    """Return the takeover of each filter of these sources that has got its series after ``since``."""
    history_flush.flush(gateway.ask)
    revisions = stored_revisions(gateway.data_dir, gateway.settings, lambda warning: None)
    found = {}
    for rule in gateway.settings.source:
        if rule.name not in sources and ALL_SOURCES not in sources:
            continue
        parts = rule.parts_with_later
        formers = {part.filter for part in parts if part.is_former}
        formers |= {part.stored_filter for part in parts if part.series and not part.is_former}  # its first device
        filters = {*formers, *(part.filter for part in parts)}
        given = {filter: _given_at(revisions, rule, filter) for filter in filters}
        for filter, given_at in given.items():
            if since < given_at.utc:
                earlier = [former for former in formers if given[former] < given_at]
                found[filter] = min(given_at, _fed_until(gateway, revisions, rule, earlier, since))
    return found


def _feeds(revisions: Revisions, rule: SourceRule, filter: str, digest: str) -> bool:
    """Tell whether a filter's values go into one of the machine's series with this table."""
    series = "" if digest == UNSET else revisions.texts.tag_set(filter, digest).series
    return (series or head_of(filter)) in {part.stored_head for part in rule.parts_with_later if not part.is_former}


def _timeline_of(revisions: Revisions, filter: str) -> Timeline:
    return revisions.books[NOBODY].tags.get(filter) or Timeline()


def _given_at(revisions: Revisions, rule: SourceRule, filter: str) -> LogPosition:
    """Return when a filter has first fed one of the machine's series."""

    def first_among(steps: list[TimelineStep]) -> int:
        return next((step.start for step in steps if _feeds(revisions, rule, filter, step.digest)), 0)

    timeline = _timeline_of(revisions, filter)
    return LogPosition(first_among(timeline.by_offset), first_among(timeline.by_time))


def _fed_until(gateway: Gateway, revisions: Revisions, rule: SourceRule, filters: list[str], since: int) -> LogPosition:
    """Return the position after the last message with which these filters have fed the machine's series."""

    def owners_of(topic: str) -> list[str]:
        return [filter for filter in filters if is_of_source(filter, topic)]

    end = BEGINNING
    selection = Selection(since, topics=lambda topic: bool(owners_of(topic)))
    for stored in Reading(gateway.data_dir, selection) if filters else ():
        message = stored.message
        for filter in owners_of(message.topic.decode(errors="replace")):
            digest = _timeline_of(revisions, filter).at(message.offset, stored.arrived)
            if _feeds(revisions, rule, filter, digest) and not ends_in(message.props):
                end = LogPosition(message.offset + 1, stored.arrived + 1)
    return end
