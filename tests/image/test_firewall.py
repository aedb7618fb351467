"""A boot on which ``nft`` fails: the network stays off until the firewall is loaded."""

from pathlib import Path

import pytest

from tests.image.agent import HANDOVER, Agent, with_agent
from tests.image.conftest import Built
from tests.image.laptop import boot, setup_code_on
from tests.image.machine import BOOT_S, Machine
from tests.support.mqtt.wire import Wire

pytestmark = pytest.mark.timeout(2400)
REPO = Path(__file__).parents[2]
BREAK = "mount -o bind /root/usr/bin/false /root/usr/sbin/nft"


def test_network_ports_stay_down_until_the_firewall_rules_are_loaded(
    gateway: Machine, built: Built, tmp_path: Path
) -> None:
    agent = Agent(tmp_path / "agent.sock")
    init = (REPO / "images/initramfs/init").read_text().replace(HANDOVER, f"{BREAK}\n{HANDOVER}")
    gateway.write("a/initrd.img", with_agent((built.folder / "slot/initrd.img").read_bytes(), init, {}), "boot")
    gateway.grow(2 << 30)
    gateway.extra += agent.options()
    console = boot(gateway)
    assert "the firewall was not loaded: nft -f" in console
    assert "the network is off" in console
    assert agent.run("cat /sys/class/net/e*/operstate").out == "down\n"
    assert agent.run("umount /usr/sbin/nft").code == 0
    assert agent.run("until grep ^e /proc/net/route; do sleep 2; done", BOOT_S).code == 0
    assert "policy drop" in agent.run("nft list chain inet forebay input").out
    Wire.connect(gateway.ports[1883], "", 5, username="setup", password=setup_code_on(console), timeout=120).close()
    agent.close()
