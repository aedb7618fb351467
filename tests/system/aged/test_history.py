"""The history repairs a database on day 100 as it does on the first day. All time here is virtual."""

import json
import time

import pytest

from sparkplug.sparkplug_b_pb2 import Payload
from tests.support.aged import life
from tests.support.aged.fixtures import at_both_ages, only_new
from tests.support.aged.life import ARCHIVE, TOPICS
from tests.support.sparkplug import spb_bytes as spb

SLOW_S = 0.5  # a collector that takes so long to acknowledge makes the gateway store each message


@pytest.fixture
def gateway(virtual_gateway):
    return virtual_gateway


def resent(gateway, archive, period):
    time.sleep(2)
    archive.received.clear()
    gateway.run(f"resend {ARCHIVE} {period}", None)
    time.sleep(10)
    return archive.received


def trace_numbers(packets):
    return {int(packet["payload"][:8]) for packet in packets if packet["topic"] == life.TRACE_TOPIC}


def send_counts(gateway):
    plc, payloads = gateway.wire("plc"), [b"%d" % number for number in range(20)]
    for payload in payloads:
        plc.publish_done("works/count", payload)
        time.sleep(0.1)
    return payloads


@at_both_ages
def test_prompt_collector_gets_its_messages_again(gateway):
    archive = gateway.collector(ARCHIVE, *TOPICS)
    sent = send_counts(gateway)
    assert [packet["payload"] for packet in resent(gateway, archive, "--since 1h")] == sent


@at_both_ages
def test_export_has_the_messages_of_a_prompt_collector(gateway):
    gateway.collector(ARCHIVE, *TOPICS)
    sent = send_counts(gateway)
    lines = gateway.run("history export --since 1h", None).out.splitlines()
    assert [json.loads(line)["payload"].encode() for line in lines] == sent


@at_both_ages
def test_history_runs_or_the_health_says_that_it_does_not(gateway):
    gateway.collector(ARCHIVE, *TOPICS)
    send_counts(gateway)
    gateway.machine.skip(3600)
    status = gateway.json("status")
    problems = " ".join(reason["text"] for reason in status["health"]["reasons"])
    assert status["store"]["history"]["state"] == "on" or "history" in problems


@only_new  # no queue holds a message
def test_export_says_that_the_history_was_erased(gateway):
    gateway.collector(ARCHIVE, *TOPICS)
    send_counts(gateway)
    gateway.run("history erase --yes")
    done = gateway.run("history export --since 1h")
    assert (done.out, "it was erased" in done.err) == ("", True), done


def test_last_weeks_can_be_resent(gateway):
    numbers = trace_numbers(resent(gateway, gateway.collector(ARCHIVE, *TOPICS), f"--since {life.DAYS_OFF + 14}d"))
    assert numbers == set(range(min(numbers), life.DAYS * life.TRACES))
    assert 14 <= len(numbers) / life.TRACES <= 15


@at_both_ages
def test_small_forgotten_queue_neither_fills_the_store_nor_costs_the_newest_history(gateway):
    archive, plc = gateway.collector(ARCHIVE, *TOPICS, delay_s=SLOW_S), gateway.wire("plc")
    for first in range(1000, 1400, 2):
        plc.publish_done(life.FORGOTTEN_TOPIC, b"running")
        life.send_traces(plc, range(first, first + 2))
        time.sleep(0.2)
    since = gateway.moment()
    life.send_traces(plc, range(1400, 1440))
    time.sleep(5)
    used_bytes = gateway.ask("status")["store"]["used_bytes"]
    assert trace_numbers(resent(gateway, archive, f"--since {since}")) == set(range(1400, 1440))
    assert used_bytes < life.QUOTA_BYTES / 2


@at_both_ages
def test_resend_beside_live_traffic_can_be_repeated(gateway):
    archive, plc = gateway.collector(ARCHIVE, *TOPICS, delay_s=SLOW_S), gateway.wire("plc")
    life.send_traces(plc, range(1000, 1050))
    time.sleep(2)
    counts = []
    for _ in range(2):
        archive.received.clear()
        job = gateway.ask("resend", destination=ARCHIVE, since="0")
        while not gateway.ask("resend_progress", id=job["id"])["done"]:
            plc.publish("works/count", b"1", 1)
            time.sleep(0.05)
        time.sleep(10)
        counts.append(len(trace_numbers(archive.received)))
    assert counts[0] >= 50
    assert counts[1] >= 0.9 * counts[0]


def test_resend_to_a_new_database_names_the_missing_period(gateway):
    life.write_settings(gateway.folder, life.collector_settings("successor", *TOPICS))
    gateway.ask("reload")
    gateway.collector("successor", *TOPICS)
    time.sleep(2)
    period = f"--since {life.DAYS}d --until {life.DAYS - 10}d"
    if "no longer stored" not in gateway.run(f"resend {ARCHIVE} {period}", None).out:
        pytest.fail("the history should have lost this period")
    assert "no longer stored" in gateway.run(f"resend successor {period}", None).out


class Node:
    def __init__(self, gateway, name):
        self._gateway, self._name, self._wire = gateway, name, gateway.wire(name)

    def birth(self, *names):
        metrics = [spb.metric(name, alias=alias) for alias, name in enumerate(names, 1)]
        self._publish("NBIRTH", spb.nbirth(0, 0, self._gateway.machine.utc_ms, *metrics))

    def send_first_metric(self, value):
        """Return the period of the message, as options of a resend."""
        since = self._gateway.moment()
        self._publish("NDATA", spb.data(1, value, self._gateway.machine.utc_ms))
        return f"--since {since} --until {self._gateway.moment()}"

    def _publish(self, kind, payload):
        self._wire.publish(f"spBv1.0/works/{kind}/{self._name}", payload)
        time.sleep(1)


def values_of(packets):
    metrics = [metric for packet in packets for metric in Payload.FromString(packet["payload"]).metrics]
    return [(metric.name, metric.long_value) for metric in metrics]


@at_both_ages
@pytest.mark.parametrize("born_before", ["oven", "press"])
def test_values_keep_their_names_after_a_rebirth(gateway, born_before):
    Node(gateway, born_before).birth("temperature", "pressure")
    archive, node = gateway.collector(ARCHIVE, *TOPICS), Node(gateway, "press")
    send_counts(gateway)  # the gateway learns that the archive is prompt
    node.birth("pressure", "temperature")
    archive.close()
    period = node.send_first_metric(42)
    archive = gateway.collector(ARCHIVE, *TOPICS)
    node.birth("pressure", "temperature")
    Node(gateway, "oven").birth("x" * (life.QUOTA_BYTES // 20))  # takes most of the room for births
    assert values_of(resent(gateway, archive, period)) == [("pressure", 42)]


@only_new  # a start counts the bytes of earlier births again, so this kind of age cannot be copied
def test_values_keep_their_names_after_many_births_of_another_node(gateway):
    gateway.run("config set store.max_bytes=16GiB application_log.history=1MiB")
    gateway.ask("reload")
    archive, press, oven = gateway.collector(ARCHIVE, *TOPICS), Node(gateway, "press"), Node(gateway, "oven")
    press.birth("pressure")
    for _ in range(45):
        oven.birth("x" * 50_000)
    life.send_traces(gateway.wire("plc"), range(120))  # the births leave the history
    period = press.send_first_metric(42)
    press.birth("pressure")
    time.sleep(70)
    assert values_of(resent(gateway, archive, period)) == [("pressure", 42)]
