"""Warn of a change of the settings that gives a database fewer rows than the user may expect."""

from collections.abc import Iterator

from gateway.common.base.acl import covers
from gateway.common.settings.table import Settings


def of_change(old: Settings, new: Settings) -> Iterator[str]:
    """No alarm follows while another destination has the topics, and a user may only have meant to add one."""
    former = {row.name: row.topics for row in old.output}
    for row in new.output:
        given_up = [topic for topic in former.get(row.name, ()) if not any(covers(own, topic) for own in row.topics)]
        if given_up:
            yield f"the database {row.name} no longer stores {', '.join(given_up)}, but only {', '.join(row.topics)}"
