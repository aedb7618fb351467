"""Real clients send undated events through planned restarts and cut links, and each event arrives once.

FOREBAY_RESTARTS sets the number of restarts and of cuts.
"""

import collections
import itertools
import json
import os
import threading

import pytest
from paho.mqtt import client as paho

from tests.support.peers import tahu
from tests.support.peers.databases import PASSWORD
from tests.support.peers.required import require
from tests.support.peers.senders import MqttJs, Paho, PahoJava
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import Mosquitto
from tests.support.process.waiting import wait_for
from tests.system.relay import Relay

ROUNDS = int(os.environ.get("FOREBAY_RESTARTS", "2"))
EVENTS_PER_S = 200  # of all devices
EVENTS_PER_ROUND = 30  # of each device, that arrive before the next disturbance
EVENTS_AHEAD_MAX = 120  # of each device, after a disturbance; on a busy machine, a longer backlog would never end

pytestmark = pytest.mark.timeout(300 + 60 * ROUNDS)


class Receiver:
    """Paho with a persistent session, which counts each (topic, number) that it gets."""

    def __init__(self, port, client_id, password=None):
        self.events, self.is_subscribed = collections.Counter(), False
        self._client = client = paho.Client(paho.CallbackAPIVersion.VERSION2, client_id, clean_session=False)
        if password is not None:
            client.username_pw_set(client_id, password)
        client.on_connect = lambda *_: client.subscribe("plant/#", 1)
        client.on_subscribe = lambda *_: setattr(self, "is_subscribed", True)
        client.on_message = lambda _, __, got: self.events.update([(got.topic, json.loads(got.payload)["n"])])
        client.reconnect_delay_set(1, 1)
        client.connect("127.0.0.1", port)
        client.loop_start()

    def stop(self):
        self._client.disconnect()
        self._client.loop_stop()


class Plant(ConfiguredGateway):
    """A gateway with an output to PostgreSQL. Its devices all send {"n": 0}, {"n": 1} and so on."""

    def __init__(self, folder, database):
        super().__init__(folder)
        self.database, self.devices, self.sent = database, [], 0
        self._sent_max = 0
        self._must_stop, self._sending = threading.Event(), threading.Thread(target=self._send, daemon=True)
        (folder / "password").write_text(PASSWORD)
        self.run(f"output add postgresql history {database.url()} --database plant {database.login} -t 'plant/#'")

    def start_devices(self, port):
        for library, qos in itertools.product((Paho, MqttJs, PahoJava), (1, 2)):
            name = f"{library.__name__}{qos}"
            self.devices.append(library(port, name, f"plant/{name}", qos, is_persistent=True))
            self.callback(self.devices[-1].stop)
        self.await_devices()
        self._sending.start()
        self.callback(self._must_stop.set)

    def _send(self):
        while not self._must_stop.wait(len(self.devices) / EVENTS_PER_S):
            if self.sent >= self._sent_max:
                continue
            for device in self.devices:
                device.send([b'{"n":%d}' % self.sent])
            self.sent += 1

    def await_traffic(self):
        """Wait until each device has caught up, and its new events are in the database.

        MQTT.js itself discards new messages if its connection ends while it still repeats old ones.
        """
        number = self.sent + EVENTS_PER_ROUND
        self._sent_max = number + 1
        self.await_rows(number)
        self.await_devices()
        self._sent_max += EVENTS_AHEAD_MAX
        self.await_rows(number + 1)  # so the disturbance comes while all devices send

    def await_devices(self):
        self.until(lambda: all(device.is_connected() for device in self.devices), "the devices are connected")

    def await_rows(self, number):
        query = f"SELECT count(DISTINCT source) FROM forebay_values WHERE coalesce(value, value_integer) >= {number}"
        self.until(
            lambda: self.database.has_table() and self.database.query(query)[0][0] == len(self.devices),
            f"each device's event {number} is stored",
        )

    def stop_devices(self):
        """Return the events that were sent, when the database has the last ones."""
        self._must_stop.set()
        self._sending.join()
        self.await_rows(self.sent - 1)
        return collections.Counter(itertools.product([device.topic for device in self.devices], range(self.sent)))

    def rows(self):
        query = "SELECT source, coalesce(value, value_integer) FROM forebay_values WHERE name = 'n'"
        return collections.Counter((source, int(n)) for source, n in self.database.query(query) if n is not None)

    def assert_once(self, place, received, sent):
        wait_for(lambda: not sent - received(), lambda: f"{place} lacks {sorted(sent - received())}")
        assert sorted(received() - sent) == [], f"{place} has these events twice"


@pytest.fixture
def plant(tmp_path, postgresql):
    require("node", missing=tahu.missing())
    with Plant(tmp_path, postgresql) as plant:
        yield plant


def test_planned_restarts_double_no_event_in_a_database_a_collector_or_behind_an_uplink(plant):
    central = plant.enter_context(Mosquitto(plant.folder / "central", {"max_queued_messages": 0}))
    plant.run(f"uplink add central mqtt://127.0.0.1:{central.port} --out 'plant/#'")
    password = plant.json("collector add other historian -t 'plant/#' --host 127.0.0.1")["password"]
    plant.start_with_child_processes()
    collector, subscriber = Receiver(plant.broker.port, "historian", password), Receiver(central.port, "subscriber")
    plant.callback(collector.stop)
    plant.callback(subscriber.stop)
    plant.until(lambda: collector.is_subscribed and subscriber.is_subscribed, "the receivers have subscribed")
    plant.start_devices(plant.broker.port)
    for _ in range(ROUNDS):
        plant.await_traffic()
        assert plant.broker.sigterm() == 0
        plant.broker.start()
    plant.await_traffic()
    sent = plant.stop_devices()
    plant.assert_once("PostgreSQL", plant.rows, sent)
    plant.assert_once("the collector", collector.events.copy, sent)
    plant.assert_once("the subscriber", subscriber.events.copy, sent)
    assert plant.json("report")["possible_doubles"] == []


def test_cut_links_double_no_row(plant):
    plant.start_with_child_processes()
    link = plant.enter_context(Relay("127.0.0.1", plant.broker.port))
    plant.start_devices(link.port)
    for _ in range(ROUNDS):
        plant.await_traffic()
        link.lose_answers()
        plant.until(lambda: link.links_with_lost_answers() == len(plant.devices), "each device has missed an answer")
        link.cut()
    plant.await_traffic()
    plant.assert_once("PostgreSQL", plant.rows, plant.stop_devices())
