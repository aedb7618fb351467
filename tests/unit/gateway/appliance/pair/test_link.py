import dataclasses

from gateway.appliance.pair import link
from gateway.appliance.provisioning import firewall
from tests.unit.gateway.appliance.pair.samples import SECTION


def test_boxes_share_a_key_only_with_the_same_password_and_address():
    ends = link.ends_of(SECTION)
    assert link.ends_of(dataclasses.replace(SECTION, box="b")) == (ends.other, ends.own, ends.key)
    assert link.ends_of(dataclasses.replace(SECTION, password="other")).key != ends.key
    assert link.ends_of(dataclasses.replace(SECTION, address=("192.0.2.11/24",))).key != ends.key


def test_firewall_admits_replication_only_on_the_link_and_no_service_there():
    script = firewall.ruleset([], [firewall.Listener("mqtt", "", 1883)], pair_rules=link.firewall_rules(SECTION))
    (replication,) = (line.strip() for line in script.splitlines() if "7788" in line)
    assert replication == 'iifname "eth1" ip saddr 169.254.0.2 tcp dport { 7788, 7789 } accept'
    assert script.index(replication) < script.index('iifname "eth1" drop') < script.index("dport 1883")
