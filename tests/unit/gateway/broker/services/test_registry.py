"""The service loader, the table of services, and a test service that uses only the core's stream interface."""

import asyncio
import io
import subprocess
import sys
from types import SimpleNamespace

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.connection import Turn
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Service
from gateway.broker.services.registry import SERVICES, Registration, Services
from gateway.broker.services.stream import Stream
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log
from tests.support.core.memory import MemoryBroker
from tests.support.core.timed_client import TimedClient

WITHOUT_ALARMS = [entry for entry in SERVICES if entry.name not in ("alarms", "backlog")]


def services_of(broker, table=WITHOUT_ALARMS, **options):
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    return Services(Context(turn, Log(io.StringIO()), **options), broker.store.bridge.items(), table)


class Copier(Service):
    """A test service that copies messages from ``in/#`` to the topic ``out``."""

    def __init__(self, context, settings):
        super().__init__(context, settings)
        self.stream = Stream(context.turn, "copier")

    def configure(self, settings):
        self.stream.open(["in/#"])

    def wake(self):
        self.stream.wake()

    def status(self):
        return "running"

    def command(self, name, request):
        return self


@pytest.fixture
def copier(monkeypatch):
    monkeypatch.setitem(sys.modules, "copier", type(sys)("copier"))
    sys.modules["copier"].Copier = Copier
    return Registration(
        "copier",
        "copier:Copier",
        lambda settings: settings.decoded_enabled,
        "off",
        ("$sparkplug/copier",),
        commands=("copier",),
    )


def test_the_broker_imports_no_optional_service():
    optional = ("uplink", "replay", "decoded", "mapping", "engine", "alarms", "machine_watch")
    heavy = (
        "nats",
        "aiokafka",
        "tenacity",
        "wsproto",
        "jsonschema",
        "google.protobuf",
        *(f"gateway.broker.services.{s}" for s in optional),
    )
    code = f"import gateway.broker.server.broker, sys; print([m for m in sys.modules if m.startswith({heavy})])"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "[]\n"


async def test_default_settings_load_no_optional_service(tmp_path):
    services = services_of(MemoryBroker())
    services.configure(Settings(data_dir=tmp_path))
    services.run()
    absent = {"uplinks": [], "replays": [], "decoded": None, "mapping": None, "engine": {"name": "sqlite"}}
    assert services.status() == absent | {"inputs": [], "outputs": [], "lines": []}
    services.stop()
    await services.finish()
    assert list(tmp_path.iterdir()) == []


async def test_command_of_an_unconfigured_service_is_refused(tmp_path):
    services = services_of(MemoryBroker())
    services.configure(Settings(data_dir=tmp_path))
    with pytest.raises(CommandError, match="no uplink is configured"):
        services.command("uplink_pause", {"name": "x"})
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
    assert list(tmp_path.iterdir()) == []


def test_service_is_loaded_on_reload_or_if_its_stored_session_exists(copier):
    broker = MemoryBroker()
    services = services_of(broker, [copier])
    services.configure(Settings())
    assert services.status_of("copier") == "off"
    services.configure(Settings(decoded_enabled=True))
    assert services.status_of("copier") == "running"
    broker.advance(2000)
    broker.crash()
    services = services_of(broker, [copier])
    services.configure(Settings())
    assert services.status_of("copier") == "running"


async def test_disabled_services_remove_their_state_and_are_not_loaded_again():
    broker = MemoryBroker()
    services = services_of(broker)
    services.configure(Settings(decoded_enabled=True, decoded_retain=True, primary_host_id="scada"))
    services.stop()
    broker.advance(2000)
    assert broker.router.port(StreamPort).names() == ["host", "decoded"]
    broker.crash()
    services_of(broker).configure(Settings())
    broker.advance(2000)
    assert broker.router.port(StreamPort).names() == []
    assert [key for key in broker.store.bridge if key.startswith(("decoded", "replay"))] == []


async def test_service_reads_its_queue_and_its_publish_is_confirmed_once_durable(copier):
    broker = MemoryBroker()
    services = services_of(broker, [copier])
    services.configure(Settings(decoded_enabled=True))
    stream = services.command("copier", {}).stream
    collector = TimedClient(broker, "collector")
    collector.subscribe("out")
    TimedClient(broker, "plc", persistent=False).publish("in/a", b"21.5")
    broker.advance(100)

    async def read(after):
        reading = asyncio.ensure_future(stream.read(after))
        while not reading.done():
            await asyncio.sleep(0)
            broker.pump()
            services.run()
        return reading.result()

    batch = await read(stream.start)
    assert [(record.topic, record.payload) for record in batch.records] == [("in/a", b"21.5")]
    broker.hold()
    confirmation = stream.publish("out", batch.records[0].payload)
    broker.advance(100)
    assert not confirmation.durable
    broker.release()
    assert confirmation.durable
    rest = await read(batch.upto)  # the output shares a segment with the input, and only whole ones are released
    assert rest.records == []
    stream.release(rest.upto)
    assert broker.router.port(StreamPort).queued("copier") == 0
    assert collector.take() == [b"21.5"]


def test_a_service_with_only_a_stored_row_is_loaded_and_takes_it_once(copier):
    broker = MemoryBroker()
    broker.store.bridge |= {"copier a": b"1", "other": b"2"}
    services = services_of(broker, [copier._replace(rows=("copier ",))])
    assert len(services.load(Settings())) == 1
    assert [services.context.take_rows("") for _ in range(2)] == [{"copier a": b"1"}, {}]


def test_a_loaded_service_learns_of_each_reload_and_of_the_end_of_safe_mode(copier, monkeypatch):
    seen = []
    monkeypatch.setattr(
        Copier, "configure", lambda self, _: seen.append((self.context.held, self.context.renamed_uplink))
    )
    services = services_of(MemoryBroker(), [copier], held=True, renamed_uplink=("a", "b"))
    for enabled in (True, False):
        services.configure(Settings(decoded_enabled=enabled))
    services.release()
    assert seen == [(True, ("a", "b")), (True, None), (False, None)]


@pytest.mark.parametrize(
    "settings",
    [
        {"output": ["db"]},
        {"uplink": ["cloud"]},
        {"collector": [SimpleNamespace(exact_times=exact) for exact in (False, True)]},
    ],
)
def test_each_receiver_of_exact_times_needs_the_saved_readings(settings):
    [ties] = [entry for entry in SERVICES if entry.name == "ties"]
    assert ties.wanted(Settings(**settings))
