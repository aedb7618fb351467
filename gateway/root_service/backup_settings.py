"""Check the settings in an uploaded backup as a start on this machine would, before anything is replaced."""

import os
from collections.abc import Collection
from pathlib import Path

from gateway.doctor import start_check
from gateway.root_service.call import System
from gateway.settings.file import check
from gateway.settings.ports import Port, displaced, ports_of
from gateway.settings.table import Settings, SettingsError, Sources, load
from gateway.store.admin.backup import Upload, chunks, opened
from gateway.util import typed_toml
from gateway.util.text import TextError


def refusal(system: System, descriptor: int, addresses: Collection[str]) -> str:
    """Return why the broker could not start or nobody could reach management, or "". Raises BackupError.

    ``addresses`` are those that the machine gets from the backup.
    """
    if (content := _content(Upload(descriptor), system.config)) is None:
        return ""
    try:
        new = check(system.config, typed_toml.repaired(content), _sources(system))
    except (SettingsError, TextError) as error:
        return str(error)
    ports = [port for port in ports_of(new) if port not in displaced(new)]
    # Other files come with the backup, and this process may write to fewer folders than the broker.
    found = [
        one
        for one in start_check.problems(new, None)
        if one.port in ports or (one.key in ("data_dir", "listeners.unix") and "cannot write" not in one.text)
    ]
    found += start_check.unavailable([port for port in ports if port.host not in addresses], _held(system, new))
    absent = [one.port for one in found if one.can_pass]
    reachable = {port.key for port in ports if port not in absent}
    return "; ".join(str(one) for one in found if not one.can_pass or one.key not in reachable)


def _held(system: System, new: Settings) -> list[Port]:
    """List the new ports that are free once the gateway has stopped, or that systemd opens for it."""
    ports = ports_of(new)
    try:
        numbers = {port.number for port in ports_of(load(_sources(system), {}))}
    except SettingsError:  # management may be holding any of them
        numbers = {port.number for port in ports}
    opened_early = [port._replace(host="") for port in ports if system.is_appliance and not port.is_management]
    return [*opened_early, *(port for port in ports if port.number in numbers)]


def _sources(system: System) -> Sources:
    return Sources(system.config, folder=system.data_dir)


def _content(archive: Upload, path: Path) -> bytes | None:
    with opened(archive) as (tar, manifest):
        for name, member in manifest.members.items():
            if os.path.realpath(member.path) == os.path.realpath(path):
                return b"".join(chunks(archive, tar, name, member))
    return None
