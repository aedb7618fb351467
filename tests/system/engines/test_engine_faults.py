"""Limits, permissions and poison messages on real NATS and Kafka servers, checked at an APPLICATION-type subscriber."""

import asyncio
import contextlib
import json
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, final

import nats
import pytest
from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic, RecordsToDelete
from aiokafka.protocol.admin import CreateAclsRequest

from gateway.manage.doctor.engines import check
from gateway.manage.doctor.finding import finding_of
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.engines import APPLICATIONS, NatsServer, nats_binary, nats_settings
from tests.support.peers.kafka import Kafka, missing
from tests.support.peers.required import require
from tests.support.process.harness import Server
from tests.system.engines.gateway_with_engine import WAIT_S, GatewayWithEngine, numbers
from tests.system.relay import Relay


@final
class StartedServer:
    """A server that the test has started."""

    outside, single, trims = True, True, True
    servers: Sequence[Server] = ()

    def __init__(self, settings: dict[str, object]) -> None:
        self.settings = lambda: settings

    def start(self) -> None: ...
    def kill9(self) -> None: ...
    def close(self) -> None: ...


@contextlib.contextmanager
def gateway(folder: Path, settings: dict[str, object]) -> Iterator[GatewayWithEngine]:
    site = GatewayWithEngine("", StartedServer(settings), folder)
    try:
        yield site
        assert "Traceback" not in site.gateway.log()
    finally:
        site.gateway.kill9()


def send(site: GatewayWithEngine, topic: str, payload: bytes, props: mqtt.Props = ()) -> None:
    with Wire.connect(site.gateway.port, "odd", 5, timeout=WAIT_S) as wire:
        assert wire.publish_done(topic, payload, props=props)["code"] < 0x80


def dead_topics(site: GatewayWithEngine, count: int) -> list[str]:
    """Wait for the given number of dead letters, and read them as an operator would."""
    site.until(lambda: site.engine()["dead_letters"] >= count and sum(site.status()["drops"].values()) >= count)
    return [json.loads(line)["topic"] for line in queue(site, "export").splitlines()]


def queue(site: GatewayWithEngine, action: str) -> str:
    command = [sys.executable, "-m", "gateway", "queue", action, "$dead/$engine", "--data-dir", site.gateway.data_dir]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def report(site: GatewayWithEngine, *options: str) -> dict[str, Any]:
    command = [sys.executable, "-m", "gateway", "report", "--json", *options, "--data-dir", site.gateway.data_dir]
    found: dict[str, Any] = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
    return found


def findings(site: GatewayWithEngine) -> str:
    return "\n".join(f"{one.code}: {one.what}" for one in map(finding_of, check(site.engine())))


# NATS


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NatsServer]:
    require(missing=nats_binary()[1])
    made = NatsServer(tmp_path / "nats", sync="")
    yield made
    made.kill9()


def api(server: NatsServer, what: str, **body: object) -> dict[str, Any]:
    async def request() -> bytes:
        connection = await nats.connect(server.url)
        try:
            return (await connection.request(f"$JS.API.{what}", json.dumps(body).encode(), WAIT_S)).data
        finally:
            await connection.close()

    answer: dict[str, Any] = json.loads(asyncio.run(request()))
    assert "error" not in answer
    return answer


def stream(server: NatsServer, action: str = "CREATE", **limits: object) -> None:
    api(server, f"STREAM.{action}.FOREBAY", name="FOREBAY", subjects=["FOREBAY.>"], discard="new", **limits)


def denying(subject: str) -> str:
    user = f'{{user: u, password: p, permissions: {{publish: {{deny: ["{subject}"]}}}}}}'
    return f"authorization {{ users: [{user}] }}\nno_auth_user: u"


