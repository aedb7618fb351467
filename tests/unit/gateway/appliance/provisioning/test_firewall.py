"""The firewall ruleset, tested with real nftables in network namespaces, and its updates when the settings change."""

import json
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from gateway.appliance import systemd
from gateway.appliance.provisioning.firewall import Listener, listeners_of, refresh, ruleset, sides
from gateway.appliance.provisioning.topology import parse_networks
from gateway.appliance.updates.network_check import FIREWALL_STATE
from gateway.broker.net import served_https
from gateway.common.settings.table import Settings
from tests.support.peers.required import require
from tests.system.netspace import Namespace, possible, private_network

NFT = shutil.which("nft") or shutil.which("/usr/sbin/nft") or ""
LISTENERS = [Listener("mqtt", "0.0.0.0", 1883), Listener("management", "", 8443), Listener("ssh", "", 22)]
PORTS = {1883, 8443, 22, 9999}
SIDES = {"machines": "192.0.2", "office": "198.51.100"}


def run(space: Namespace, line: str, stdin: str = "") -> None:
    assert space.real
    with space.inside():
        subprocess.run(line.split(), input=stdin, text=True, check=True)


@pytest.fixture
def plant() -> Iterator[dict[str, Namespace]]:
    """Build networks with the gateway at .1 on each, and a host at .2 that uses it as its router."""
    require("nft", "ip")
    if not possible():
        pytest.skip("needs root and network namespaces")
    with private_network(), ExitStack() as stack:
        spaces = {name: stack.enter_context(Namespace(n)) for n, name in enumerate(["gateway", *SIDES], 15_900)}
        with spaces["gateway"].inside():
            if subprocess.run([NFT, "list", "tables"], capture_output=True).returncode:
                pytest.skip("this kernel has no nftables")
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
            for port in PORTS:
                stack.enter_context(socket.create_server(("", port)))
        for number, (name, net) in enumerate(SIDES.items(), 15_901):
            run(spaces["gateway"], f"ip link add {name} type veth peer name cable netns forebay{number}")
            run(spaces["gateway"], "ip -batch -", f"addr add {net}.1/24 dev {name}\nlink set {name} up\n")
            lines = f"addr add {net}.2/24 dev cable\nlink set cable up\nroute add default via {net}.1\n"
            run(spaces[name], "ip -batch -", lines)
        yield spaces


def reachable(space: Namespace, host: str) -> set[int]:
    found = set()
    with space.inside():
        for port in PORTS:
            try:
                socket.create_connection((host, port), 60).close()
                found.add(port)
            except ConnectionRefusedError:
                pass
    return found


def test_each_network_reaches_only_its_allowed_services(plant: dict[str, Namespace]) -> None:
    gateway, machines, office = plant.values()
    run(gateway, f"{NFT} -f -", ruleset((), LISTENERS))
    assert reachable(machines, "192.0.2.1") == reachable(office, "198.51.100.1") == {1883, 8443, 22}
    run(gateway, f"{NFT} -f -", ruleset(parse_networks({"interface": "machines", "allow": ["mqtt"]}), LISTENERS))
    for address in ("192.0.2.1", "198.51.100.1"):  # the other side's address is no way around
        assert reachable(machines, address) == {1883}
        assert reachable(office, address) == {8443, 22}
    assert reachable(gateway, "127.0.0.1") == PORTS


def test_uplinks_work_and_nothing_is_forwarded(plant: dict[str, Namespace]) -> None:
    gateway, machines, office = plant.values()
    with office.inside():
        server = socket.create_server(("", 8883))

    def connect(space: Namespace, timeout_s: float) -> None:
        with space.inside():
            socket.create_connection(("198.51.100.2", 8883), timeout_s).close()

    with server:
        connect(machines, 60)
        run(gateway, f"{NFT} -f -", ruleset((), LISTENERS))
        connect(gateway, 60)
        with pytest.raises(TimeoutError):
            connect(machines, 0.3)


def test_each_interface_gets_its_allowed_services() -> None:
    networks = [{"interface": "eth0"}, {"interface": "eth1", "vlan": 5, "allow": ["ntp", "ssh"]}]
    assert sides(parse_networks(networks)) == {
        "eth0": ("mqtt", "management", "ssh"),
        "eth1.5": ("ssh", "ntp"),
        "eth1": (),
        "*": ("mqtt", "management"),
    }


