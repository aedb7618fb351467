"""The plant's network, in namespaces without a route to anywhere else.

    servers, devices -- switch-a -- uplink -- switch-b -- devices
                           |                     |
                         box a ----- direct ---- box b

The test itself runs on side a.
"""

import os
import subprocess
from contextlib import ExitStack, contextmanager

from tests.image.pair.progress import say
from tests.system.netspace import Namespace, possible

FLOATING = "192.168.10.10"
BOXES = {"a": "192.168.10.11", "b": "192.168.10.12"}
SINGLE = "192.168.10.13"
SERVERS = "192.168.10.1"
DEVICES_B = "192.168.10.2"
DATABASE = "192.168.10.3"


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


class Network:
    def __init__(self, sides):
        self.sides = sides  # the namespaces, by letter

    def cut_uplink(self):
        say("cutting the uplink between the switches")
        ip("link set uplink-a nomaster")

    def connect_uplink(self):
        ip("link set uplink-a master switch-a")


@contextmanager
def plant_network():
    assert possible(), "these tests need network namespaces: run them as root, with iproute2 installed"
    number = os.getpid() % 8000 * 2
    with ExitStack() as stack:
        side_a = stack.enter_context(Namespace(number))
        stack.enter_context(side_a.inside())
        side_b = stack.enter_context(Namespace(number + 1))
        for index, bridge in enumerate(("switch-a", "switch-b", "direct")):
            ip(f"link add {bridge} address 02:00:00:00:01:0{index} up type bridge mcast_snooping 0")
        ip("link add uplink-a type veth peer name uplink-b")
        ip("link set uplink-a master switch-a up")
        ip("link set uplink-b master switch-b up")
        ip(f"address add {SERVERS}/24 dev switch-a")
        ip(f"link add devices-b type veth peer name plant netns forebay{number + 1}")
        ip("link set devices-b master switch-b up")
        for bridge in ("switch-b", "direct"):
            ip(f"link set {bridge} arp off")  # or it would answer for the addresses of side a
        with side_b.inside():
            ip(f"address add {DEVICES_B}/24 dev plant")
            ip("link set plant up")
        yield Network({"a": side_a, "b": side_b})
