"""Exports and ``collect`` name Sparkplug values as the gateway has classified their messages."""

import json
from types import SimpleNamespace

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.store.admin.queue_reader import Waiting
from gateway.common.base.ingest_properties import FOREIGN, UNKNOWN
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.common.util.safe_csv import utc_text
from gateway.connectors.collect.value_table import ValueTable, entry_of
from gateway.manage.delivery import queue_csv
from tests.support.sparkplug.messages import T0, data, nbirth
from tests.unit.gateway.manage.export_settings import BY_ARRIVAL, OUTPUT
from tests.unit.gateway.manage.prepared import prepared


def exported(table, topic, payload, properties):
    message = Message(topic.encode(), payload, 1, False)
    message.offset, message.ingested_utc = 2, T0
    message.provenance = Provenance(0, False, True, FOREIGN if ["forebay-foreign", "1"] in properties else UNKNOWN, 0)
    births = [KnownBirth(nbirth()[0], Birth(1, T0, nbirth()[1]), False)]
    (line,) = queue_csv.json_lines([(Waiting(message, 1, 0, 0), births)], table)
    return json.loads(line)["metrics"]


def collected(table, topic, payload, properties):
    row = SimpleNamespace(
        hints=None, topic=topic, payload=payload, properties={"user": properties}, arrived=T0, clock="", ingest=""
    )
    return table.values(entry_of(row))


@pytest.mark.parametrize("read", [exported, collected])
def test_data_of_a_second_client_with_the_same_node_id_gets_no_names_from_the_first(read):
    table, late = ValueTable(), ["forebay-late", "1"]
    table.learn(*nbirth(), T0)
    (own,) = read(table, *data(T0 + 1, 1, 7), [late])
    (foreign,) = read(table, *data(T0 + 2, 1, 8), [late, ["forebay-foreign", "1"]])
    assert own["name"] and own["value"] == 7
    assert "name" not in foreign and "another client" in foreign["note"]


@pytest.mark.parametrize(("exact_times", "times"), [(True, [T0, T0]), (False, [T0, T0 + 1])])
def test_samples_that_share_a_time_keep_it_with_exact_times(exact_times, times):
    payload = json.dumps([{"timestamp": T0, "force": force} for force in (1, 2)]).encode()
    rows = collected(ValueTable(DEFAULTS, exact_times=exact_times), "press", payload, [])
    assert [row["timestamp"] for row in rows] == times


UNSET_CLOCK, SLOW_CLOCK = 86_400_000, T0 - 3_600_000


def queue_row(tmp_path, settings, client_id, asked, topic, payload):
    table = queue_csv.table_for_queue(prepared(tmp_path, settings), client_id, asked)
    message = Message(topic.encode(), payload, 1, False)
    message.offset, message.ingested_utc = 2, T0
    births = [KnownBirth(nbirth()[0], Birth(1, T0, nbirth()[1]), False)]
    (line,) = queue_csv.json_lines([(Waiting(message, 1, 0, 0, T0, "synchronised"), births)], table)
    (row,) = json.loads(line)["metrics"]
    return row


@pytest.mark.parametrize(
    ("settings", "client_id", "node_time", "exported_time"),
    [
        (OUTPUT, "output:db", SLOW_CLOCK, SLOW_CLOCK),
        (OUTPUT, "output:db", UNSET_CLOCK, T0),
        (OUTPUT + BY_ARRIVAL, "output:db", SLOW_CLOCK, T0),
        (OUTPUT + "values = {arrival_time = true}", "output:db", SLOW_CLOCK, T0),
        (OUTPUT + BY_ARRIVAL, "scada", UNSET_CLOCK, UNSET_CLOCK),
    ],
)
def test_a_queues_export_dates_sparkplug_as_its_destination(tmp_path, settings, client_id, node_time, exported_time):
    row = queue_row(tmp_path, settings, client_id, None, *data(node_time, 1, 7))
    assert (row["value"], row["timestamp"]) == (7, exported_time)
    assert (utc_text(node_time) in row["note"]) == (exported_time != node_time)


def test_a_queues_export_adds_the_asked_options_to_those_of_its_destination(tmp_path):
    settings, payload = OUTPUT + "values = {arrival_time = true}", b'{"timestamp":%d,"heat":"7"}' % SLOW_CLOCK
    row = queue_row(tmp_path, settings, "output:db", Options(quoted_numbers=True), "oven", payload)
    assert (row["value"], row["timestamp"]) == (7, T0)