def test_each_kind_of_poison_message_on_nats_is_dead_lettered(server: NatsServer, tmp_path: Path) -> None:
    server.lines = "max_payload: 200000\n" + denying("FOREBAY.plant.secret")
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site, site.application() as wire:
        send(site, "plant/secret", b"-1")
        site.publish(0, 10)
        send(site, "plant/headers", b"-1", [(mqtt.USER_PROPERTY, ("k", "v" * 50_000))])
        send(site, "plant/sum", b"1" * 170_000, [(mqtt.USER_PROPERTY, ("k", "v" * 25_000))])
        send(site, "plant/payload", b"1" * 300_000)
        site.publish(10, 20)
        assert numbers(wire.take(20, WAIT_S)) == list(range(20))
        assert dead_topics(site, 4) == ["plant/secret", "plant/headers", "plant/sum", "plant/payload"]
        assert site.engine()["state"] == "up"
        assert "engine_dead_letters" in findings(site)


def test_nats_dead_letter_is_requeued_once_the_cause_is_gone(server: NatsServer, tmp_path: Path) -> None:
    server.lines = denying("FOREBAY.plant.secret")
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site, site.application() as wire:
        send(site, "plant/secret", b"0")
        site.publish(1, 2)
        assert dead_topics(site, 1) == ["plant/secret"]
        server.lines = ""
        server.restart()
        queue(site, "requeue")
        assert numbers(wire.take(2, WAIT_S)) == [1, 0]


def test_nats_backlog_with_poison_messages_survives_link_cuts(server: NatsServer, tmp_path: Path) -> None:
    chance = random.Random(3)
    poison = set(chance.sample(range(4999), 10))
    good = [n for n in range(5000) if n not in poison]
    server.lines = denying("FOREBAY.plant.secret.*")
    server.start()
    with Relay("127.0.0.1", server.port) as relay:
        through = {"application_log.nats.servers": f"nats://127.0.0.1:{relay.port}"}
        with gateway(tmp_path, nats_settings([server], **through)) as site, site.application() as wire:
            site.until(lambda: [one for one in site.engine()["applications"] if one["reads"]])
            relay.freeze(True)
            relay.cut()
            with Wire.connect(site.gateway.port, "publisher", 5, timeout=WAIT_S) as publisher:
                for first in range(0, 5000, 20):
                    for n in range(first, first + 20):
                        publisher.publish(f"plant/secret/{n}" if n in poison else "plant/a", b"%d" % n, 1)
                    for _ in range(20):
                        publisher.expect(mqtt.PUBACK)
            relay.freeze(False)
            got: dict[int, None] = {}
            while len(got) < len(good):
                got |= dict.fromkeys(numbers(wire.take(1, WAIT_S)))
                if chance.random() < 0.002:
                    relay.cut()
            assert list(got) == good
            assert dead_topics(site, 10) == [f"plant/secret/{n}" for n in sorted(poison)]


def test_backlog_is_kept_while_nats_denies_every_publish(server: NatsServer, tmp_path: Path) -> None:
    server.lines = denying("FOREBAY.>")
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site, site.application() as wire:
        site.publish(0, 100)
        site.until(lambda: "accepts no messages" in site.gateway.log())
        assert "no permission to publish" in findings(site)
        assert site.engine()["state"] == "stalled"
        server.lines = ""
        server.restart()
        assert numbers(wire.take(100, WAIT_S)) == list(range(100))
        assert site.engine()["dead_letters"] == 0


def test_nats_stream_limits_that_delete_data_are_removed_and_others_reported(
    server: NatsServer, tmp_path: Path
) -> None:
    server.start()
    limits = {"max_age": 10**9, "max_msgs_per_subject": 1, "consumer_limits": {"inactive_threshold": 10**9}}
    stream(server, max_msg_size=5000, deny_purge=True, **limits)
    with gateway(tmp_path, nats_settings([server])) as site:
        config = api(server, "STREAM.INFO.FOREBAY")["config"]
        assert [config[key] for key in limits] == [0, -1, {}]
        assert all(key in site.gateway.log() for key in limits)
        site.application().close()
        site.publish(0, 10)
        send(site, "plant/large", b"1" * 6000)
        assert dead_topics(site, 1) == ["plant/large"]
        with site.application(present=1) as wire:
            assert numbers(wire.take(10, WAIT_S)) == list(range(10))
            site.until(lambda: "cannot be deleted" in findings(site))
        assert "max_msg_size is 5000" in findings(site)


