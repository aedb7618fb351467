"""Compression lets the store buffer more messages, and the quota is still enforced."""

import os
from contextlib import closing
from pathlib import Path

from gateway.common.base.store_batch import Batch
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import output_of
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import MIB, collector, drain, leave_behind, number_of, session_drops, status
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.plant import journaled, query, reading, readings


def publish(wire: Wire, topic: str, payloads: list[bytes]) -> None:
    for start in range(0, len(payloads), 20):
        for payload in payloads[start : start + 20]:
            wire.publish(topic, payload, 1)
        for _ in payloads[start : start + 20]:
            wire.expect(mqtt.PUBACK)


def test_the_quota_and_fair_shares_count_compressed_bytes_on_disk(tmp_path: Path) -> None:
    """The collector has the most data, but the camera takes the most disk space."""
    sent = [b"%08d" % number + reading(number) for number in range(3000)]
    assert sum(map(len, sent)) > 1.4 * 2 * MIB
    with Broker(tmp_path / "data", {"store.max_bytes": "2MiB", "store.push_back_s": 0}) as broker:
        leave_behind(broker)
        leave_behind(broker, "camera", name="viewer")
        with Wire.connect(broker.port, "plc") as plc:
            publish(plc, "t/1", sent[:-20])
            wait_for(lambda: publish(plc, "t/1", sent[-1:]) or status(broker)["store"]["lasts_s"], "an estimate")
            assert "for an outage of" in output_of(broker, "status")
            store = status(broker)["store"]
            assert store["used_bytes"] < MIB and not store["full"]
            publish(plc, "camera", [os.urandom(5000) for _ in range(500)])
        wait_for(
            lambda: session_drops(broker, "viewer") and status(broker)["store"]["used_bytes"] < 2 * MIB, "eviction"
        )
        assert session_drops(broker, "collector") == {}
        broker.kill9()
        with collector(broker.start(), 1) as wire:
            assert [one for one in drain(broker, wire) if one != sent[-1]] == sent[:-20]


def test_long_run_of_log_rows_is_delivered_in_order_around_a_destroyed_row(tmp_path: Path) -> None:
    path = tmp_path / "data/forebay.db"
    with closing(journaled(Opened(path, durability="os"))) as store:
        last = Batch(0)
        last.spans = [(1, 1100)]
        last.retained, last.measure = {"none": None}, True  # a measured delete goes straight to SQLite
        for batch in (*map(readings, range(1, 1101)), last):
            assert store.commit(batch) is None
        wait_for(lambda: query(path, "SELECT first, upto FROM span") == [(1, 1100)], "the span is stored")
    query(path, "UPDATE segment SET records = zeroblob(50) WHERE id = 700")
    with Broker(path.parent) as broker, collector(broker, 1) as wire:
        assert drain(broker, wire) == [reading(id) for id in range(1, 1101) if id != 700]
        assert status(broker)["drops"] == {"damaged": 1}
        assert broker.sigterm() == 0
    assert not query(path, "SELECT 1 FROM span UNION SELECT 1 FROM segment")


def test_broker_stores_summaries_of_log_rows_and_restarts_from_them(tmp_path: Path) -> None:
    sent = [b"%08d" % number for number in range(3400)]
    with Broker(tmp_path / "data", {"durability": "os"}) as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "plc") as plc:
            for payload in sent:
                plc.publish_done("t/1", payload + bytes(150))
        wait_for(lambda: query(broker.data_dir / "forebay.db", "SELECT 1 FROM span"), "a span")
        before = status(broker)["queue"]
        broker.kill9()
        after = status(broker.start())["queue"]
        assert (after["messages"], after["bytes"]) == (before["messages"], before["bytes"])
        with collector(broker, 1) as wire:
            assert [payload[:8] for payload in drain(broker, wire)] == sent


def test_eviction_frees_the_intended_amount_of_space(tmp_path: Path) -> None:
    sent = [b"%08d" % number + reading(number) * 8 for number in range(6000)]
    with Broker(tmp_path / "data", {"store.max_bytes": "1MiB", "store.push_back_s": 0}) as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "plc") as plc:
            publish(plc, "t/1", [*sent, *(b"%08d" % number + os.urandom(5000) for number in range(6000, 6100))])
        wait_for(lambda: status(broker)["store"]["used_bytes"] < MIB, "room again")
        assert status(broker)["store"]["used_bytes"] > 0.8 * MIB
        with collector(broker, 1) as wire:
            taken = [number_of(one) for one in drain(broker, wire)]
        assert taken == list(range(status(broker)["drops"]["evicted"], 6100))
