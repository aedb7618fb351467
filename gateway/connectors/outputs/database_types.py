"""Choose the implementation of ``Database`` for an output's type."""

from importlib import import_module
from pathlib import Path

from gateway.common.settings.groups.output import OutputRow
from gateway.connectors.outputs.database import Database


def open_connections(row: OutputRow, gateway: str, data_dir: Path | None = None) -> list[Database]:
    """Return one ``Database`` for each write that may be in progress. Import only the library that they need."""
    connections: list[Database] = import_module(row.database_type.client_module).open_connections(
        row, gateway, data_dir
    )
    return connections
