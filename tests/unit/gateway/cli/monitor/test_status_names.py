"""The sources and destinations of the short status."""

from gateway.cli.monitor.status_names import name_rows
from tests.unit.gateway.cli.scripted import Scripted


def test_names_are_grouped_by_their_states():
    sources = [{"name": name, "state": "ok" if name != "f" else "down"} for name in "abcdef"]
    destinations = [{"name": name, "state": "offline" if name != "x" else "connected"} for name in "xyz"]
    gateway = Scripted({"destinations.list": destinations})
    with gateway.serving() as remote:
        assert dict(name_rows(remote, sources)) == {
            "sources": "f (down); a, b, c, d and 1 more (ok)",
            "destinations": "x (connected); y, z (offline)",
        }
