from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.appliance.provisioning.host import Host, write_host
from gateway.appliance.updates import network_check
from gateway.appliance.updates.network_check import Configured, Link, configured, problem
from gateway.common.system.addresses import Address

UP, SPARE = Link("eth0", "aa", True, "192.0.2.5"), Link("eth1", "bb", True, "")
VLAN = UP._replace(name="eth0.5")


@pytest.mark.parametrize(
    ("before", "now", "said"),
    [
        ([UP, SPARE], [UP._replace(ip="192.0.2.77")], ""),
        ([UP], [UP._replace(name="end0")], ""),
        ([SPARE], [SPARE], ""),
        ([UP], [], "eth0 had 192.0.2.5, and now is missing"),
        ([UP], [UP._replace(ip=""), SPARE._replace(ip="10.0.0.2")], "now has no address"),
        ([UP], [UP._replace(ip="2001:db8::5")], "now has no address"),
        ([UP, VLAN], [UP], "eth0.5 had"),
        (None, [UP, SPARE], ""),
        (None, [SPARE._replace(has_carrier=False)], "no port has an address"),
        (None, [SPARE], "no port has an address"),
        (None, [], "no port was found"),
    ],
)
def test_network_problem_is_described(before: list[Link] | None, now: list[Link], said: str) -> None:
    found = problem(before, now, Configured(), {link.ip for link in now})
    assert said in found and bool(found) == bool(said)


STATIC, WIFI = Configured(frozenset({UP.ip})), Configured(has_wifi=True)
LEASED, RADIO = UP._replace(ip="192.0.2.77"), Link("wlan0", "cc", True, "10.0.0.2")


@pytest.mark.parametrize(
    ("before", "now", "stored", "said"),
    [
        ([UP], [UP], STATIC, ""),
        ([UP], [LEASED._replace(name="eth0np0")], STATIC, "eth0 had the static address 192.0.2.5, and lost it"),
        ([UP._replace(ip=""), RADIO], [UP._replace(ip=""), RADIO], STATIC, ""),
        ([UP], [UP], WIFI, ""),
        (None, [UP, SPARE], STATIC, ""),
        (None, [LEASED], STATIC, "no port has the static address 192.0.2.5"),
        (None, [UP, RADIO], WIFI, ""),
        (None, [UP, RADIO._replace(ip="")], WIFI, "wlan0 has no address"),
        (None, [UP], WIFI, "wlan0 has no address"),
    ],
)
def test_network_check_takes_the_stored_settings_into_account(
    before: list[Link] | None, now: list[Link], stored: Configured, said: str
) -> None:
    found = problem(before, now, stored, {link.ip for link in now})
    assert said in found and bool(found) == bool(said)


def test_update_trial_compares_stored_and_current_addresses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("sys/class/net/eth0", "data/appliance"):
        (tmp_path / name).mkdir(parents=True)
    write_host(tmp_path / "data/appliance", Host("a").changed({"network": {"address": f"{UP.ip}/24"}}), list)
    current = [Address(LEASED.ip, "eth0")]
    monkeypatch.setattr(network_check, "addresses", lambda: current)
    assert f"no port has the static address {UP.ip}" in network_check.wait_for_network(tmp_path, tmp_path, "boot", 0)
    current[:] = [Address(UP.ip, "eth0")]
    assert network_check.wait_for_network(tmp_path, tmp_path, "boot", 0) == ""


def test_network_check_reads_the_files_that_provisioning_writes(tmp_path: Path) -> None:
    assert configured(tmp_path) == Configured()
    entries = [
        {"interface": "eth0", "address": "192.0.2.5/255.255.255.0"},
        {"interface": "eth1", "vlan": 5, "address": "2001:DB8:0::5/64"},
        {"interface": "eth2"},
    ]
    own = tmp_path / "data/appliance"
    own.mkdir(parents=True)
    write_host(own, Host("a").changed({"network": entries, "wifi": {"ssid": "plant", "open": True}}), list)
    (own / "network/20-forebay.network").write_bytes(b"\xff")
    (own / "network/21-forebay.network").write_text("Address=1.2.3/24\n")
    assert configured(tmp_path) == Configured(frozenset({"192.0.2.5", "2001:db8::5"}), has_wifi=True)


@pytest.mark.parametrize(
    "unit",
    [
        "images/overlay/usr/lib/systemd/system/forebay-usb-update.service",
        "systemd/forebay-root.service",
        "systemd/forebay-confirm.service",
    ],
)
def test_update_units_are_allowed_to_read_network_addresses(unit: str) -> None:
    assert "\nRestrictAddressFamilies=AF_INET " in (Path(__file__).parents[5] / unit).read_text()


def test_check_waits_for_the_state_of_the_installing_boot_and_needs_the_firewall(tmp_path, monkeypatch):
    def reason(boot_id, *states):
        monkeypatch.setattr(network_check, "links", Mock(side_effect=states))
        monkeypatch.setattr(network_check, "time", Mock(monotonic=Mock(side_effect=[100, 101, 102])))
        return network_check.wait_for_network(tmp_path, tmp_path, boot_id, 2)

    (tmp_path / "sys/class/net").mkdir(parents=True)
    monkeypatch.setattr(network_check, "addresses", list)
    monkeypatch.setattr(network_check, "links", lambda _: [UP, RADIO])
    network_check.remember(tmp_path, tmp_path, "boot")
    assert reason("boot", [UP], [UP, RADIO]) == reason("another", [UP]) == ""
    assert "wlan0 had" in reason("boot", [UP], [UP])
    (tmp_path / "usr/sbin/nft").mkdir(parents=True)
    assert reason("boot") == "the firewall was not loaded"


def test_a_link_local_address_counts_only_if_it_is_static(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network_check, "addresses", lambda: [Address("169.254.7.7", "eth0")])
    (tmp_path / "sys/class/net/eth0").mkdir(parents=True)
    assert [link.ip for link in network_check.links(tmp_path)] == [""]
    host = Host("line-4").changed({"network": {"address": "169.254.7.7/16"}})
    write_host(tmp_path / "data/appliance", host, lambda: ["eth0"])
    assert [link.ip for link in network_check.links(tmp_path)] == ["169.254.7.7"]
