"""Black-box tests that every log engine for APPLICATION-type clients must pass: append, read, acknowledge, commit,
trim.
"""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.engines import KINDS, engine_rig
from tests.support.peers.required import require
from tests.system.engines.gateway_with_engine import WAIT_S, GatewayWithEngine, numbers

OUTSIDE = [kind for kind in KINDS if kind != "sqlite"]


@contextlib.contextmanager
def running(kind: str, folder: Path) -> Iterator[GatewayWithEngine]:
    rig, why = engine_rig(kind, folder)
    require(missing=why)
    site = None
    try:
        site = GatewayWithEngine(kind, rig, folder)
        yield site
    finally:
        if site is not None:
            site.gateway.kill9()
        rig.close()


@pytest.fixture(params=KINDS)
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[GatewayWithEngine]:
    with running(request.param, tmp_path) as made:
        yield made


@pytest.fixture(params=OUTSIDE)
def outside(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[GatewayWithEngine]:
    with running(request.param, tmp_path) as made:
        yield made


def test_acknowledged_messages_survive_a_crash_in_order(site: GatewayWithEngine) -> None:
    site.application().close()
    site.publish(0, 200)
    site.gateway.restart()
    with site.application(present=1) as wire:
        assert numbers(wire.take(200, WAIT_S)) == list(range(200))


def test_reader_resumes_at_its_position(site: GatewayWithEngine) -> None:
    wire = site.application()
    site.publish(0, 10)
    assert numbers(wire.take(10, WAIT_S)) == list(range(10))
    wire.disconnect()
    site.publish(10, 30)
    with site.application(present=1) as wire:
        assert numbers(wire.take(20, WAIT_S)) == list(range(10, 30))


def test_only_unacknowledged_messages_are_redelivered(site: GatewayWithEngine) -> None:
    wire = site.application()
    site.publish(0, 10)
    came = [wire.expect(mqtt.PUBLISH, WAIT_S) for _ in range(10)]
    assert numbers(came) == list(range(10))
    for n in (0, 1, 2, 6):
        wire.puback(came[n]["pid"])
    wire.ping()
    wire.disconnect()
    rest = [3, 4, 5, 7, 8, 9] if site.rig.single else [3, 4, 5, 6, 7, 8, 9]
    with site.application(present=1) as wire:
        assert numbers(wire.take(len(rest), WAIT_S)) == rest


def test_unacknowledged_message_does_not_block_other_clients(site: GatewayWithEngine) -> None:
    with site.application("app-slow") as slow, site.application("app-1") as quick:
        site.publish(0, 50)
        first = slow.expect(mqtt.PUBLISH, WAIT_S)
        assert numbers([first]) == [0]
        assert numbers(quick.take(50, WAIT_S)) == list(range(50))
        if site.rig.single:
            assert numbers(slow.take(49, WAIT_S)) == list(range(1, 50))


def test_message_arrives_with_its_topic_and_payload_unchanged(site: GatewayWithEngine) -> None:
    topics = ["plant/$x/a.b", "plant//*/>", "plant/ space / é", "plant/" + "l/" * 60 + "end", "plant/%25"]
    props = [(mqtt.CONTENT_TYPE, "text/x"), (mqtt.USER_PROPERTY, ("k", "v")), (mqtt.USER_PROPERTY, ("k", "w"))]
    with site.application() as wire, Wire.connect(site.gateway.port, "publisher", 5, timeout=WAIT_S) as publisher:
        for topic in topics:
            assert publisher.publish_done(topic, b"\x00\xff", props=props)["code"] == 0
        for topic in topics:
            (came,) = wire.take(1, WAIT_S)
            assert (came["topic"], came["payload"], came["qos"]) == (topic, b"\x00\xff", 1)
            assert came["props"] == props
        publisher.publish_done("plant/q2", b"two", qos=2)
        assert wire.take(1, WAIT_S)[0]["payload"] == b"two"


def test_expired_message_is_not_delivered(site: GatewayWithEngine) -> None:
    site.application().close()
    with Wire.connect(site.gateway.port, "publisher", 5, timeout=WAIT_S) as publisher:
        publisher.publish_done("plant/a", b"1", props=[(mqtt.MESSAGE_EXPIRY, 1)])
        publisher.publish_done("plant/a", b"2")
        time.sleep(1.5)  # what expires has to
    with site.application(present=1) as wire:
        assert numbers(wire.take(1, WAIT_S)) == [2]


def test_subscription_changes_apply_to_new_messages(site: GatewayWithEngine) -> None:
    with site.application(filter="plant/a") as wire:
        site.publish(0, 1)
        assert numbers(wire.take(1, WAIT_S)) == [0]
        wire.subscribe("plant/b", qos=1)
        wire.unsubscribe("plant/a")
        site.publish(1, 2, "plant/a")
        site.publish(2, 3, "plant/b")
        assert numbers(wire.take(1, WAIT_S)) == [2]


def test_clean_start_discards_the_backlog(site: GatewayWithEngine) -> None:
    site.application().close()
    site.publish(0, 5)
    with Wire.connect(
        site.gateway.port, "app-1", 5, clean=True, props=[(mqtt.SESSION_EXPIRY, 3600)], present=0, timeout=WAIT_S
    ) as wire:
        wire.subscribe("plant/#", qos=1)
        site.publish(5, 6)
        assert numbers(wire.take(1, WAIT_S)) == [5]


def test_messages_acknowledged_by_all_clients_are_deleted(site: GatewayWithEngine) -> None:
    if not site.rig.trims:
        pytest.skip(f"{site.kind} deletes by age and size alone")
    with site.application() as wire:
        site.publish(0, 50)
        wire.take(50, WAIT_S)
        site.until(lambda: site.stored() == 0)


def test_messages_queue_locally_while_the_engine_is_down(outside: GatewayWithEngine) -> None:
    with outside.application() as wire:
        outside.publish(0, 20)
        assert numbers(wire.take(20, WAIT_S)) == list(range(20))
        outside.until(lambda: outside.engine()["in_flight"] == 0)  # a reader can have a message before its writer knows
        outside.rig.kill9()
        outside.publish(20, 60)
        outside.until(lambda: outside.engine()["state"] in ("down", "connecting"))
        row = outside.engine()
        assert row["waiting"] + row["in_flight"] == 40
        outside.rig.start()
        got = numbers(wire.take(40, WAIT_S))
        # After a long outage the Kafka producer is replaced, and its unanswered write may be stored twice.
        while outside.kind == "kafka" and got[-1] != 59:
            got += numbers(wire.take(1, WAIT_S))
        assert list(dict.fromkeys(got)) == list(range(20, 60))


def test_backlog_beyond_the_default_limits_of_the_engine_arrives(outside: GatewayWithEngine) -> None:
    """Both servers take 1 MB at once, and NATS lets a reader have 1,000 unacknowledged messages."""
    outside.application().close()
    outside.rig.kill9()
    outside.gateway.restart()
    outside.publish(0, 5000, size=1000)
    outside.rig.start()
    with outside.application(present=1) as wire:
        assert numbers(wire.take(5000, 4 * WAIT_S)) == list(range(5000))


def test_gateway_starts_without_its_engine(outside: GatewayWithEngine) -> None:
    outside.application().close()
    outside.rig.kill9()
    outside.gateway.restart()
    outside.publish(0, 20)
    outside.gateway.restart()
    outside.publish(20, 30)
    outside.rig.start()
    with outside.application(present=1) as wire:
        assert numbers(wire.take(30, WAIT_S)) == list(range(30))


def test_collector_behind_an_engine_can_get_a_period_again(outside: GatewayWithEngine) -> None:
    config = outside.gateway.data_dir.with_name("forebay.toml")
    config.write_text('[[collector]]\nname = "app-1"\ntopics = ["plant/#"]\n')
    outside.gateway.arguments += ["--config", str(config)]
    outside.gateway.restart()
    with outside.application() as wire:
        outside.publish(0, 200)
        assert numbers(wire.take(200, WAIT_S)) == list(range(200))
        ask(outside.gateway.data_dir / "control.sock", {"cmd": "resend", "destination": "app-1", "since": "1h"})
        assert numbers(wire.take(200, WAIT_S)) == list(range(200))
        outside.publish(200, 201)
        assert numbers(wire.take(1, WAIT_S)) == [200]
