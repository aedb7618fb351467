"""``forebay status --check``."""

import pytest

from tests.unit.gateway.cli.scripted import Scripted, healthy


def test_earlier_release_is_judged_by_its_status():
    uplinks = [{"name": "a|b", "state": "waiting"}, {"name": "c", "state": "forwarding"}]
    result = Scripted({"broker.status": healthy(uplinks=uplinks, restart_pending=["listen"])}).run("status --check")
    assert (result.code, result.out) == (1, "attention: broker a/b: waiting; restart needed for listen\n")


@pytest.mark.parametrize("name", ["status", "health"])
def test_usage_error_is_no_verdict(name):
    assert Scripted().run(f"{name} --check --summary").code == 3
