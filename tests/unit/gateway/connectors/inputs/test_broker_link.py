"""An input splits its messages so that the payload reader takes them."""

import asyncio
import json
from unittest.mock import AsyncMock, Mock, create_autospec

from gateway.broker.net.control_path import LINE_BYTES_MAX
from gateway.broker_access.control_stream import ControlStream
from gateway.connectors.inputs import broker_link
from gateway.connectors.inputs.broker_link import BrokerLink
from gateway.connectors.inputs.model import Sample
from gateway.values.model import GOOD, VALUES_MAX
from gateway.values.reader import read
from tests.unit.gateway.connectors.inputs.running import row_of
from tests.unit.gateway.connectors.inputs.virtual_time import START_S, elapsed_ms, in_virtual_time


async def test_the_elements_of_arrays_count_as_values(monkeypatch):
    sent = []

    async def send(_, payloads):
        sent.extend([len(one["value"]) for one in json.loads(payload)["metrics"]] for payload in payloads)

    monkeypatch.setattr(BrokerLink, "_send", send)
    sizes = [100] * 600 + [VALUES_MAX + 1, 1]
    samples = [Sample("curve", [0] * size, time, GOOD, "") for time, size in enumerate(sizes)]
    await BrokerLink(row_of("plc", "opc.tcp://plc", "")).publish(samples)
    assert [size for message in sent for size in message] == sizes
    assert [message for message in sent if sum(message) > VALUES_MAX] == [[VALUES_MAX + 1]]


def test_the_values_for_tag_topics_fit_the_control_socket_and_keep_their_order():
    samples = [Sample(f"Größe {at % 700}", '"ä' * 20, at, GOOD, "°C") for at in range(2000)]
    samples += [Sample("curve", [0.5] * 20_000, 1, GOOD, ""), Sample("curve", [1], 2, GOOD, "")]
    parts = list(broker_link._tag_payloads(samples, is_clock_unset=False))
    assert (
        max(len(json.dumps({"cmd": "input", "name": "x" * 48, "tag_values": part})) for part in parts) < LINE_BYTES_MAX
    )
    *texts, large, small = [json.loads(payload) for part in parts for payload in part.values()]
    assert [text["timestamp"] for text in texts] == list(range(2000))
    assert (large["value"], large["quality"], small["value"]) == (None, 0, [1])


async def opened(monkeypatch, clock_unset_until=0, **keys):
    mqtt, control = AsyncMock(), AsyncMock()
    mqtt.connect.return_value = Mock(
        properties=Mock(maximum_packet_size=1024 + 150, server_keep_alive=20, receive_maximum=10)
    )
    mqtt.publish_all.return_value = []
    monkeypatch.setattr(broker_link, "open_mqtt", create_autospec(broker_link.open_mqtt, return_value=mqtt))
    monkeypatch.setattr(ControlStream, "open", AsyncMock(return_value=control))
    monkeypatch.setattr(broker_link, "boottime_ms", elapsed_ms)
    link = BrokerLink(row_of("plc", "opc.tcp://127.0.0.1", "", **keys), clock_unset_until)
    await link.open(None)
    return link, mqtt, control


@in_virtual_time
async def test_the_brokers_limits_apply_and_a_value_beyond_them_is_a_gap(monkeypatch):
    link, mqtt, control = await opened(monkeypatch)
    small = Sample("a", 1, 5, GOOD, "K", is_repeat=True)
    await link.publish([])
    await link.publish([Sample("b", "x" * 150, 7, GOOD, ""), small])
    mqtt.publish_all.assert_called_once_with(
        "inputs/plc", [b'{"metrics":[{"name":"a","value":1,"timestamp":5,"quality":192,"unit":"K","repeat":true}]}']
    )
    control.ask.assert_called_once_with({"cmd": "input", "name": "plc", "missed": ("input_gap", 7, 7)})
    assert (link.values, link.latest) == (1, {"a": small})
    await link.keep_alive()
    mqtt.keep_alive.assert_called_once_with(10)


@in_virtual_time
async def test_a_rejected_message_is_repeated_with_its_mark_of_an_unset_clock(monkeypatch):
    link, mqtt, _ = await opened(monkeypatch, clock_unset_until=500)
    sent = []

    def publish(_, payloads):
        sent.append((elapsed_ms(), link.waiting_since - START_S, "clock_unset" in json.loads(payloads[0])))
        return payloads if len(sent) == 1 else []

    mqtt.publish_all.side_effect = publish
    for _ in range(2):
        await link.publish([Sample("a", 1, 5, GOOD, "")])
    assert (sent, link.waiting_since, link.values) == ([(0, 0, True), (1000, 0, True), (1000, 1, False)], None, 2)


@in_virtual_time
async def test_a_tags_own_topic_gets_the_arrival_time_while_the_clock_is_unset(monkeypatch):
    link, _, control = await opened(monkeypatch, clock_unset_until=500, tag_topics="plant")
    polled, arrived = 1_769_860_800_000, 1_790_000_000_000
    times = []
    for _ in range(2):
        await link.publish([Sample("a", 1, polled, GOOD, "")])
        (value,) = read("plant/a", control.ask.call_args.args[0]["tag_values"]["a"].encode(), arrived).values
        times.append(value.time)
        await asyncio.sleep(1)
    assert times == [arrived, polled]
