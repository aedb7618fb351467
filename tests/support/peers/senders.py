"""Real MQTT client libraries that publish the payloads they are given on one topic, and connect again by themselves.

``connects`` and ``closes`` count a sender's connections. A payload must not contain a line break.
"""

import contextlib
import queue
import subprocess
import threading

from paho.mqtt import client as paho

from tests.support.peers import maven, tahu
from tests.support.process.harness import REPO


class Sender:
    def __init__(self, port, client_id, topic, qos, keep_alive_s=60, is_persistent=False):
        self.port, self.client_id, self.topic, self.qos = port, client_id, topic, qos
        self.keep_alive_s, self.is_persistent = keep_alive_s, is_persistent
        self.connects = self.closes = 0
        self._batches = queue.SimpleQueue()
        self._start()

    def send(self, payloads):
        """Return at once. The payloads are published as soon as the first connection is there."""
        self._batches.put(payloads)

    def is_connected(self):
        return self.connects > self.closes

    def _in_thread(self, work):
        threading.Thread(target=work, daemon=True).start()


class Paho(Sender):
    def _start(self):
        self._client = paho.Client(paho.CallbackAPIVersion.VERSION2, self.client_id, not self.is_persistent)
        self._client.on_connect, self._client.on_disconnect = self._on_connect, self._on_disconnect
        self._client.reconnect_delay_set(1, 1)
        self._client.connect("127.0.0.1", self.port, self.keep_alive_s)
        self._client.loop_start()

    def _on_connect(self, *_):
        self.connects += 1
        if self.connects == 1:
            self._in_thread(self._publish)

    def _on_disconnect(self, *_):
        self.closes = self.connects

    def _publish(self):
        for payloads in iter(self._batches.get, None):
            for payload in payloads:
                self._client.publish(self.topic, payload, self.qos)

    def stop(self):
        self._batches.put(None)
        self._client.on_disconnect = None
        self._client.disconnect()
        self._client.loop_stop()


class _Program(Sender):
    """A process that takes the payloads as lines."""

    def _start(self):
        self._process = subprocess.Popen(list(map(str, self._command())), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._in_thread(self._write)
        self._in_thread(self._read)

    def _arguments(self):
        session = "persistent" if self.is_persistent else "clean"
        return [self.port, self.client_id, self.topic, self.qos, self.keep_alive_s, session]

    def _write(self):
        with contextlib.suppress(BrokenPipeError), self._process.stdin as lines:
            for payloads in iter(self._batches.get, None):
                lines.write(b"".join(payload + b"\n" for payload in payloads))
                lines.flush()

    def _read(self):
        with self._process.stdout as lines:
            for line in lines:
                self._note(line)

    def _note(self, line):
        self.connects += line == b"connected\n"
        self.closes += line == b"closed\n"

    def stop(self):
        self._batches.put(None)
        self._process.kill()
        self._process.wait()


class MqttJs(_Program):
    def _command(self):
        return ["node", REPO / "tests/system/clients/line_sender.mjs", *self._arguments()]


class PahoJava(_Program):
    def _command(self):
        options = ["-Xmx128m", "-XX:+UseSerialGC", *maven.QUICK_START, "-cp", tahu.classpath()]
        return ["java", *options, "LineSender", *self._arguments()]


class MosquittoPub(_Program):
    """``mosquitto_pub -l`` takes one batch, sends it, and disconnects. Only a reconnect counts as a close."""

    def _command(self):
        options = ["-i", self.client_id, "-t", self.topic, "-q", self.qos, "-k", self.keep_alive_s]
        return ["mosquitto_pub", "-h", "127.0.0.1", "-p", self.port, *options, "-l", "-d"]

    def send(self, payloads):
        super().send(payloads)
        self._batches.put(None)

    def _note(self, line):
        if line.endswith(b"sending CONNECT\n"):
            self.closes = self.connects
            self.connects += 1
