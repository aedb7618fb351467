"""A source counts as collected while a persistent session takes it at QoS 1 or 2."""

import pytest

from gateway.broker.services.machine_watch import takers as takers_module
from gateway.broker.services.machine_watch.takers import Takers
from gateway.common.settings.table import Settings
from tests.support.core.core_rig import broker, connect, session_of


@pytest.mark.parametrize(
    ("topic", "qos", "expiry", "takes"),
    [
        ("line/#", 1, 1000, True),
        ("$share/g/line/#", 1, 1000, True),
        ("other/#", 1, 1000, False),
        ("line/#", 0, 1000, False),
        ("line/#", 1, 0, False),
    ],
)
def test_which_subscriptions_collect_a_source(topic, qos, expiry, takes):
    b, takers = broker(), Takers()
    connect(b, "s", clean=not expiry, expiry=expiry).subscribe(topic, qos=qos)
    takers.update(Settings(), [session_of(b, "s")], [])
    assert takers.takes("line/a") == takes


def test_a_source_is_collected_until_its_last_subscriber_has_left():
    b, takers = broker(), Takers()
    for name in ("ends", "unsubscribes"):
        connect(b, name).subscribe("line/#", qos=1)
        takers.update(Settings(), b.router.all_sessions(), [])
    takers.update(Settings(), [], [session_of(b, "ends").sid])
    assert takers.takes("line/a")
    connect(b, "unsubscribes").unsubscribe("line/#")
    takers.update(Settings(), [session_of(b, "unsubscribes")], [])
    assert not takers.takes("line/a")


def test_destinations_of_a_source_follow_the_subscriptions():
    b, takers, settings = broker(), Takers(), Settings()
    client = connect(b, "h-1", username="historian")
    for filter, expected in (("$SYS/#", set()), ("spBv1.0/g/NCMD/e", set()), ("line/#", {"h-1"})):
        client.subscribe(filter, qos=1)
        takers.update(settings, b.router.all_sessions(), [])
        takers.update_declared(settings, b.router.all_sessions())
        assert takers.destinations_of("line/a") == expected
        assert takers.has_any() == takers.takes("line/a") == bool(expected)
    assert (takers.label_of("h-1"), takers.unanswered(["line/a", "new"])) == ("historian", ["new"])
    takers.reconfigured()
    takers.update(settings, [], [])
    takers.update_declared(settings, b.router.all_sessions())
    assert (takers.unanswered(["line/a"]), takers.destinations_of("line/a")) == (["line/a"], {"h-1"})


def test_many_subscriptions_are_read_again_only_after_a_change(monkeypatch):
    b, takers, visits = broker(), Takers(), []
    scada = connect(b, "scada")
    scada.subscribe(*(f"tags/{number}" for number in range(200)), qos=1)
    real = takers_module._taken_by
    monkeypatch.setattr(takers_module, "_taken_by", lambda session: visits.append(session) or real(session))
    for _ in range(3):
        takers.update(Settings(), [session_of(b, "scada")], [])
    assert (len(visits), takers.takes("tags/7"), takers.takes("line/a")) == (1, True, False)
    scada.unsubscribe("tags/7")
    scada.subscribe("line/#", qos=1)
    takers.update(Settings(), [session_of(b, "scada")], [])
    assert (takers.takes("tags/7"), takers.takes("line/a")) == (False, True)
