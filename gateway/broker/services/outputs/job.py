"""What the process of an output is told to do."""

import dataclasses
import importlib.util
import pickle
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.output import TYPES, OutputRow
from gateway.common.settings.known_links import link_file
from gateway.common.util.extras import install_command
from gateway.common.util.python_command import python_command

COMMAND: Final = python_command("gateway.connectors.outputs")


class OutputJob(NamedTuple):
    """With a control socket, the output runs. Without, it tests the database, and prints an ``OutputTest`` as JSON."""

    row: OutputRow
    data_dir: Path
    control_socket: Path | None = None

    def pickled(self) -> bytes:
        """The broker reads the payloads, so the reading options stay behind. A time zone could not be pickled."""
        row = dataclasses.replace(self.row, values=DEFAULTS, link_file=link_file(self.data_dir, self.row.name))
        return pickle.dumps(self._replace(row=row))


def missing_library(row: OutputRow) -> str:
    """Return what to install for an output, or "". The library is not imported."""
    database = TYPES[row.type]
    if importlib.util.find_spec(database.library):
        return ""
    how = f"run {install_command(database.extra)}" if database.extra else "install Forebay again"
    return f"{database.library} is not installed: {how}"
