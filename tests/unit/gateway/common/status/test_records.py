"""Check the status record types where mypy cannot: against the broker's real JSON, and against keys that are given as
strings.
"""

import dataclasses
import json
from collections.abc import Sequence
from typing import Literal, Union, get_args, get_origin, get_type_hints, is_typeddict

import pytest

from gateway.broker.services.nodes.facts import LossWindow, NodeFacts
from gateway.broker_access.control_client import ask
from gateway.common.status.alarms import AlarmsStatus
from gateway.common.status.broker import Report, Status
from gateway.common.status.engine import ExternalEngine
from gateway.common.status.sessions import SessionRow
from gateway.common.status.sparkplug import DecodedStatus, LossWindowRow, NodeFactsRow, ReplayRow
from gateway.common.status.store import PacingStatus, WearStatus
from gateway.common.status.uplinks import ListedUplink, UplinkStatus
from gateway.common.util.type_aliases import unaliased
from gateway.web import metrics
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, free_port


def mismatches(value, kind, path=""):
    """List the places where a JSON value does not have the declared type."""
    kind = unaliased(kind)
    origin, inner = get_origin(kind), get_args(kind)
    if origin is Union:
        return min((mismatches(value, one, path) for one in inner), key=len)
    if is_typeddict(kind) and isinstance(value, dict):
        hints = get_type_hints(kind)
        found = [f"{path}.{key}: missing" for key in kind.__required_keys__ - value.keys()]
        found += [f"{path}.{key}: not declared" for key in value.keys() - hints.keys()]
        parts = [(key, value[key], hints[key]) for key in value.keys() & hints.keys()]
    elif origin is dict and isinstance(value, dict):
        found, parts = [], [(key, one, inner[1]) for key, one in value.items()]
    elif origin in (list, Sequence, tuple) and isinstance(value, list):
        kinds = inner if origin is tuple else inner * len(value)
        found, parts = [], list(zip(range(len(value)), value, kinds, strict=True))
    else:
        fits = value in inner if origin is Literal else type(value) in ((int, float) if kind is float else (kind,))
        return [] if fits else [f"{path}: {value!r} is not {kind}"]
    return found + [line for key, one, declared in parts for line in mismatches(one, declared, f"{path}.{key}")]


def test_the_brokers_json_has_the_declared_keys_and_types(tmp_path):
    uplink = {"name": "up", "addresses": [f"mqtt://127.0.0.1:{free_port()}"], "sparkplug": {"primary_host": "a"}}
    settings = {"uplink": json.dumps([uplink]), "primary_host.id": "b", "decoded.enabled": True}
    settings["mapping"] = '[{name="m", topic="plain", group="g", node="n"}]'
    with Broker(tmp_path / "data", settings) as broker, Wire.connect(broker.port, "one", clean=False) as wire:
        wire.subscribe("t", qos=1)
        wire.subscribe("$share/group/t", qos=1)
        path = broker.data_dir / "control.sock"
        report = ask(path, {"cmd": "report", "sessions": 20})
        assert mismatches(report, Report) == []
        assert (len(report["status"]["uplinks"]), len(report["status"]["replays"])) == (1, 2)
        assert report["status"]["decoded"]
        assert {row["kind"] for row in report["sessions"]} == {"session", "group"}
        for command, kind in (
            ("sessions", list[SessionRow]),
            ("uplinks", list[ListedUplink]),
            ("alarms", AlarmsStatus),
        ):
            assert mismatches(ask(path, {"cmd": command}), kind) == []


@pytest.mark.parametrize(("source", "record"), [(NodeFacts, NodeFactsRow), (LossWindow, LossWindowRow)])
def test_node_records_have_the_fields_of_their_dataclass(source, record):
    assert {field.name for field in dataclasses.fields(source)} == record.__required_keys__


def test_every_metric_reads_a_key_declared_in_the_status_records():
    tables = [
        (Status, metrics.GAUGES),
        (SessionRow, metrics.SESSION_GAUGES),
        (WearStatus, metrics.WEAR_GAUGES),
        (PacingStatus, metrics.PACING_GAUGES),
        (UplinkStatus, metrics.UPLINK_GAUGES),
        (ExternalEngine, metrics.ENGINE_GAUGES),
        (ReplayRow, metrics.REPLAY_METRICS),
        (DecodedStatus, metrics.DECODED_METRICS),
    ]
    for record, table in tables:
        for path in {figure.path for figure in table} - {"up"}:  # which is derived from the state
            kind = record
            for key in path.split("."):
                kind = get_type_hints(kind)[key]
            assert {int, float, bool} & {kind, *get_args(kind)}, path
