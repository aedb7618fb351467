"""Data that waits for its node's births, through a restart, a resend and an export of a real gateway."""

import csv
import time

import pytest

from gateway.broker.core.routing.history_intake import BIRTH_WAIT_MS
from tests.support.peers.databases import Postgres
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.system.outputs.site import OutputGateway


def stored(database):
    if not database.has_table():
        return []
    return sorted(database.query("SELECT name, value::int FROM forebay_values WHERE value IS NOT NULL"))


@pytest.mark.parametrize("event", ["sigterm", "kill9", "first births", "other aliases"])
def test_delivery_export_and_resend_give_a_buffer_the_same_names(tmp_path, shared_databases, event):
    database = shared_databases.as_new(Postgres)
    with OutputGateway(tmp_path) as site:
        site.add_output(database, "-t 'spBv1.0/#' --no-auto-resend")
        node, other = (BufferingNode.at_port(site.broker.port, name) for name in ("n", "other"))
        named = [] if event == "first births" else node.births()
        node.reconnect()
        buffered = node.buffer(300)
        if event != "first births":  # without any birth, ties are counted only among consecutive values
            buffered += node.new_value()
        buffered += node.buffer(3, step_ms=0)  # only their ties tell these apart
        named += other.births()
        other.disconnect()
        site.until(lambda: stored(database) == sorted(named), "the other node's values pass")
        time.sleep(BIRTH_WAIT_MS / 1000)  # so that the history is written without the births
        site.run("resend history --since 10m", code=None)
        if event in ("sigterm", "kill9"):
            getattr(site.broker, event)()
            site.broker.start()
            node.reconnect()
        buffered += node.buffer(50)
        if event == "other aliases":
            node.source.layout["plc"] = {"a": 3, "b": 2}
        else:
            named += buffered
        named = sorted(named + node.births())
        node.disconnect()
        site.drains()
        assert stored(database) == named
        unnamed = database.query("SELECT 1 FROM forebay_values WHERE value IS NULL")
        assert bool(unnamed) == (event == "other aliases")

        rows = csv.DictReader(site.run("history export --since 10m --format csv", code=None).out.splitlines())
        assert sorted((row["metric"], int(row["value"])) for row in rows if row["value"].isdigit()) == named

        database.query("DELETE FROM forebay_values")
        site.run("resend history --since 10m", code=None)
        site.drains()
        assert stored(database) == named
        assert "Traceback" not in site.broker.log()
