"""How long a takeover loses QoS 0, in network namespaces. It needs root, keepalived and a quiet machine."""

import itertools
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from paho.mqtt.client import CallbackAPIVersion, Client

from gateway.common.installation.pair import SWITCH, read_status
from gateway.common.system.addresses import PAIR_LINK
from tests.image.pair.cards import ADMIN, PASSWORD, user_section
from tests.image.pair.network import BOXES, FLOATING, SERVERS, ip
from tests.support.process.harness import beside_env
from tests.support.process.waiting import wait_for
from tests.system.netspace import Namespace, possible

DEVICES = 3
PERIOD_S = 0.1
CARD = """hostname = "{letter}"
[pair]
box = "{letter}"
address = "{floating}/24"
interface = "plant"
link = "direct"
password = "pair-secret"
{user}"""


def note(line):
    print(f"{time.monotonic() % 1000:7.2f} {line}", flush=True)


class Device:
    """A Paho client with the default reconnect delays. A value counts when the gateway has sent it back."""

    def __init__(self, name):
        self.name = name
        self.echoed = []  # the times at which those values were sent
        self.client = Client(CallbackAPIVersion.VERSION2, name)
        self.client.username_pw_set(ADMIN, PASSWORD)
        self.client.on_connect = self._subscribe
        self.client.on_disconnect = lambda *_: note(f"{name}: disconnected")
        self.client.on_message = lambda _client, _data, message: self.echoed.append(float(message.payload))

    def _subscribe(self, *_):
        note(f"{self.name}: connected")
        self.client.subscribe(self.name)

    def longest_loss_s(self):
        return max(later - earlier for earlier, later in itertools.pairwise(self.echoed)) - PERIOD_S


class Plant:
    def __init__(self, top):
        self.top = top
        self.boxes = {}
        self.devices = [Device(f"device-{number}") for number in range(DEVICES)]

    def status(self, letter):
        return read_status(self.top / letter) or {}

    def active(self):
        return next((letter for letter in BOXES if self.status(letter).get("can_switch")), None)

    def publish_until(self, is_done):
        end = time.monotonic() + 60
        while not is_done():
            assert time.monotonic() < end, "the gateway does not answer"
            for device in self.devices:
                device.client.publish(device.name, time.monotonic())
            time.sleep(PERIOD_S)

    def publish_until_echoed(self):
        since = time.monotonic() + 1
        self.publish_until(lambda: all(device.echoed and device.echoed[-1] > since for device in self.devices))

    def loss_until_takeover_from(self, letter):
        other = "b" if letter == "a" else "a"
        self.publish_until(lambda: self.status(other)["this"]["role"] == "active")
        self.publish_until_echoed()
        loss_s = max(device.longest_loss_s() for device in self.devices)
        note(f"lost {loss_s:.1f} s")
        return loss_s


@contextmanager
def running_box(top, letter):
    def show_log():
        for line in box.stdout:
            note(f"{letter}: {line.rstrip()}")

    user = user_section(ADMIN, "admin")  # a device may not subscribe to its own values
    (top / letter / "fat").mkdir(parents=True)
    (top / letter / "fat/forebay.toml").write_text(CARD.format(letter=letter, floating=FLOATING, user=user))
    command = [sys.executable, "-m", "tests.image.pair.namespace_box", top, letter]
    with subprocess.Popen(
        command, env=beside_env(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0
    ) as box:
        reader = threading.Thread(target=show_log)
        reader.start()
        try:
            yield box
        finally:
            os.killpg(box.pid, signal.SIGKILL)
            reader.join()


@pytest.fixture
def native_plant():
    assert possible(), "this test needs network namespaces: run it as root, with iproute2 installed"
    numbers = itertools.count(os.getpid() % 5000 * 3)
    with ExitStack() as stack:
        plant = Plant(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        stack.enter_context(stack.enter_context(Namespace(next(numbers))).inside())
        for index, bridge in enumerate(("plant", "direct")):
            ip(f"link add {bridge} address 02:00:00:00:01:0{index} up type bridge mcast_snooping 0")
        ip(f"address add {SERVERS}/24 dev plant")
        for letter, on_link, number in zip(BOXES, PAIR_LINK, numbers, strict=False):
            namespace = stack.enter_context(Namespace(number))
            for port, address in (("plant", f"{BOXES[letter]}/24"), ("direct", f"{on_link}/30")):
                ip(f"link add {port}-{letter} up master {port} type veth peer name {port} netns forebay{number}")
                ip(f"-n forebay{number} address add {address} dev {port}")
                ip(f"-n forebay{number} link set {port} up")
            with namespace.inside():
                plant.boxes[letter] = stack.enter_context(running_box(plant.top, letter))
            wait_for(lambda letter=letter: plant.status(letter), timeout_s=30)  # they provision the same folder
        wait_for(plant.active, timeout_s=30)
        for device in plant.devices:
            device.client.connect(FLOATING)
            device.client.loop_start()
            stack.callback(device.client.loop_stop)
            stack.callback(device.client.disconnect)
        plant.publish_until_echoed()
        yield plant


def test_a_death_costs_at_most_8_seconds(native_plant):
    active = native_plant.active()
    note(f"box {active} dies")
    ip(f"link set plant-{active} nomaster")  # so that its kernel closes no connection
    os.killpg(native_plant.boxes[active].pid, signal.SIGKILL)
    assert native_plant.loss_until_takeover_from(active) <= 8


def test_a_planned_switch_costs_at_most_4_seconds(native_plant):
    active = native_plant.active()
    note(f"box {active} is asked to hand over")
    (native_plant.top / active / SWITCH).touch()
    assert native_plant.loss_until_takeover_from(active) <= 4