def test_nats_is_trimmed_while_an_application_is_offline_and_purges_are_counted(
    server: NatsServer, tmp_path: Path
) -> None:
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site, site.application() as wire:
        site.application("app-2", "alarm/#").close()
        site.application("app-3", "quiet/#").close()
        site.publish(0, 3, "alarm/a")
        site.publish(0, 50)
        wire.take(50, WAIT_S)
        site.until(lambda: site.stored() == 3)
        assert site.engine()["log"]["fallen_off"] == 0
        api(server, "STREAM.PURGE.FOREBAY", keep=1)
        site.until(lambda: site.engine()["log"]["fallen_off"] == 2)
        with site.application("app-2", present=1) as alarms:
            assert numbers(alarms.take(1, WAIT_S)) == [2]


def test_trimming_skips_no_backlog_of_an_application_that_is_ahead_of_another(
    server: NatsServer, tmp_path: Path
) -> None:
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site:
        site.application().close()
        site.publish(0, 5)
        with site.application("app-2", "alarm/#") as alarms:
            site.publish(0, 3, "alarm/a")
            alarms.take(3, WAIT_S)
            alarms.disconnect()
        site.publish(3, 6, "alarm/a")
        site.until(lambda: site.engine()["in_flight"] == 0 and site.stored() == 5 + 3)
        with site.application("app-2", present=1) as alarms:
            assert numbers(alarms.take(3, WAIT_S)) == [3, 4, 5]


