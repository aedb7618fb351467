"""A destination that was added after its machines is offered what the history has."""

import time

from gateway.common.settings.table import SettingsOrigins
from gateway.manage.delivery.resend_offer import OFFERED_MS, offer_for
from gateway.manage.gateway import Caller, Gateway
from tests.support.aged.fixtures import only_new


def offer(gateway, name):
    managed = Gateway(SettingsOrigins(gateway.config), Caller("root", "admin"), print)
    return offer_for(managed, name, name, gateway.ask("history")["since"])


@only_new
def test_offer_is_for_a_destination_that_lacks_earlier_values_until_it_is_resent(virtual_gateway):
    gateway = virtual_gateway
    gateway.run("user add press --role device --generate")
    press = gateway.wire("press")
    for number in range(6):
        press.publish_done("plant/press", b"%d" % number)
        time.sleep(5)
    collectors = {}
    for name, topic in (("historian", "plant/#"), ("spare", "plant/#"), ("energy", "meters/#")):
        gateway.run(f"collector add other {name} --topic {topic} --no-tls")
        collectors[name] = gateway.collector(name, topic)
    time.sleep(6)
    assert offer(gateway, "energy") is None
    found = offer(gateway, "historian")
    gateway.run(f"resend historian --since {found.until - 17_000}")
    rest = offer(gateway, "historian")
    assert (rest.since, rest.until) == (found.since, found.until - 17_001)
    gateway.run(f"resend historian --since {rest.since} --until {rest.until}")
    time.sleep(6)
    assert len(collectors["historian"].received) == 6
    assert offer(gateway, "historian") is None and offer(gateway, "spare") is not None
    gateway.machine.skip(OFFERED_MS // 1000)
    assert offer(gateway, "spare") is None
