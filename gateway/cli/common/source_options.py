"""The reading options and tags of the gateway's sources, for the commands that read payloads themselves."""

import contextlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from gateway.cli.common.discovery import local_file, running_gateways
from gateway.cli.common.mqtt_options import BrokerOptions
from gateway.cli.common.target import chosen_remote
from gateway.cli.common.terminal import print_error
from gateway.common.base.value_options import NO_SOURCES, SourceOptions
from gateway.common.errors import NoAnswerError, UsageError
from gateway.common.settings.groups.source import LINKS, SourceRule, SourceRules, options_of
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.manage.operations import sources


def declared_options(broker: BrokerOptions, config: Path | None, data_dir: str | None) -> SourceOptions:
    """Return those of the chosen gateway, or else of the one on this machine, if the command connects to that."""
    if config is not None:
        return load(SettingsOrigins(config)).source_options
    if (remote := chosen_remote()) is not None:
        return options_of([_rule_of(row["settings"]) for row in remote.call(sources.list_)["sources"]])
    if data_dir is None and broker.host not in ("127.0.0.1", "::1", "localhost"):
        return NO_SOURCES
    with contextlib.suppress(SettingsError, UsageError, OSError):  # reading payloads needs no gateway
        if (settings := _local_settings(broker.port, data_dir)) is not None:
            return settings.source_options
    return NO_SOURCES


def _rule_of(row: Mapping[str, Any]) -> SourceRule:
    """The row may have keys of a later release, so only those that decide its values are parsed."""
    keys = ("name", "topic", "node", "values", "series", "also", "tags", *LINKS)
    return SourceRules().row({key: row[key] for key in keys if key in row}, "")


def _local_settings(port: int, data_dir: str | None) -> Settings | None:
    """Of several running gateways, choose the one with the data folder or the port."""
    running = []
    try:
        for settings in map(load, running_gateways()):
            if data_dir is not None and Path(settings.data_dir).resolve() != Path(data_dir).resolve():
                continue
            if any(listening == port for _, listening in settings.listen):
                return settings
            running.append(settings)
    except NoAnswerError as error:
        print_error(f"{error}, so its reading options are not known")
        if data_dir is None:
            running.clear()  # the one that hangs may be meant
    if (file := local_file(data_dir)) is not None:
        return load(SettingsOrigins(file))
    return running[0] if len(running) == 1 else None
