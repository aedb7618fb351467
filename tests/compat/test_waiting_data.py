"""Sparkplug data that waits for its node's births survives a rollback."""

import pytest

from tests.support.peers.databases import Postgres
from tests.support.process.harness import gateway_root
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.system.outputs.site import OutputGateway


def named_rows(database):
    if not database.has_table():
        return []
    return sorted(database.query("SELECT name, value::int FROM forebay_values WHERE value IS NOT NULL"))


@pytest.mark.parametrize("version", ["0.7.0"])
@pytest.mark.parametrize(("stop", "births_come_first"), [("kill9", True), ("sigterm", False)])
def test_release_delivers_the_waiting_data(released, tmp_path, shared_databases, stop, births_come_first):
    """Without the births, the release stores it unnamed at once. A resend after the next update then names it."""
    database = shared_databases.as_new(Postgres)
    with OutputGateway(tmp_path, build=released) as site:
        current = gateway_root()

        def switch_to(root):
            getattr(site.broker, stop)()
            site.broker.root = root
            site.broker.start()

        site.broker.settings |= {"store.format": "compatible", "decoded.enabled": "true"}  # as during an update's trial
        switch_to(current)
        site.add_output(database, "-t 'spBv1.0/#'")
        node, other = (BufferingNode.at_port(site.broker.port, name) for name in ("n", "other"))
        named = node.births()
        node.reconnect()
        buffered = node.buffer(300)
        named += other.births()
        other.disconnect()
        site.until(lambda: named_rows(database) == sorted(named) and site.queued() == 300, "the buffer is set aside")
        site.run("output pause history")

        switch_to(released)
        site.until(lambda: site.ask("status")["decoded"]["dead_letters"] == 300, "the release decodes the buffer")
        if not births_come_first:
            site.run("output resume history")
            site.drains()
            assert database.query("SELECT count(*) FROM forebay_values WHERE value IS NULL")[0][0] >= 300
        node.reconnect()
        named += node.births()
        node.disconnect()
        if births_come_first:
            site.run("output resume history")
        else:
            switch_to(current)
            site.run("resend history --since 10m", code=None)
        site.drains()
        assert named_rows(database) == sorted(named + buffered)
        assert "Traceback" not in site.broker.log()
