"""The settings generated for each kind of collector."""

import contextlib
import dataclasses
import tomllib
from unittest.mock import Mock

import pytest
import yaml

from gateway.common.base.acl import READ, WRITE, Rule
from gateway.common.settings.groups.bridge import state_topics
from gateway.common.settings.products import PRODUCTS
from gateway.connectors.presets.collector_config import client_config
from gateway.connectors.presets.collector_presets import (
    CollectorSpec,
    decoded_filters,
    decoded_rules,
    grant,
    is_ours,
    rows,
)

WANTED = CollectorSpec("telegraf", "line1", "line1", ("line/1/#", "energy/+"), "10.0.0.1", 1883, 8 * 3600)


@pytest.mark.parametrize("product", PRODUCTS)
def test_output_has_name_password_topics_and_address(product: str) -> None:
    text = "\n".join(client_config(dataclasses.replace(WANTED, product=product), "pass-word"))
    for word in ("line1", "pass-word", "line/1/#", "energy/+", "10.0.0.1", "1883"):
        assert word in text, word


def test_telegraf_output_is_valid_toml() -> None:
    lines = client_config(WANTED, "p")
    (table,) = tomllib.loads("\n".join(lines))["inputs"]["mqtt_consumer"]
    assert table["persistent_session"] is True
    assert (table["qos"], table["client_id"], table["topics"]) == (1, "line1", ["line/1/#", "energy/+"])


def test_dollar_signs_are_escaped_for_telegraf() -> None:
    wanted = dataclasses.replace(WANTED, topics=("a/${HOME}/$USER", "$SYS/#"))
    (table,) = tomllib.loads("\n".join(client_config(wanted, "${PATH}$$")))["inputs"]["mqtt_consumer"]
    assert (table["topics"], table["password"]) == (["a/$${HOME}/$$USER", "$SYS/#"], "$${PATH}$$$$")


def test_variables_stay_text_for_redpanda() -> None:
    text = "\n".join(client_config(dataclasses.replace(WANTED, product="redpanda", topics=("a/${HOME}",)), "${PATH}"))
    assert "${" not in text
    table = yaml.safe_load(text)["input"]["mqtt"]
    assert (table["topics"], table["password"]) == (["a/${HOME}"], "${PATH}")


def test_preset_generates_collector_client_type_and_session_expiry_settings() -> None:
    found = rows(WANTED)
    assert found["collector"][0]["topics"] == ["line/1/#", "energy/+"]
    assert found["client_type"] == [{"username": "line1", "type": "application"}]
    assert found["min_session_expiry"] == [{"client_id": "line1", "seconds": 604_800}]


def test_settings_rows_generated_for_a_collector_are_recognized() -> None:
    ours = is_ours("line1", "line1")
    for table, added in rows(WANTED).items():
        assert all(ours[table](row) for row in added)
        assert not ours[table]({"name": "x", "username": "x", "client_id": "x"})
    assert not ours["client_type"]({"username": "line1", "client_id": "a", "type": "device"})


def test_only_a_given_drain_rate_is_written() -> None:
    def row(product: str, **given: int) -> dict:
        return dict(rows(dataclasses.replace(WANTED, product=product, **given))["client_type"][0])

    assert [product for product in PRODUCTS if "drain_rate" in row(product)] == []
    assert row("node-red", drain_rate=0)["drain_rate"] == 0
    assert row("other", drain_rate=5, max_inflight=9).items() >= {("drain_rate", 5), ("max_inflight", 9)}


@pytest.mark.parametrize("product", PRODUCTS)
def test_tls_is_configured_for_every_collector_product(product: str) -> None:
    text = "\n".join(client_config(dataclasses.replace(WANTED, product=product, tls=True), "p"))
    assert "TLS" in text and "tcp://" not in text


def test_redpanda_output_is_a_valid_configuration_file() -> None:
    lines = client_config(dataclasses.replace(WANTED, product="redpanda", host="fd00::1", tls=True), "p")
    found = yaml.safe_load("\n".join(lines))["input"]["mqtt"]
    assert (found["urls"], found["tls"]["enabled"], found["clean_session"]) == (["ssl://[fd00::1]:1883"], True, False)


def test_telegraf_keeps_raw_sparkplug_intact() -> None:
    found = tomllib.loads("\n".join(client_config(dataclasses.replace(WANTED, topics=("spBv1.0/#",)), "p")))
    assert (found["inputs"]["mqtt_consumer"][0]["data_type"], "processors" in found) == ("base64", False)


def test_printed_collector_settings_avoid_or_warn_of_message_loss() -> None:
    def printed(product: str, tls: bool = False) -> str:
        return "\n".join(client_config(dataclasses.replace(WANTED, product=product, tls=tls), "pw"))

    (telegraf,) = tomllib.loads(printed("telegraf", True))["inputs"]["mqtt_consumer"]
    assert (telegraf["servers"], telegraf["tls_ca"], telegraf["data_format"]) == (
        ["ssl://10.0.0.1:1883"],
        "ca.crt",
        "value",
    )
    assert all("acknowledges a message before" in printed(product) for product in ("node-red", "redpanda"))


@pytest.mark.parametrize(("topic", "kind"), [("line/#", "mqtt-generic"), ("spBv1.0/#", "mqtt-sparkplugb")])
def test_factry_output_names_the_collector_and_marks_unverified_settings(topic: str, kind: str) -> None:
    text = "\n".join(client_config(dataclasses.replace(WANTED, product="factry", topics=(topic,)), "p"))
    verified, unverified = text.split("Unverified")
    assert kind in verified and "  QoS  " in verified and "qosCollector" not in text
    assert "tcp://" in unverified and topic in unverified


def test_only_outgoing_sparkplug_filters_become_decoded_ones() -> None:
    topics = ["spBv1.0/#", "spBv1.0/g/NDATA/e", "spBv1.0/g/+/e/#", "spBv1.0/g/DDATA/e/d", "a/b"]
    assert decoded_filters("dec", topics) == ("dec/#", "dec/g/e/#", "dec/g/e/d/#", "a/b")
    out = {"direction": "out", "filter": "spBv1.0/#"}
    kept = [out | {"direction": "in"}, out | {"local_prefix": "a/"}]
    assert decoded_rules("dec", [out, out, *kept]) == [out | {"filter": "dec/#"}, *kept]


@pytest.mark.parametrize(
    ("host_id", "topic", "commands", "has_role"),
    [
        ("", "spBv1.0/#", "", False),
        ("h", "spBv1.0/#", "", True),
        ("h", "spBv1.0/g/#", "spBv1.0/g/{}/#", False),
        ("h", "spBv1.0/g/+/e/#", "spBv1.0/g/{}/e/#", False),
    ],
)
def test_only_a_host_may_command_and_only_the_nodes_that_it_reads(host_id, topic, commands, has_role) -> None:
    others = Rule(True, READ, "old", "other")
    access = Mock(change=contextlib.nullcontext, rules=[Rule(True, READ, "old", "line1"), others], roles={})
    grant(
        access,
        dataclasses.replace(WANTED, topics=(topic,), host_id=host_id),
        replace=True,
    )
    assert access.rules == [
        others,
        Rule(True, READ, topic, "line1"),
        *(Rule(True, READ | WRITE, state, "line1") for state in state_topics(host_id)),
        *(Rule(True, WRITE, commands.format(kind), "line1") for kind in ("NCMD", "DCMD") if commands),
    ]
    assert bool(access.roles) == has_role
