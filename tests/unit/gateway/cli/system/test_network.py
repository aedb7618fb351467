"""``forebay network set`` changes one entry, and follows the gateway to its new address."""

import pytest

from gateway.common.errors import NoBrokerError, RefusedError
from tests.unit.gateway.cli.scripted import Scripted

PORT = {"interface": "eth0", "address": "192.0.2.5/24", "gateway": "192.0.2.1"}
VLAN = {"interface": "eth0", "vlan": 7, "address": "dhcp"}


def networked(entries, reachable_at="line.local", is_pair=False):
    addresses = [{"interface": "eth9", "ip": "192.0.2.9"}, {"interface": "eth0", "ip": "192.0.2.5"}]
    return Scripted(
        {
            "machine.network": {"network": entries, "ports": ["eth0"], "addresses": addresses, "chosen_port": ""},
            "machine.set_network": {"id": "trial"},
            "pair.status": {"state": "protected"} if is_pair else RefusedError("not a pair"),
            "machine.confirm_network": lambda remote: remote.host == reachable_at or NoBrokerError("gone"),
        }
    )


@pytest.mark.parametrize(
    ("options", "entries"),
    [
        ("--address dhcp", [{"interface": "eth0", "address": "dhcp"}, VLAN]),
        ("--address 192.0.2.5/24 --dns a --ntp b", [PORT | {"dns": ["a"], "ntp": ["b"]}, VLAN]),
        ("--allow none --route none --domain none", [PORT | {"allow": [], "routes": [], "domains": []}, VLAN]),
        ("--vlan 7 --remove", [PORT]),
        ("--vlan 8 --address dhcp", [PORT, VLAN, VLAN | {"vlan": 8}]),
    ],
)
def test_only_the_named_entry_changes(options, entries):
    gateway = networked([PORT, VLAN])
    gateway.run(f"network set --interface eth0 {options} --revert-after 30")
    assert gateway.sent("machine.set_network") == [{"changes": {"network": entries}, "revert_after_s": 30}]
    assert gateway.sent("machine.confirm_network") == [{"id": "trial"}]


def test_entry_without_a_port_stays_where_its_address_is():
    gateway = networked(PORT | {"interface": ""})
    gateway.run("network set --interface eth1")
    assert gateway.sent("machine.set_network") == [{"changes": {"network": [PORT, {"interface": "eth1"}]}}]


@pytest.mark.parametrize(
    ("entries", "options"),
    [([PORT, VLAN], "--dns a"), ([PORT], "--vlan 7"), ([PORT], "--interface eth1 --remove"), ([PORT], "")],
)
def test_unclear_change_is_refused(entries, options):
    assert networked(entries).run(f"network set {options}").code == 2


@pytest.mark.parametrize(
    ("host", "code", "saved"),
    [("192.0.2.6", 0, ["192.0.2.6"]), ("new.local", 0, ["new.local"]), ("line.local", 0, []), ("", 1, [])],
)
def test_login_follows_the_gateway(host, code, saved):
    gateway = networked([PORT], host)
    assert gateway.run("network set --hostname new --address 192.0.2.6/24 --revert-after 20").code == code
    assert [login.host for login in gateway.saved_logins] == saved
    assert gateway.waited_s == (20 if code else 1)


def test_login_to_a_pair_keeps_the_floating_address():
    gateway = networked([PORT], "192.0.2.6", is_pair=True)
    assert gateway.run("network set --address 192.0.2.6/24").code == 0
    assert gateway.saved_logins == []


def test_wifi_changes_no_wired_port(tmp_path):
    (tmp_path / "password").write_text("word\n")
    gateway = networked([PORT])
    gateway.run(f"network set --ssid hall --country DE --password-file {tmp_path}/password")
    assert gateway.sent("machine.set_network") == [
        {"changes": {"wifi": {"ssid": "hall", "country": "DE", "password": "word"}}}
    ]


@pytest.mark.parametrize(
    ("options", "entries"), [("--remove", []), ("--domain d --route r", [PORT | {"domains": ["d"], "routes": ["r"]}])]
)
def test_only_entry_needs_no_interface(options, entries):
    gateway = networked([PORT])
    gateway.run(f"network set {options}")
    assert gateway.sent("machine.set_network") == [{"changes": {"network": entries}}]


@pytest.mark.parametrize(
    ("options", "domains", "routes"), [("--domain none --route r", [], ["r"]), ("--domain d --route none", ["d"], [])]
)
def test_none_clears_only_its_own_list(options, domains, routes):
    gateway = networked([PORT])
    gateway.run(f"network set {options}")
    entry = PORT | {"domains": domains, "routes": routes}
    assert gateway.sent("machine.set_network") == [{"changes": {"network": [entry]}}]