def backlog_in_engine(site: GatewayWithEngine) -> list[str]:
    """Leave 20 messages in the engine for an offline application. Return the report options for their period."""
    site.application().close()
    since = time.time_ns() // 10**6
    site.publish(0, 20)
    return ["--since", str(since), "--until", str(time.time_ns() // 10**6)]


@pytest.mark.parametrize("stopped", [False, True], ids=["running", "stopped"])
def test_lost_nats_stream_is_a_gap_and_later_messages_arrive(server: NatsServer, tmp_path: Path, stopped: bool) -> None:
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site:
        period = backlog_in_engine(site)
        if stopped:
            site.gateway.sigterm()
        server.kill9()
        shutil.rmtree(server.data_dir)
        server.start()
        if stopped:
            site.gateway.start()
        site.until(lambda: site.engine()["state"] == "up" and report(site, *period)["gaps"])
        site.publish(20, 25)
        with site.application(present=1) as wire:
            assert numbers(wire.take(5, WAIT_S)) == list(range(20, 25))
            found = report(site, *period, "--destination", "app-1")
        assert found["verdict"] == "unknown"
        assert [(gap["destination"], gap["cause"], gap["open"]) for gap in found["gaps"]] == [
            ("$engine", "engine", True)
        ]


def test_backlog_in_nats_is_a_gap_when_its_session_ends(server: NatsServer, tmp_path: Path) -> None:
    server.start()
    with gateway(tmp_path, nats_settings([server])) as site:
        period = backlog_in_engine(site)
        Wire.connect(site.gateway.port, "app-1", clean=True).close()
        found = report(site, *period)
        assert found["verdict"] == "unknown"
        (gap,) = found["gaps"]
        assert (gap["destination"], gap["cause"]) == ("app-1", "session_end")
        assert gap["from"] <= found["from"] and found["to"] <= gap["to"]


def test_messages_are_kept_for_a_client_whose_nats_consumer_cannot_be_created(
    server: NatsServer, tmp_path: Path
) -> None:
    server.start()
    stream(server, max_consumers=2)
    foreign = {"durable_name": "x", "filter_subject": "FOREBAY.x"}
    api(server, "CONSUMER.CREATE.FOREBAY.x", stream_name="FOREBAY", config=foreign)
    with gateway(tmp_path, nats_settings([server])) as site, site.application() as wire:
        site.until(lambda: [one for one in site.engine()["applications"] if one["reads"]])
        site.application("app-2").close()
        site.publish(0, 10)
        assert numbers(wire.take(10, WAIT_S)) == list(range(10))
        site.until(lambda: site.engine()["state"] == "degraded")
        assert "app-2 gets no messages" in findings(site)
        site.until(lambda: site.stored() == 10)  # a trim has run
        wire.unsubscribe("plant/#")
        api(server, "CONSUMER.DELETE.FOREBAY.x")
        site.gateway.restart()
        with site.application("app-2", present=1) as late:
            assert numbers(late.take(10, WAIT_S)) == list(range(10))


# Kafka


@pytest.fixture(scope="module")
def kafka(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kafka]:
    """A Kafka server that has ACLs, does not allow topic deletion, and disconnects on a large request."""
    require(missing=missing())
    settings = {
        "delete.topic.enable": "false",
        "socket.request.max.bytes": 200_000,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Kafka(tmp_path_factory.mktemp("kafka"), settings) as made:
        yield made


def kafka_settings(kafka: Kafka, prefix: str) -> dict[str, object]:
    return {
        "application_log.engine": "kafka",
        "application_log.kafka.servers": kafka.address,
        "application_log.kafka.prefix": prefix,
        "application_log.engine_timeout": "30s",  # a Kafka on a busy machine can miss the default
        "client_type": "app*=application," + APPLICATIONS,
    }


def administer[T](kafka: Kafka, action: Callable[[AIOKafkaAdminClient], Awaitable[T]]) -> T:
    async def run() -> T:
        admin = AIOKafkaAdminClient(bootstrap_servers=kafka.address)
        await admin.start()
        try:
            return await action(admin)
        finally:
            await admin.close()

    return asyncio.run(run())


def create(kafka: Kafka, topic: str, settings: dict[str, str]) -> None:
    administer(kafka, lambda admin: admin.create_topics([NewTopic(topic, 1, 1, topic_configs=settings)]))


def offsets(kafka: Kafka, topic: str) -> tuple[int, int]:
    async def run() -> tuple[int, int]:
        partition = TopicPartition(topic, 0)
        async with AIOKafkaConsumer(topic, bootstrap_servers=kafka.address) as consumer:
            first, end = await consumer.beginning_offsets([partition]), await consumer.end_offsets([partition])
        return first[partition], end[partition]

    return asyncio.run(run())


def test_kafka_topics_with_each_compression_codec_are_read_and_trimmed(kafka: Kafka, tmp_path: Path) -> None:
    codecs = ("gzip", "snappy", "lz4", "zstd")
    for codec in codecs:
        create(kafka, f"codec.tbmq.msg.app.app{codec}", {"compression.type": codec})
    with gateway(tmp_path, kafka_settings(kafka, "codec.")) as site:
        for codec in codecs:
            site.application(f"app{codec}").close()
        site.publish(0, 10)
        for codec in codecs:
            assert offsets(kafka, f"codec.tbmq.msg.app.app{codec}") == (0, 10)
            with site.application(f"app{codec}", present=1) as wire:
                assert numbers(wire.take(10, WAIT_S)) == list(range(10))
                wire.ping()
        site.until(lambda: all(offsets(kafka, f"codec.tbmq.msg.app.app{codec}") == (10, 10) for codec in codecs))
        assert site.engine()["log"]["fallen_off"] == 0


def test_kafka_topic_limits_are_reported_and_poison_messages_dead_lettered(kafka: Kafka, tmp_path: Path) -> None:
    create(kafka, "limit.tbmq.msg.app.app1", {"max.message.bytes": "5000", "retention.ms": "3600000"})
    with gateway(tmp_path, kafka_settings(kafka, "limit.")) as site:
        with site.application("app1") as wire, site.application("app2") as other:
            send(site, "plant/large", b"-1".ljust(6000))
            site.publish(0, 20)
            assert numbers(wire.take(20, WAIT_S)) == list(range(20))
            assert numbers(other.take(21, WAIT_S)) == list(range(-1, 20))
        assert dead_topics(site, 1) == ["plant/large"]
        site.until(lambda: "max.message.bytes is 5000" in findings(site))
        assert "retention.ms is 3600000" in findings(site)


def test_acknowledged_messages_survive_a_crash_in_order_with_kafka(kafka: Kafka, tmp_path: Path) -> None:
    with gateway(tmp_path, kafka_settings(kafka, "crash.")) as site:
        site.application().close()
        site.publish(0, 200)
        site.gateway.restart()
        with site.application(present=1) as wire:
            assert numbers(wire.take(200, WAIT_S)) == list(range(200))


def test_message_that_makes_kafka_close_the_connection_is_dead_lettered(kafka: Kafka, tmp_path: Path) -> None:
    settings = {**kafka_settings(kafka, "close."), "application_log.engine_timeout": "2s"}
    with gateway(tmp_path, settings) as site, site.application("app1") as wire:
        with Wire.connect(site.gateway.port, "odd", 5, timeout=WAIT_S) as odd:  # both in one batch
            odd.publish("plant/a", b"0", 1)
            odd.publish("plant/large", b"1" * 300_000, 1)
            odd.expect(mqtt.PUBACK)
            odd.expect(mqtt.PUBACK)
        site.publish(1, 20)
        got: dict[int, None] = {}
        while len(got) < 20:
            got |= dict.fromkeys(numbers(wire.take(1, WAIT_S)))
        assert list(got) == list(range(20))
        assert dead_topics(site, 1) == ["plant/large"]


def test_kafka_denying_one_topic_does_not_stop_the_others(kafka: Kafka, tmp_path: Path) -> None:
    topic = "acl.tbmq.msg.app.app2"
    with gateway(tmp_path, kafka_settings(kafka, "acl.")) as site, site.application("app1") as wire:
        site.application("app2", "alarm/#").close()
        site.publish(0, 1, "alarm/a")
        for operation, permission in ((2, 3), (4, 2)):  # allow all, deny Write
            request = CreateAclsRequest(2, topic, 3, "User:*", "*", operation, permission)
            administer(kafka, lambda admin, request=request: admin._send_request(request))  # type: ignore[misc]
        site.until(lambda: site.publish(1, 2, "alarm/a") or site.engine()["state"] == "stalled")
        assert site.engine()["dead_letters"] == 0
        site.publish(2, 100, "alarm/a")
        site.publish(0, 20)
        assert numbers(wire.take(20, WAIT_S)) == list(range(20))
        assert set(dead_topics(site, 99)) == {"alarm/a"}
        site.until(lambda: site.engine()["state"] == "degraded")
        assert "app2 gets no messages" in findings(site)


def test_kafka_retention_losses_are_counted_while_the_application_is_offline(kafka: Kafka, tmp_path: Path) -> None:
    with gateway(tmp_path, kafka_settings(kafka, "away.")) as site:
        site.application("app1").close()
        site.publish(0, 10)
        site.gateway.sigterm()
        partition = TopicPartition("away.tbmq.msg.app.app1", 0)
        administer(kafka, lambda admin: admin.delete_records({partition: RecordsToDelete(7)}))
        site.gateway.start()
        site.until(lambda: site.engine()["log"].get("fallen_off") == 7)
        with site.application("app1", present=1) as wire:
            assert numbers(wire.take(3, WAIT_S)) == [7, 8, 9]
        assert site.gateway.log().count("fell off") == 1


def test_backlog_of_an_ended_session_is_skipped_if_its_kafka_topic_remains(kafka: Kafka, tmp_path: Path) -> None:
    with gateway(tmp_path, kafka_settings(kafka, "ended.")) as site:
        site.application("app1").close()
        site.publish(0, 10)
        Wire.connect(site.gateway.port, "app1", 5, clean=True, timeout=WAIT_S).disconnect()
        site.until(lambda: "delete.topic.enable" in site.gateway.log())
        with site.application("app1") as wire:
            site.publish(10, 15)
            assert numbers(wire.take(5, WAIT_S)) == list(range(10, 15))
