"""The whole broker with its real store, and the ``forebay`` command, in this process and on a virtual clock."""

import contextlib
import io
import json
import shlex
import shutil
import signal
import sys
import time
from unittest import mock

from gateway.broker.server.broker import Broker
from gateway.broker_access import control_client
from gateway.cli.main import main
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.system.sd_daemon import Systemd
from gateway.common.util.log import Log
from tests.support.aged.virtual_machine import VirtualMachine
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Result, pass_on_interrupt
from tests.support.process.harness import free_port


class VirtualGateway(contextlib.ExitStack):
    """Runs the gateway of ``folder/forebay.toml`` within its context, where ``time.sleep`` is virtual.

    It can have no inputs or web page, since their processes would be on the real clock. For outputs, see
    ``virtual_outputs``. For the same reason it makes no health survey by itself; ``forebay status`` makes one.
    """

    def __init__(self, folder, utc_ms=None, beside=None, port=None):
        """``beside`` has a running ``machine``, such as another gateway, which this one shares."""
        super().__init__()
        self._beside, self._port = beside, port or free_port()
        self.folder, self.config = folder, folder / "forebay.toml"
        self.log = io.StringIO()
        self._first_ms = utc_ms or time.time_ns() // 1_000_000

    def __enter__(self):
        settings = load(SettingsOrigins(self.config, (), (("listen", [f"127.0.0.1:{self._port}"]),)), {})
        self._control = settings.control_socket
        with contextlib.ExitStack() as starting:
            self.machine = (
                self._beside.machine if self._beside else starting.enter_context(VirtualMachine(self._first_ms))
            )
            self.broker = Broker(settings, Log(self.log, settings.log_level, settings.log_format), Systemd({}))
            self._serving = self.machine.loop.create_task(self.broker.serve())
            time.sleep(2)
            assert not self._serving.done(), self._serving.result()
            self._terminate = self.machine.loop.signal_handlers[signal.SIGTERM]
            self.push(starting.pop_all())
        self.callback(self.stop)
        return self

    def stop(self):
        if not self._serving.done():  # a second signal would end this process
            self._terminate()
        assert self.machine.loop.run_until_complete(self._serving) == 0, self.log.getvalue()
        assert "ERROR" not in self.log.getvalue(), self.log.getvalue()

    def ask(self, cmd, **arguments):
        """Send a request to the control socket."""
        return control_client.ask(self._control, {"cmd": cmd, **arguments})

    def run(self, line, code=0):
        """Run ``forebay LINE``. ``code`` is the required exit code, or None for any."""
        out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
        words = ["forebay", *shlex.split(line), "--config", str(self.config)]
        try:
            with mock.patch.multiple(sys, argv=words, stdout=out, stderr=err):
                main()
        except SystemExit as ended:
            done = Result(ended.code, out.buffer.getvalue().decode(), err.buffer.getvalue().decode())
        pass_on_interrupt(done.code)
        assert code in (None, done.code), f"{line}: {done}"
        return done

    def json(self, line):
        done = self.run(f"{line} --json", None)
        assert done.out, f"{line}: {done}"
        return json.loads(done.out)

    def wire(self, client_id, version=4, clean=True, props=(), password=None, will=None, user=None, keep_alive=0):
        """Connect through the control socket, as the gateway's own processes do. The user defaults to the client id."""
        wire = self.enter_context(Wire(control_client.open_tunnel(self._control), version))
        login = {"username": user or client_id, "password": password}
        wire.send(mqtt.connect(client_id, version, clean, keep_alive, will, props, **login))
        wire.expect(mqtt.CONNACK, code=0)
        return wire

    def log_in(self, client_id, user):
        """Connect with a persistent session, and return the wire and the code of its CONNACK."""
        wire = self.enter_context(Wire(control_client.open_tunnel(self._control), 4))
        wire.send(mqtt.connect(client_id, 4, False, 0, None, (), username=user))
        return wire, wire.expect(mqtt.CONNACK)["code"]

    def collector(self, client_id, *filters, password=None, **habits):
        wire = self.wire(client_id, 5, clean=False, props=[(mqtt.SESSION_EXPIRY, 0xFFFF_FFFF)], password=password)
        wire.subscribe(*filters, qos=1)
        return self.enter_context(contextlib.closing(Collector(wire, self.machine.loop, **habits)))

    def moment(self):
        """Return a UTC time that is later than all earlier arrivals, and earlier than all later ones."""
        time.sleep(4)
        return self.machine.utc_ms - 2000


def put_back(copy, data):
    """Overwrite the files in place, because the gateway takes another database file for a restore."""
    for path in list(data.rglob("*")):
        if path.is_file() and not (copy / path.relative_to(data)).exists():
            path.unlink()
    shutil.copytree(copy, data, dirs_exist_ok=True)


class Collector:
    """Appends each message to ``received``, and acknowledges it after ``delay_s`` unless it has ``skipped_topic``."""

    def __init__(self, wire, loop, delay_s=0, skipped_topic=None):
        self.received, self.skipped_topic, self.delay_s = [], skipped_topic, delay_s
        self._wire, self._loop, self._is_open = wire, loop, True
        self._take_packets()
        loop.add_reader(wire.sock, self._read)

    def _read(self):
        if data := self._wire.sock.recv(1 << 20):
            self._wire.data += data
            self._take_packets()
        else:
            self.close()

    def _take_packets(self):
        wire, acks = self._wire, b""
        while wire.waiting or 0 < mqtt.frame_size(wire.data) <= len(wire.data):
            packet = wire.read_packet()
            if packet.type == mqtt.PUBLISH:
                self.received.append(packet)
                if packet["qos"] and packet["topic"] != self.skipped_topic:
                    acks += mqtt.ack(mqtt.PUBACK, packet["pid"], 5, None)
        self._loop.call_later(self.delay_s, self._send, acks)

    def _send(self, acks):
        if self._is_open:
            self._wire.send(acks)

    def close(self):
        if self._is_open:
            self._is_open = False
            self._loop.remove_reader(self._wire.sock)
            self._wire.close()