def test_firewall_rules_follow_the_listener_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    scripts: list[str] = []
    monkeypatch.setattr(systemd, "run", lambda *command: scripts.append(Path(command[-1]).read_text()))
    for folder in ("run", "etc/forebay", "var/lib/forebay", "proc/net"):
        (tmp_path / folder).mkdir(parents=True)

    def opened(settings: str, listening: int) -> list[int]:
        (tmp_path / "etc/forebay/forebay.toml").write_text(settings)
        (tmp_path / "proc/net/tcp").write_text(f"sl local rem st\n0: 00000000:{listening:04X} 00000000:0000 0A\n")
        refresh(tmp_path)
        return [port for _, _, port in json.loads((tmp_path / FIREWALL_STATE).read_text())]

    assert opened('listen = ["0.0.0.0:1883"]\nhttp.listen = ["192.0.2.5:8080"]', 1) == [1883, 8080]
    assert "ip daddr 192.0.2.5 tcp dport 8080 accept" in scripts[0] and "dport 22 " not in scripts[0]
    assert opened('listen = ["0.0.0.0:1884"]', 1883) == [1884, 1883], "the broker has not restarted yet"
    assert opened("listen = 5", 1883) == [1884, 1883]
    assert opened('listen = ["0.0.0.0:1884"]', 1884) == [1884]
    served_https.record(tmp_path / "etc/forebay/forebay.toml", [("0.0.0.0", 8443)])
    moved = 'listen = ["0.0.0.0:1884"]\ntls.cert = "c"\ntls.key = "k"\nhttp.listen_tls = ["192.0.2.5:9443"]'
    assert opened(moved, 1) == [1884, 9443, 8443], "management may fall back"


def test_every_kind_of_listener_has_its_service():
    kinds = (
        "listen",
        "listeners_tls",
        "listeners_mtls",
        "listeners_ws",
        "listeners_wss",
        "http_listen",
        "http_listen_tls",
    )
    found = listeners_of(Settings(**{kind: [("", port)] for port, kind in enumerate(kinds, 1)}))
    assert [(one.port, one.service) for one in found] == list(enumerate(["mqtt"] * 5 + ["management"] * 2, 1))


def test_rules_keep_sides_and_addresses_apart():
    networks = parse_networks(
        [{"interface": "a", "allow": ["mqtt", "ntp"]}, {"interface": "a", "vlan": 5, "allow": []}]
    )
    lines = ruleset(
        networks, [Listener("mqtt", "2001:db8::5", 443), Listener("management", "192.0.2.5", 443)]
    ).splitlines()
    assert [line.strip() for line in lines if "443" in line or "123" in line] == [
        'iifname "a" ip6 daddr 2001:db8::5 tcp dport 443 accept',
        'iifname "a" udp dport 123 accept',
        'iifname != { "a", "a.5" } ip daddr 192.0.2.5 tcp dport 443 accept',
        "tcp dport 443 notrack",
        "tcp sport 443 notrack",
    ]


def test_earlier_port_stays_open_only_while_its_own_service_listens(tmp_path, monkeypatch):
    monkeypatch.setattr(systemd, "run", lambda *_: "")
    for folder in ("run/forebay-ssh", "etc/forebay", "var/lib/forebay", "proc/net"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "run/forebay-ssh/authorized_keys").touch()
    (tmp_path / "etc/forebay/forebay.toml").write_text('listen = ["0.0.0.0:1"]')
    (tmp_path / FIREWALL_STATE).write_text(json.dumps([["management", "", port] for port in (1, 2, 3)]))
    (tmp_path / "proc/net/tcp6").write_text("0: 0:0001 0:0 0A\n1: 0:0002 0:0 0A\n2: 0:0003 0:9 01\n")
    refresh(tmp_path)
    assert json.loads((tmp_path / FIREWALL_STATE).read_text()) == [["mqtt", "0.0.0.0", 1], ["management", "", 2]]
    assert "tcp dport 22 accept" in (tmp_path / "run/forebay-firewall.nft").read_text()


def test_listener_on_localhost_opens_no_other_address() -> None:
    rules = ruleset([], [Listener("management", "localhost", 8080)]).splitlines()
    assert [rule.strip() for rule in rules if "8080 accept" in rule] == ["ip daddr 127.0.0.1 tcp dport 8080 accept"]
