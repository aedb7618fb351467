"""Test or browse a PLC: over the connection of a running input if there is one, and else in a process of its own."""

import contextlib
import dataclasses
import importlib
import pickle
import time
from collections.abc import Sequence
from typing import Final

from gateway.broker.services.inputs.job import COMMAND, InputJob, missing_library, socket_of
from gateway.broker_access import control_client as control
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.protocols import PROTOCOLS
from gateway.common.settings.plc.tag_table import TAGS_MAX, Tag
from gateway.common.status.inputs import STARTING, InputStatus, Probe
from gateway.manage.gateway import Gateway
from gateway.manage.trial_process import result_of

START_S: Final = 30.0  # for the process of a new or changed input
PROBE_S: Final = 300.0  # browsing a large server takes long


def states(gateway: Gateway) -> dict[str, InputStatus]:
    """Raises NoBrokerError."""
    return {row["name"]: row for row in gateway.ask(commands.status).get("inputs", ())}


def ask(gateway: Gateway, row: InputRow, node: str | None, recursive: bool, match: Sequence[str] = ()) -> Probe:
    """Browse a node, or without one read the tags."""
    if problem := missing_library(row):
        raise RefusedError(problem)
    is_apart = node is not None and row.address.protocol.browses_apart
    for own in () if is_apart else gateway.settings.input:
        if _connection(own) == _connection(row) and (node is not None or own == row):
            with contextlib.suppress(NoBrokerError):
                _await_start(gateway, own.name)
                request = commands.probe_plc.call(node=node, recursive=recursive, match=list(match))
                return control.ask(socket_of(gateway.data_dir, own.name), request, PROBE_S)
    job = pickle.dumps(InputJob(row, gateway.data_dir, None, node, recursive, match=tuple(match)))
    found: Probe = result_of(COMMAND, job, PROBE_S)
    return found


def poll_estimate(address: str, tags: Sequence[Tag]) -> str:
    """Say what a poll of these tags will cost the PLC, or return "" if its protocol cannot tell."""
    protocol = PROTOCOLS.get(address.lower().partition("://")[0])
    if len(tags) > TAGS_MAX:
        return f"These {len(tags):,} tags are too many for an input, which can have {TAGS_MAX:,}."
    if protocol is None or not protocol.planner or not tags:
        return ""
    text: str = importlib.import_module(f"gateway.connectors.inputs.{protocol.planner}").requests_text(tags)
    return text


def _connection(row: InputRow) -> InputRow:
    return dataclasses.replace(row, name="", topic="", tags=(), interval=0, sampling=None, buffer=0)


def _await_start(gateway: Gateway, name: str) -> None:
    end = time.monotonic() + START_S + max(row.timeout for row in gateway.settings.input) / 1000
    while (found := states(gateway).get(name)) and found["state"] == STARTING and time.monotonic() < end:
        time.sleep(0.1)
