"""What a collector's configuration has for each kind of payload."""

import json
import tomllib

import pytest

from gateway.common.base.stamp import ISO8601, PAYLOAD, PROPERTY, Stamp
from gateway.common.base.value_options import Options
from gateway.connectors.presets.collector_config import CA_COMMAND, client_config
from gateway.connectors.presets.collector_presets import CollectorSpec


def lines_of(product, topics=("line/#",), **keys):
    return client_config(CollectorSpec(product, "user", "client", topics, "127.0.0.1", 1883, 10**6, **keys), "word")


@pytest.mark.parametrize(
    ("keys", "formats", "scripts"),
    [
        ({}, ["json"], 0),
        ({"payload": "number"}, ["value"], 0),
        ({"payload": "text"}, [], 0),
        ({"payload": "text", "stamp": Stamp(PAYLOAD, "a'''$b")}, ["json"], 1),
        ({"values": Options()}, [], 0),
    ],
)
def test_telegraf_parses_what_it_gets(keys, formats, scripts):
    found = tomllib.loads("\n".join(lines_of("telegraf", max_inflight=7, failover_client_id="spare", **keys)))
    processors, (consumer,) = found.get("processors", {}), found["inputs"]["mqtt_consumer"]
    assert [parser["data_format"] for parser in processors.get("parser", [])] == formats
    assert len(processors.get("starlark", [])) == scripts
    assert (consumer["username"], consumer["client_id"], consumer["max_undelivered_messages"]) == ("user", "client", 7)


def test_telegraf_keeps_decoded_topics_from_the_processors_of_plain_ones():
    lines = lines_of("telegraf", ("line/#", "dec/#"), decoded_prefix="dec", stamp=Stamp(PAYLOAD))
    processors = tomllib.loads("\n".join(lines))["processors"]
    plain, decoded = processors["parser"]
    assert plain["tagdrop"] == processors["starlark"][0]["tagdrop"] == decoded["tagpass"] == {"topic": ["dec/*"]}
    assert (decoded["merge"], decoded["json_time_format"]) == ("override-with-timestamp", "unix_ms")


@pytest.mark.parametrize(
    ("place", "version", "expiry", "source"),
    [(PROPERTY, "5", "1000000", "forebay-received"), (PAYLOAD, "4", None, '["at"]')],
)
def test_node_reds_nodes_are_wired_and_keep_their_session(place, version, expiry, source):
    first, second, dating, broker, tls = json.loads(
        lines_of("node-red", ("a", "b"), stamp=Stamp(place, "at"), tls=True, ca_pem="pem")[-1]
    )
    assert first["id"] != second["id"] and source in dating["func"]
    assert (second["topic"], second["qos"], second["broker"], second["wires"]) == (
        "b",
        "1",
        broker["id"],
        [[dating["id"]]],
    )
    assert (broker["protocolVersion"], broker.get("sessionExpiry"), broker["clientid"]) == (version, expiry, "client")
    assert (broker["cleansession"], broker["autoUnsubscribe"], broker["usetls"], broker["tls"]) == (
        False,
        False,
        True,
        tls["id"],
    )
    assert (tls["verifyservercert"], tls["credentials"]) == (True, {"cadata": "pem"})


@pytest.mark.parametrize(
    ("product", "keys", "words", "is_there"),
    [
        ("factry", {"topics": ("spBv1.0/#", "a")}, "mqtt-generic", True),
        ("factry", {"topics": ("spBv1.0/#",), "values": Options()}, "mqtt-generic", True),
        ("factry", {"keys": {"by_login": False}}, "must match client", True),
        ("factry", {"keys": {"by_login": True}}, "must match", False),
        ("ignition", {"topics": ("spBv1.0/#", "a"), "host_id": "h"}, "subscriptions a;", True),
        ("ignition", {"topics": ("spBv1.0/#",)}, "subscriptions spBv1.0/#;", True),
        ("ignition", {"topics": ("spBv1.0/#",), "host_id": "h"}, "Warning", False),
        ("other", {}, "dated by their delivery", True),
        ("other", {"topics": ("$share/g/spBv1.0/#", "dec/#"), "decoded_prefix": "dec"}, "dated by", False),
        ("other", {"stamp": Stamp(PAYLOAD, "at", ISO8601)}, '"at" (ISO 8601)', True),
        ("other", {"tls": True}, CA_COMMAND, False),
        ("other", {"tls": True, "ca_pem": "pem"}, CA_COMMAND, True),
        ("other", {"failover_client_id": "spare"}, "client id spare", True),
        ("redpanda", {}, 'client_id: "client"', True),
        ("node-red", {}, "only a little faster", True),
        ("node-red", {"drain_rate": 500}, "at 500 messages/s", True),
    ],
)
def test_a_line_appears_only_where_it_applies(product, keys, words, is_there):
    assert (words in "\n".join(lines_of(product, **keys))) == is_there
