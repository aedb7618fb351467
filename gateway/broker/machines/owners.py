"""Work out from the settings and the logins which machine owns which topics."""

from collections.abc import Container, Iterator, Mapping

from gateway.common.base.acl import DEVICE
from gateway.common.base.owners import Claim, Owners
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.table import Settings


def owners_of(settings: Settings, with_password: Container[str], roles: Mapping[str, str]) -> Owners:
    """A PLC owns its topic and those below it. A declared source owns its filters if its login exists."""
    labels = settings.machines.labels()
    claims = [Claim(f"{row.topic}/#", row.user_name, labels.get(row.name, row.name)) for row in settings.input]
    for machine in settings.machines:
        source, login = machine.source, machine.login
        if machine.input is not None or login in with_password or login in roles:
            logins, title = (login, *source.former_logins), source.label or source.name
            claims += [Claim(filter, own, title) for filter in _filters_of_series(source) for own in logins]
    devices = {login: labels.get(login, login) for login, role in roles.items() if role == DEVICE}
    return Owners(
        claims, devices, frozenset(machine.login for machine in settings.machines if machine.source.former_logins)
    )


def _filters_of_series(source: SourceRule) -> Iterator[str]:
    """Yield the filters whose messages would end up in the source's series. These include the series' own name."""
    yield from (part.filter for part in source.parts_with_later if not part.is_set_apart)
    for part in source.present_parts:
        if not any(overlap(part.stored_filter, other.filter) for other in source.parts):
            yield part.stored_filter
